/* The steps with signals. `world` has a copy of the masks and dispositions, so that a sender knows what to wait for. */
#include "program.h"

enum disposition { HANDLED, RESTARTING, IGNORED, DEFAULT };

int signal_number(int index)
{
	return (int[SIGNALS]){ SIGUSR1, SIGUSR2, SIGTERM, SIGRTMIN, SIGURG, SIGWINCH }[index];
}

/* The first process of a namespace ignores all signals by default. */
static bool is_fatal_by_default(int index) { return index < 4 && !world->is_init; }

bool is_ignored(int index) { return world->dispositions[index] >= IGNORED; }

static void handle(int number)
{
	for (int index = 0; index < SIGNALS; index++)
		world->handled[index] += signal_number(index) == number;
}

long dispose(int index, int disposition)
{
	struct sigaction action = { .sa_handler = disposition == IGNORED ? SIG_IGN : disposition == DEFAULT ? SIG_DFL : handle,
				    .sa_flags = disposition == RESTARTING ? SA_RESTART : 0 };

	if (disposition == DEFAULT && is_fatal_by_default(index))
		return 0;
	world->dispositions[index] = disposition;
	return result_of(sigaction(signal_number(index), &action, NULL));
}

void prepare_signals(void)
{
	signal(SIGPIPE, SIG_IGN);
	for (int index = 0; index < SIGNALS; index++)
		dispose(index, is_fatal_by_default(index) ? HANDLED : DEFAULT);
}

static long change_mask(int signals)
{
	uint64_t mask = 0, old;

	for (int index = 0; index < SIGNALS; index++)
		mask |= (uint64_t)(signals >> index & 1) << (signal_number(index) - 1);
	MUST(!syscall(SYS_rt_sigprocmask, SIG_SETMASK, &mask, &old, sizeof mask));
	return old;
}

/* Blocks all signals for `repeats` moments, as libraries do around critical sections, and ends with the mask `signals`. */
long set_mask(int actor, int signals, int repeats)
{
	long sum = change_mask(signals);

	while (repeats--) {
		sum = mix(sum, change_mask(-1));
		sum = mix(sum, change_mask(signals));
	}
	world->masks[actor] = signals;
	return sum;
}

/* The target is a thread, or with THREADS the process. Returns the number of the handler's runs. */
long send_signal(int index, int target)
{
	int before = world->handled[index], blockers = 0, takers = target == THREADS ? THREADS : 1;

	for (int thread = 0; thread < THREADS; thread++)
		blockers += (target == THREADS || target == thread) && world->masks[thread] >> index & 1;
	/* Another thread would drop this signal at a moment that nobody can see. */
	if (target == THREADS && is_ignored(index) && world->masks[0] >> index & 1 && blockers < takers)
		return 0;
	MUST(target == THREADS ? !kill(world->pid, signal_number(index)) :
				 !tgkill(world->pid, world->tids[target], signal_number(index)));
	for (double end = now() + 5; !is_ignored(index) && blockers < takers && world->handled[index] == before && now() < end;)
		usleep(100);
	return world->handled[index] - before;
}

long signal_state(void)
{
	uint64_t mask, pending;
	long sum;

	MUST(!syscall(SYS_rt_sigprocmask, SIG_BLOCK, NULL, &mask, sizeof mask) && !syscall(SYS_rt_sigpending, &pending, sizeof pending));
	sum = mix(mask, pending);
	for (int index = 0; index < SIGNALS; index++) {
		struct sigaction action;

		sigaction(signal_number(index), NULL, &action);
		sum = mix(mix(sum, action.sa_handler == SIG_IGN), world ? world->handled[index] : 0);
	}
	return sum;
}
