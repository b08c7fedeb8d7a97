/*
 * Two threads are bound to one CPU, and the more urgent one changes two numbers without a lock. The other thread
 * must never find them different, whichever thread was decoupled, and whenever the priorities were set.
 */
#include "case.h"

static volatile struct { long left, right, torn, is_over; } *data;

static void set_priority(int priority)
{
	NEED(!sched_setscheduler(0, SCHED_FIFO, &(struct sched_param) { priority }));
}

static void *read_both(void *unused)
{
	while (!data->is_over) {
		long left = data->left, right = data->right;

		/* A preemption between the two reads would change `left`, too. */
		data->torn += left != right && left == data->left;
		usleep(200);
	}
	return unused;
}

static void write_both(void)
{
	for (int round = 0; round < 40; round++) {
		data->left++;
		for (volatile int work = 0; work < 300000; work++)
			;
		data->right++;
		usleep(2000);
	}
	data->is_over = 1;
}

static int has_whole_cores(void)
{
	FILE *layout = fopen("/sys/kernel/decouple/layout", "r");

	return layout && fgetc(layout) == 'w';
}

enum order { PRIORITY_FIRST, THREAD_FIRST, MOVE_LAST, PROCESSES, ALONE, ORDERS };

static int try(enum order order)
{
	static const char *const names[] = { "a new thread", "a new priority", "a late move", "two processes", "alone" };
	pthread_t reader;
	int is_refused;

	data = map(4096, MAP_SHARED);
	bind_to(0);
	if (order == ALONE) {
		set_priority(20);
		return VERDICT(!try_decouple(0), "a real-time thread without a peer gets a core");
	}
	if (order != MOVE_LAST) {
		decouple(0);
		/* With whole cores the threads are now bound to a CPU that Linux has left. */
		if (has_whole_cores())
			bind_to(sched_getcpu());
	}
	if (order != THREAD_FIRST)
		set_priority(10);
	if (order == PROCESSES) {
		if (!child())
			_exit(!!read_both(NULL));
	} else {
		NEED(!pthread_create(&reader, NULL, read_both, NULL));
	}
	set_priority(20);
	/* Boot mode notices a new priority in the next round of its monitor. */
	if (order == THREAD_FIRST && access("/sys/kernel/decouple/layout", F_OK))
		for (int tries = 0; tries < 1000 && try_decouple(0) && errno == EALREADY; tries++)
			usleep(10000);
	is_refused = try_decouple(0) && errno == EDEADLK;
	write_both();
	return VERDICT(!data->torn && (is_refused || PLAIN), "%s: %ld torn readings, and a move is %s", names[order],
		       data->torn, is_refused ? "refused" : "not refused");
}

int main(void)
{
	int wrong = 0;

	for (enum order order = 0; order < ORDERS; order++) {
		pid_t pid = child();

		if (!pid)
			_exit(try(order));
		wrong |= status_of(pid);
	}
	return wrong != 0;
}
