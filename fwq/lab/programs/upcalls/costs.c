/* The instructions of upcalls, or of Linux's signals: costs upcalls|signals. Prints lines "cost WAY OPERATION COUNT". */
#include "common.h"

enum { WORK = 10000000, TIMES = 500 };

static const char *way;
static bool by_upcalls;
static volatile long events;
static struct decouple_sender *sender;
static int partner;
static volatile char selector;

static void report(const char *operation, long instructions, long times)
{
	MUST(times >= TIMES / 2);
	dprintf(1, "cost %s %s %ld\n", way, operation, (instructions + times / 2) / times);
}

static long lost_in_work(void)
{
	uint64_t begin = __rdtsc();

	work(WORK);
	return __rdtsc() - begin - WORK;
}

static void note(void)
{
	events++;
}

static inline __attribute__((always_inline)) void ring(void)
{
	static const struct decouple_message message;

	MUST(!(by_upcalls ? decouple_send(sender, &message) : tgkill(partner, partner, SIGUSR1)));
}

static volatile bool answers;

static void note_and_answer(void)
{
	events++;
	if (answers)
		ring();
}

static void tick(void)
{
	long lost;

	by_upcalls ? MUST(!decouple_tick_every(20000)) : signal_every(20);
	work(WORK / 10);
	events = 0;
	lost = lost_in_work();
	report("tick", lost, events);
	by_upcalls ? MUST(!decouple_tick_never()) : signal_every(0);
}

static void sends(void)
{
	long sum = 0;

	for (int i = -2; i < TIMES; i++, work(20000)) {
		uint64_t before = __rdtsc(), begin = __rdtsc(), end;

		ring();
		end = __rdtsc();
		sum += i < 0 ? 0 : end - begin - (begin - before);
	}
	report("send", sum, TIMES);
}

static int answer(const struct decouple_call *call, long *result)
{
	*result = 0;
	return true;
}

static void answer_signal(int signal, siginfo_t *info, void *context)
{
	((ucontext_t *)context)->uc_mcontext.gregs[REG_RAX] = 0;
	selector = SYSCALL_DISPATCH_FILTER_ALLOW;
}

static void block(void)
{
	uint64_t begin = 0;

	sigaction(SIGSYS, &(struct sigaction){.sa_sigaction = answer_signal, .sa_flags = SA_SIGINFO}, NULL);
	MUST(!(by_upcalls ? decouple_block((int[]){SYS_getppid}, 1, answer) :
			    prctl(PR_SET_SYSCALL_USER_DISPATCH, PR_SYS_DISPATCH_ON, 0L, 0L, &selector)));
	for (int pass = 0; pass < 2; pass++) {
		begin = __rdtsc();
		for (int i = 0; i < TIMES; i++) {
			selector = SYSCALL_DISPATCH_FILTER_BLOCK;
			MUST(!getppid());
		}
	}
	report("block", __rdtsc() - begin, TIMES);
}

int main(int argc, char **argv)
{
	struct { atomic_long step, lost, events; } *both = shared(sizeof *both);
	int ends[2], child;
	long lost;

	MUST(argc == 2 && !socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	by_upcalls = !strcmp(way = argv[1], "upcalls");
	if (spawn()) {
		reap();
		set_round(COARSE);
		/* The time that a thread loses is the work of all cores only if Linux has done nothing for it. */
		MUST(!by_upcalls || calls_of(CORE) + calls_of(OTHER_CORE) < TIMES / 2);
		return 0;
	}
	signal(SIGALRM, (void *)note);
	signal(SIGUSR1, (void *)note_and_answer);
	partner = (child = spawn()) ?: getppid();
	go_to(child ? CORE : OTHER_CORE, by_upcalls);
	if (by_upcalls) {
		start((void *)note, (void *)note_and_answer);
		sender = bound(exchange(ends[!child], decouple_inbox()));
	}
	if (child) {
		set_round(FOR_NOISE);
		tick();
		sends();
		/* With long rounds each message meets a thread that has gone back to its work. */
		set_round(by_upcalls ? FOR_NOISE : COARSE);
		both->step = 1;
	}
	AWAIT(both->step);
	answers = true;
	both->step++;
	AWAIT(both->step == 3);
	if (child)
		ring();
	work(WORK / 10);
	events = 0;
	lost = lost_in_work();
	answers = false;
	both->events += events;
	both->lost += lost;
	both->step++;
	AWAIT(both->step == 5);
	if (child) {
		report("ping-pong", 2 * both->lost, both->events);
		reap();
		block();
	}
}
