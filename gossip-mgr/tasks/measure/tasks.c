/* Tasks that only sleep, for measure.py: tasks TASKS MICROSECONDS [retain|fixed [SLOW_RANK]]
 * Prints the seconds from the first spawn to the last result, and one worker's largest memory in MB. */
#include <gossip_pool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

struct pace {
	int microseconds;
	int naps; /* 2 at the slow worker. One nap of twice the length would have the kernel's delay only once. */
};

static void echo(gossip_call *call, const void *argument, size_t size, void *context)
{
	const struct pace *pace = context;

	for (int nap = 0; pace->microseconds && nap < pace->naps; nap++)
		usleep(pace->microseconds);
	gossip_call_return(call, argument, size);
}

static double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + 1e-9 * time.tv_nsec;
}

static void nothing(void *context)
{
	(void)context;
}

static void print(void *seconds)
{
	struct rusage usage;

	getrusage(RUSAGE_SELF, &usage);
	printf("%f %f\n", *(double *)seconds, usage.ru_maxrss * 1024e-6);
}

static void check(int is_right, const char *message)
{
	if (!is_right) {
		fprintf(stderr, "%s\n", message ? message : gossip_pool_error());
		exit(1);
	}
}

int main(int argc, char **argv)
{
	check(argc > 2, "usage: tasks TASKS MICROSECONDS [retain|fixed [SLOW_RANK]]");
	gossip_pool *pool = gossip_pool_open();

	/* The clock starts when all workers are there. */
	check(pool && !gossip_pool_once(pool, nothing, NULL), NULL);
	struct pace pace = { atoi(argv[2]), argc > 4 && atoi(argv[4]) == gossip_pool_rank(pool) ? 2 : 1 };
	int64_t tasks = atoll(argv[1]);
	double seconds = -now();
	gossip_phase *phase = gossip_phase_new();
	int64_t function = gossip_phase_function(phase, "echo", echo, &pace);

	gossip_phase_configure(phase, argc > 3 && !strcmp(argv[3], "fixed") ? GOSSIP_FIXED : GOSSIP_RETAIN, 2);
	for (int64_t task = 0; task < tasks; task++)
		gossip_phase_spawn(phase, function, &task, sizeof task, NULL, 0);
	check(!gossip_pool_run(pool, phase), NULL);
	for (int64_t task = 0; task < tasks; task++)
		check(*(const int64_t *)gossip_phase_value(phase, task, NULL) == task, "a value is wrong");
	seconds += now();
	check(!gossip_pool_once(pool, print, &seconds), NULL);
	gossip_phase_free(phase);
	return gossip_pool_close(pool);
}
