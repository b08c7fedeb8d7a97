/* The rules of upcalls: rules CASE linux|decoupled|boot */
#include "../../../fwq/lab/programs/upcalls/common.h"
#include <execinfo.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/rseq.h>

/* In boot mode a decoupled thread gets its upcalls by signals. */
static bool decouples, by_interrupts;
static volatile long ticks, messages;
static char *volatile deepest = (char *)-1;

static void tick(void *unused)
{
	ticks++;
	errno = EDOM;
}

static void count(const struct decouple_message *message, void *unused)
{
	MUST(message->words[0] == messages++);
	if ((char *)__builtin_frame_address(0) < deepest)
		deepest = __builtin_frame_address(0);
}

static void timer(void)
{
	uint64_t begin;

	start(tick, NULL);
	begin = __rdtsc();
	MUST(!decouple_tick_after(1000000));
	errno = 0;
	AWAIT(ticks);
	MUST(__rdtsc() - begin >= 1000000 && __rdtsc() - begin < 2000000 && !errno);
	work(3000000);
	MUST(ticks == 1 && !decouple_tick_every(500000));
	for (begin = __rdtsc(); __rdtsc() - begin < 10250000;)
		work(1000);
	MUST(ticks == 21 && !decouple_mask() && decouple_mask());
	work(3000000);
	MUST(ticks == 21);
	decouple_unmask();
	MUST(ticks >= 22 && !decouple_tick_never());
	ticks = 0;
	work(3000000);
	MUST(!ticks && !decouple_tick_after(1000000));
	MUST(!usleep(5000) == by_interrupts && ticks == 1);
	MUST(!decouple_tick_every(500000) && !decouple_upcalls_stop());
	ticks = 0;
	work(3000000);
	MUST(!ticks);
}

/* Only one interrupt can bring each of these ticks, so no later one hides a loss. */
static void moves(void)
{
	start(tick, NULL);
	for (int i = 1; i <= 4; i++) {
		MUST(!decouple_tick_after(30000000));
		MUST(i % 2 ? !decouple_detach(0, 0) : decouple_attach(0, 0, CORE) == CORE);
		AWAIT(ticks == i);
	}
}

static void *run_and_end(void *right)
{
	start(NULL, count);
	*(struct decouple_sender **)right = bound(decouple_inbox());
	return NULL;
}

static void bad_input(void)
{
	struct decouple_sender *sender;
	int right, ends[2], child, status;
	pthread_t thread;

	MUST(decouple_tick_after(1) == -ENOENT && decouple_inbox() == -ENOENT && strstr(decouple_error(), "start them"));
	asm volatile("wrgsbase %0" : : "r"(4096L));
	MUST(decouple_upcalls_start(&(struct decouple_handlers){}) == -EBUSY && strstr(decouple_error(), "GS"));
	asm volatile("wrgsbase %0" : : "r"(0L));
	start(tick, count);
	MUST(decouple_upcalls_start(&(struct decouple_handlers){}) == -EALREADY && decouple_tick_every(0) == -EINVAL);
	MUST(!decouple_tick_every(UINT64_MAX) && !socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	MUST(decouple_bind(1, &sender) == -EBADF && decouple_bind(ends[0], &sender) == -EBADF && send_word(NULL, 0) == -EBADF);

	sender = bound(right = decouple_inbox());
	MUST(decouple_inbox() == -EEXIST && !decouple_mask());
	for (int i = 0; i < 1024; i++)
		MUST(!send_word(sender, i));
	MUST(send_word(sender, 0) == -EAGAIN && !messages && !decouple_revoke() && messages == 1024);
	decouple_unmask();
	MUST(send_word(sender, 0) == -EPIPE && decouple_bind(right, &sender) == -EPIPE);

	MUST(!pthread_create(&thread, NULL, run_and_end, &sender) && !pthread_join(thread, NULL));
	MUST(send_word(sender, 0) == -EPIPE);

	if (!(child = spawn())) {
		go_to(OTHER_CORE, decouples);
		start(NULL, (void *)8);
		exchange(ends[1], decouple_inbox());
		AWAIT(false);
	}
	sender = bound(exchange(ends[0], right));
	MUST(!send_word(sender, 0) && wait(&status) == child && WTERMSIG(status) == SIGSEGV);
	MUST(send_word(sender, 0) == -EPIPE && !ticks);
}

/* The pauses grow, so that the interrupts meet every place of the receiver's code. The sender is another user. */
static void flood(void)
{
	volatile long *accepted = shared(sizeof *accepted);
	int right, result;

	start(NULL, count);
	right = decouple_inbox();
	if (!spawn()) {
		struct decouple_sender *sender;

		go_to(OTHER_CORE, decouples);
		MUST(!setuid(1000));
		sender = bound(right);
		set_round(by_interrupts ? 30 : NORMAL);
		for (; (result = send_word(sender, *accepted)) != -EPIPE; work(*accepted / 16))
			*accepted += !result;
		exit(0);
	}
	AWAIT(messages > 8000);
	MUST(!decouple_revoke());
	set_round(COARSE);
	result = messages;
	reap();
	printf("%ld accepted, %d delivered, %ld bytes of stack\n", *accepted, result, (char *)&right - deepest);
	MUST(*accepted == result && messages == result && (char *)&right - deepest < 6000);
}

/* A program that ignores the library: neither a revoked doorbell nor a key without its descriptor interrupts. */
static void revocation(void)
{
	enum { RING = 0x4411 };
	struct { char text[12]; uint32_t key; } greeting;
	_Alignas(struct cmsghdr) int room[6];
	struct msghdr message = {NULL, 0, &(struct iovec){&greeting, sizeof greeting}, 1, room, sizeof room};
	volatile long *step = shared(sizeof *step);
	uint64_t begin;

	start(NULL, count);
	MUST(recvmsg(decouple_inbox(), &message, MSG_PEEK) == sizeof greeting);
	if (!spawn()) {
		long key = greeting.key, doorbell = room[5];

		for (int i = 0; i < 2; i++) {
			go_to(OTHER_CORE, true);
			MUST(syscall(SYS_ioctl, -1, RING, key) && !syscall(SYS_ioctl, doorbell, RING, key));
			MUST(i || !decouple_detach(0, 0));
		}
		for (*step = 1; *step != 2; work(5000))
			syscall(SYS_ioctl, doorbell, RING, key);
		MUST(syscall(SYS_ioctl, doorbell, RING, key) && errno == EPIPE);
		exit(0);
	}
	AWAIT(*step);
	for (int is_revoked = 0; is_revoked < 2; is_revoked++) {
		begin = __rdtsc();
		work(2000000);
		MUST((__rdtsc() - begin < 2000030) == is_revoked);
		MUST(!decouple_revoke());
	}
	*step = 2;
	reap();
}

/* The library's descriptor of DECOUPLE_UPCALLS. */
static long receiver(void)
{
	for (long file = 3;; file++) {
		char name[32], target[64] = "";

		snprintf(name, sizeof name, "/proc/self/fd/%ld", file);
		MUST(file < 64);
		if (readlink(name, target, sizeof target - 1) > 0 && strstr(target, "[decouple-upcalls]"))
			return file;
	}
}

static void *make_requests(void *file)
{
	enum { ALARM = 0x4412, END_UPCALLS = 0x4415 };

	for (long request = ALARM; request <= END_UPCALLS; request++)
		MUST(syscall(SYS_ioctl, file, request, 0L, 0L) < 0 && errno == EPERM);
	return NULL;
}

static void other_thread(void)
{
	pthread_t thread;

	start(tick, NULL);
	MUST(!pthread_create(&thread, NULL, make_requests, (void *)receiver()) && !pthread_join(thread, NULL));
	MUST(!decouple_tick_after(1000000));
	AWAIT(ticks);
}

static void fork_and_exec(void)
{
	start(tick, count);
	MUST(decouple_inbox() >= 0 && !decouple_tick_every(100000));
	if (!spawn()) {
		ticks = 0;
		work(1000000);
		MUST(!ticks && decouple_tick_never() == -ENOENT);
		exit(0);
	}
	reap();
	ticks = 0;
	AWAIT(ticks > 3);
	MUST(!execl("/proc/self/exe", "rules", "timer", by_interrupts ? "decoupled" : decouples ? "boot" : "linux", NULL));
}

static void ignore(int signal)
{
}

/* No handler may run between the two reads of a sequence that then completes. Signals make Linux forget sequences. */
static void sequences(void)
{
	struct rseq *area = (void *)((char *)__builtin_thread_pointer() + __rseq_offset);
	long difference;

	start(tick, NULL);
	signal(SIGALRM, ignore);
	signal_every(310);
	MUST(__rseq_size && !decouple_tick_every(by_interrupts ? 3000 : 50000));
	while (ticks < 2000) {
		asm volatile(".pushsection .data; .p2align 5; 9: .quad 0, 1f, 2f - 1f, 3f; .popsection;"
			     "jmp 3f; .long 0x53053053; 3: lea 9b(%%rip), %0; mov %0, %1;"
			     "1: mov %2, %0; mov $200, %%ecx; 4: loop 4b; sub %2, %0; 2:"
			     : "=&r"(difference), "=m"(area->rseq_cs) : "m"(ticks) : "rcx");
		MUST(!difference);
	}
}

__attribute__((noipa)) static void trace_back(void *unused)
{
	void *frames[20];

	ticks = backtrace(frames, 20);
}

static void unwinding(void)
{
	long depth;

	trace_back(NULL);
	depth = ticks;
	start(trace_back, NULL);
	MUST(!decouple_tick_after(1000000));
	AWAIT(ticks != depth);
	MUST(ticks >= depth + 3);
}

static int add_one(const struct decouple_call *call, long *result)
{
	asm volatile("vzeroall" : : : "xmm0");
	*result = getppid() + 1;
	return call->arguments[5] == 6;
}

static int count_calls(const struct decouple_call *call, long *result)
{
	static _Thread_local long calls;

	*result = ++calls;
	return true;
}

static void *call_block(void *unused)
{
	go_to(OTHER_CORE, true);
	MUST(getppid() == 1);
	return NULL;
}

static void blocks(void)
{
	long parent = getppid(), result = SYS_getppid;
	double kept = 1.5;
	pthread_t thread;

	MUST(decouple_block((int[]){SYS_clone}, 1, add_one) == -EINVAL && decouple_block((int[]){256}, 1, add_one) == -EINVAL);
	MUST(!decouple_block((int[]){SYS_getppid}, 1, add_one));
	asm volatile("mov $6, %%r9d; syscall" : "+a"(result), "+x"(kept) : : "rcx", "r9", "r11");
	MUST(result == parent + 1 && kept == 1.5 && syscall(SYS_getppid, 0L, 0L, 0L, 0L, 0L, 0L) == parent);
	MUST(!decouple_block((int[]){SYS_getppid}, 1, count_calls));
	if (!spawn())
		exit(!!call_block(NULL));
	reap();
	MUST(getppid() == 1 && getppid() == 2);
	MUST(!pthread_create(&thread, NULL, call_block, NULL) && !pthread_join(thread, NULL));
	MUST(!decouple_detach(0, 0) && getppid() == parent && decouple_attach(0, 0, CORE) == CORE && getppid() == 3);
	MUST(!decouple_block_within((uintptr_t)getppid, (uintptr_t)getppid + 16, (int[]){SYS_getppid}, 1, count_calls));
	MUST(syscall(SYS_getppid) == parent && getppid() == 4);
	MUST(!decouple_block((int[]){SYS_getppid}, 1, NULL) && getppid() == parent);
}

static void filter(void)
{
	struct sock_filter allow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	int parent = getppid();

	MUST(!decouple_block((int[]){SYS_getppid}, 1, count_calls));
	MUST(!prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){1, &allow}) && getppid() == parent);
	start(tick, count);
	MUST(!send_word(bound(decouple_inbox()), 0) && !decouple_tick_every(100000));
	AWAIT(messages && ticks > 5);
}

int main(int argc, char **argv)
{
#define CASE(name) {#name, name}
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {CASE(timer),	  CASE(moves),	   CASE(bad_input), CASE(flood),  CASE(revocation),
		     CASE(fork_and_exec), CASE(sequences), CASE(unwinding), CASE(blocks), CASE(filter),
		     CASE(other_thread)};

	set_round(COARSE);
	MUST(argc == 3);
	by_interrupts = !strcmp(argv[2], "decoupled");
	go_to(CORE, decouples = strcmp(argv[2], "linux"));
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
		if (!strcmp(argv[1], cases[i].name))
			return cases[i].run(), 0;
	errx(2, "no such case");
}
