/* Upcalls in the hands of a run-time system: runtime CASE linux|decoupled */
#include "../../../fwq/lab/programs/upcalls/common.h"
#include <dlfcn.h>
#include <fcntl.h>
#include <fenv.h>
#include <setjmp.h>
#include <sys/ioctl.h>
#include <ucontext.h>
#include "../../../decouple/upcalls/examples/threads.h"

static bool decouples;
static volatile long ticks, messages;

static void tick(void *unused)
{
	ticks++;
}

static void count(const struct decouple_message *message, void *unused)
{
	messages++;
}

static void ignore(int signal)
{
}

static void in_thread(void *(*routine)(void *), const pthread_attr_t *attributes)
{
	pthread_t thread;

	MUST(!pthread_create(&thread, attributes, routine, NULL) && !pthread_join(thread, NULL));
}

/* A receiver that has yet to take a message loses no instruction to further sends, accepted or refused. */
static void incast(void)
{
	volatile long *sent = shared(sizeof *sent);
	uint64_t begin;
	int right;

	start(NULL, count);
	right = decouple_inbox();
	decouple_mask();
	if (!spawn()) {
		struct decouple_sender *sender = bound(right);

		go_to(OTHER_CORE, true);
		while (send_word(sender, 0) != -EPIPE)
			++*sent;
		exit(calls_of(OTHER_CORE) > 500);
	}
	AWAIT(*sent > 1);
	begin = __rdtsc();
	work(2000000);
	MUST(__rdtsc() - begin < 2000030 && *sent > 2000);
	MUST(!decouple_revoke() && messages == 1024);
	reap();
}

static volatile int right = -1;

static void *hold_inbox(void *unused)
{
	start(NULL, count);
	decouple_mask();
	right = decouple_inbox();
	for (;;)
		pause();
	return unused;
}

/* The receiver has a message waiting when it is killed, and a child of another thread lives on. */
static void dead_receiver(void)
{
	struct decouple_sender *sender;
	int ends[2], child;
	pthread_t thread;
	char byte;

	MUST(!socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	if (!(child = spawn())) {
		MUST(!close(ends[0]) && !pthread_create(&thread, NULL, hold_inbox, NULL));
		while (right < 0)
			usleep(100);
		if (fork())
			pause();
		exchange(ends[1], right);
		_exit(read(ends[1], &byte, 1));
	}
	sender = bound(exchange(ends[0], dup(1)));
	MUST(!send_word(sender, 0) && !send_word(sender, 0) && !kill(child, SIGKILL) && waitpid(child, NULL, 0) == child);
	MUST(send_word(sender, 0) == -EPIPE);
}

static ucontext_t task, home;
static volatile bool is_resumed;

static void park(void *unused)
{
	swapcontext(&task, &home);
}

static void run_task(void)
{
	decouple_unmask();
	AWAIT(is_resumed);
	decouple_mask();
	setcontext(&home);
}

static void *first_worker(void *unused)
{
	go_to(OTHER_CORE, decouples);
	start(park, count);
	MUST(decouple_inbox() >= 0 && !decouple_mask() && !decouple_tick_after(1000000));
	swapcontext(&home, &task);
	return NULL;
}

/* The first worker is created while upcalls are masked. Its thread-local variables are gone when its context goes on. */
static void stolen_context(void)
{
	enum { BYTES = 1 << 18 };
	static char stack[1 << 16];
	void *workers_stack = shared(BYTES);
	pthread_attr_t attributes;

	getcontext(&task);
	task.uc_stack = (stack_t){.ss_sp = stack, .ss_size = sizeof stack};
	makecontext(&task, run_task, 0);
	start(park, NULL);
	decouple_mask();
	MUST(!pthread_attr_init(&attributes) && !pthread_attr_setstack(&attributes, workers_stack, BYTES));
	in_thread(first_worker, &attributes);
	MUST(!munmap(workers_stack, BYTES));
	is_resumed = true;
	swapcontext(&home, &task);
}

static sigjmp_buf out;
static volatile bool jumps;

static void compute_without_ticks(int signal)
{
	long before = ticks;

	work(300000);
	MUST(ticks == before);
	if (jumps)
		siglongjmp(out, 1);
}

static void signal_handler(void)
{
	struct sigaction action = {.sa_handler = compute_without_ticks};
	long before;

	sigfillset(&action.sa_mask);
	start(tick, NULL);
	MUST(!sigaction(SIGUSR1, &action, NULL) && !decouple_tick_every(100000));
	for (int i = 0; i < 2; i++) {
		jumps = i;
		if (!sigsetjmp(out, true))
			raise(SIGUSR1);
		before = ticks;
		AWAIT(ticks > before + 3);
	}
	/* The core ticks again, and sigprocmask() alone does not hold its interrupts back. */
	if (decouples) {
		MUST(!sigprocmask(SIG_BLOCK, &action.sa_mask, NULL) && prctl(PR_GET_DUMPABLE) >= 0);
		before = ticks;
		AWAIT(ticks > before + 3);
	}
}

static struct thread up, plain;

static void round_up(struct thread *unused)
{
	static volatile double one = 1, tiny = 1e-30;

	for (int i = 0; i < 5; i++, thread_yield())
		MUST(one + tiny > 1 && fegetround() == FE_UPWARD);
}

static void round_plainly(struct thread *unused)
{
	for (;;)
		MUST(fegetround() == FE_TONEAREST);
}

static struct thread *first(void) { return &plain; }
static struct thread *other(struct thread *thread) { return thread == &up ? &plain : &up; }
static struct thread *none(struct thread *thread) { return NULL; }

static void rounding(void)
{
	thread_create(&plain, round_plainly);
	fesetround(FE_UPWARD);
	thread_create(&up, round_up);
	start(threads_tick, NULL);
	MUST(!decouple_tick_every(200000));
	threads_run(&(struct scheduler){first, other, other, none});
}

/* As ThreadSanitizer does, this wrapper gives the handler of SIGURG a copy of the context. */
static bool is_sanitized;
static void (*wrapped)(int, siginfo_t *, void *);

static void call_with_copy(int signal, siginfo_t *info, void *context)
{
	ucontext_t copy;

	memcpy(&copy, context, offsetof(ucontext_t, uc_sigmask));
	wrapped(signal, info, &copy);
}

int sigaction(int signal, const struct sigaction *action, struct sigaction *old)
{
	__typeof__(sigaction) *real = dlsym(RTLD_NEXT, "sigaction");
	struct sigaction changed;

	if (!is_sanitized || !action)
		return real(signal, action, old);
	changed = *action;
	wrapped = action->sa_sigaction;
	changed.sa_sigaction = call_with_copy;
	return real(signal, &changed, old);
}

static void foreign_handlers(void)
{
	is_sanitized = true;
	start(tick, count);
	MUST(wrapped && !decouple_tick_every(100000));
	AWAIT(ticks > 3);
	signal(SIGURG, ignore);
	MUST(decouple_inbox() == -EBUSY && strstr(decouple_error(), "SIGURG"));
	MUST(decouple_tick_after(1000) == (decouples ? 0 : -EBUSY));
}

static volatile uintptr_t interrupted;

static void note_address(void *unused)
{
	interrupted = decouple_interrupted_address();
	ticks++;
}

static void *send_later(void *sender)
{
	usleep(2000);
	MUST(!send_word(sender, 0));
	return NULL;
}

static void wait_and_poll(void)
{
	struct decouple_sender *sender;
	uintptr_t begin, end;
	pthread_t thread;
	uint64_t before;

	MUST(decouple_poll() == -ENOENT && decouple_wait(1) == -ENOENT);
	start(note_address, count);
	MUST(!decouple_tick_after(1000000));
	asm volatile("lea 1f(%%rip), %0; lea 2f(%%rip), %1; 1: cmpq $0, %2; je 1b; 2:" : "=&r"(begin), "=&r"(end) : "m"(ticks));
	MUST(begin <= interrupted && interrupted < end);

	sender = bound(decouple_inbox());
	MUST(!decouple_mask() && !decouple_poll() && !send_word(sender, 0) && !send_word(sender, 0) && !messages);
	MUST(decouple_poll() + decouple_poll() == 2 && messages == 2);
	before = __rdtsc();
	MUST(!decouple_wait(1000000) && __rdtsc() - before >= 1000000);
	MUST(!decouple_tick_after(1000000) && decouple_wait(UINT64_MAX) == 1 && ticks == 2 && !interrupted);
	before = __rdtsc();
	MUST(!pthread_create(&thread, NULL, send_later, sender) && decouple_wait(UINT64_MAX) == 1 && messages == 3);
	MUST(__rdtsc() - before < 50000000 && decouple_mask() && !decouple_tick_after(1));
	work(200000);
	interrupted = 1;
	decouple_unmask();
	MUST(ticks == 3 && !interrupted);
}

static volatile long place, calls;

static void note_place(int signal, siginfo_t *info, void *context)
{
	place = ((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
}

static int hand_on(const struct decouple_call *call, long *result)
{
	calls++;
	if (jumps)
		siglongjmp(out, 1);
	return false;
}

/* From release 2.41 on, glibc cancels a thread only if the signal finds it at glibc's own SYSCALL. */
static void handed_on(void)
{
	long result = SYS_pause, after, by_linux = calls_of(CORE);

	MUST(!sigaction(SIGALRM, &(struct sigaction){.sa_sigaction = note_place, .sa_flags = SA_SIGINFO}, NULL));
	MUST(!decouple_block((int[]){SYS_pause, SYS_getuid}, 2, hand_on));
	MUST(!setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, 5000}}, NULL));
	asm volatile("lea 1f(%%rip), %1; syscall; 1:" : "+a"(result), "=&r"(after) : : "rcx", "r11", "memory");
	MUST(result == -EINTR && place == after && calls == 1 && calls_of(CORE) > by_linux);

	jumps = true;
	if (!sigsetjmp(out, true))
		getuid();
	jumps = false;
	MUST(!getuid() && calls == 3);
}

static struct decouple_sender *volatile opened;

static void *open_inbox(void *core)
{
	if (core)
		go_to((long)core, true);
	start(NULL, count);
	opened = bound(decouple_inbox());
	for (;;)
		pause();
	return core;
}

/* The first receiver and the 129th prefer the same slot of a sender's core. */
static void many_receivers(void)
{
	struct decouple_sender *senders[129];
	pthread_attr_t attributes;
	pthread_t thread;
	long before;

	MUST(!pthread_attr_init(&attributes) && !pthread_attr_setstacksize(&attributes, 1 << 16));
	for (int i = 0; i <= 128; i++) {
		opened = NULL;
		MUST(!pthread_create(&thread, &attributes, open_inbox, (void *)(i == 0 ? OTHER_CORE : i == 128 ? 7L : 0)));
		while (!opened)
			usleep(100);
		senders[i] = opened;
	}
	before = calls_of(CORE);
	before = 2 * calls_of(CORE) - before;
	for (int i = 0; i < 400; i++)
		MUST(!send_word(senders[i % 2 * 128], 0));
	MUST(calls_of(CORE) - before < 50);
}

int main(int argc, char **argv)
{
#define CASE(name) {#name, name}
	static const struct {
		const char *name;
		void (*run)(void);
	} cases[] = {CASE(incast),	     CASE(dead_receiver), CASE(stolen_context), CASE(signal_handler), CASE(rounding),
		     CASE(foreign_handlers), CASE(wait_and_poll), CASE(handed_on),	CASE(many_receivers)};

	set_round(COARSE);
	MUST(argc == 3);
	go_to(CORE, decouples = !strcmp(argv[2], "decoupled"));
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
		if (!strcmp(argv[1], cases[i].name))
			return cases[i].run(), 0;
	errx(2, "no such case");
}
