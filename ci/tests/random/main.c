/*
 * programs COUNT SEED: runs random programs from SEED on, each on Linux and with decoupled threads, and compares the results.
 * programs -:          does that for one program from the standard input, as a failure prints it.
 *
 * Needs root, and two free compute cores. The status is 0 if no program has differed.
 */
#include "program.h"
#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>

/* A difference in a race may need several tries. The search for a shorter program ends after so many candidates. */
enum { TRIES = 3, CANDIDATES = 40 };

struct difference {
	int step;	/* -1: none */
	struct trace plain, decoupled;
};

static int first_difference(const struct program *program, const struct trace *a, const struct trace *b)
{
	for (int i = 0; i < program->count; i++)
		if (i >= a->count || i >= b->count || a->results[i] != b->results[i])
			return i;
	return a->status == b->status ? -1 : program->count - 1;
}

static bool differs(const struct program *program, int tries, struct difference *found)
{
	play(program, false, &found->plain);
	do {
		play(program, true, &found->decoupled);
		found->step = first_difference(program, &found->plain, &found->decoupled);
	} while (found->step < 0 && --tries);
	return found->step >= 0;
}

/* Leaves ever smaller pieces out, as long as a difference remains. */
static void shorten(struct program *program, struct difference *found)
{
	int left = CANDIDATES;

	/* A process may die some steps after the cause. */
	if (found->decoupled.count == program->count)
		program->count = found->step + 1;
	for (int piece = program->count / 2; piece && left; piece /= 2) {
		for (int at = program->count - 1 - piece; at >= 0 && left; at -= piece, left--) {
			struct program shorter = *program;
			struct difference again;

			shorter.count -= piece;
			memcpy(shorter.steps + at, program->steps + at + piece, (shorter.count - at) * sizeof(struct step));
			if (differs(&shorter, piece > 1 ? 1 : TRIES, &again))
				*program = shorter, *found = again;
		}
	}
}

static void tell_run(const char *name, const struct trace *trace, int step)
{
	if (step < trace->count)
		printf("; %s %#lx", name, trace->results[step]);
	else if (trace->status < 0)
		printf("; %s hangs", name);
	else
		printf("; %s ends with the wait status %#x", name, trace->status);
}

static void tell(const struct program *program, const struct difference *found)
{
	printf("step %d (", found->step + 1), print_step(&program->steps[found->step]), printf(") differs");
	tell_run("Linux:", &found->plain, found->step);
	tell_run("decoupled:", &found->decoupled, found->step);
	printf("\n");
}

/* The programs get a table of mounts and a network of their own, which nothing else changes. */
static void isolate(void)
{
	int fd;

	MUST(!unshare(CLONE_NEWNS | CLONE_NEWNET) && !mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL));
	MUST(!mount("none", "/mnt", "tmpfs", 0, NULL) && freopen("/dev/null", "r", stdin));
	fd = socket(AF_INET, SOCK_DGRAM, 0);
	MUST(!ioctl(fd, SIOCSIFFLAGS, &(struct ifreq){ .ifr_name = "lo", .ifr_flags = IFF_UP }) && !close(fd));
}

static int compare_random(unsigned int count, unsigned int first)
{
	bool is_shown[OPERATIONS + 1] = { };
	unsigned int seed = first, failures = 0;
	struct difference found;
	struct program program;

	for (; seed - first < count; seed++) {
		bool *shown;

		generate(&program, seed);
		if (!differs(&program, 1, &found))
			continue;
		failures++;
		printf("seed %u: ", seed), tell(&program, &found);
		/* One short program is enough for each operation, and one for a process that has not come to its end. */
		shown = &is_shown[found.decoupled.count < program.count ? OPERATIONS : program.steps[found.step].operation];
		if (*shown)
			continue;
		*shown = true;
		shorten(&program, &found);
		printf("shortened: "), tell(&program, &found), print_program(&program);
	}
	printf("%u programs of %d steps from seed %u; %u have differed\n", seed - first, MOST_STEPS, first, failures);
	return failures != 0;
}

int main(int count, char **words)
{
	struct difference found;
	struct program program;

	setlinebuf(stdout);
	if (count == 2 && !strcmp(words[1], "--child"))
		return (unsigned long)mix(signal_state(), fcntl(100, F_GETFL)) % 97;
	if (count == 3) {
		isolate();
		return compare_random(atoi(words[1]), strtoul(words[2], NULL, 0));
	}
	if (count != 2 || strcmp(words[1], "-") || !read_program(&program))
		return fputs("usage: programs COUNT SEED, or: programs - <FILE, with the lines that a failure has printed\n", stderr), 2;
	isolate();
	if (differs(&program, 10 * TRIES, &found))
		tell(&program, &found);
	return found.step >= 0;
}
