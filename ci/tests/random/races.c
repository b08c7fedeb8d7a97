/*
 * Steps in which the actor and a partner run at once. The actor counts the outcomes that Linux never has. Both pass the
 * stages of a race in order, each with its own counter.
 */
#include "program.h"
#include <linux/futex.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/resource.h>

enum { ROUNDS = 40 };

/* An actor has no race with itself. */
int partner_of(const struct step *step)
{
	return step->arguments[0] == step->actor ? (step->actor + 1) % THREADS : step->arguments[0];
}

/* A call that programs make in passing, and that leaves all as it is. */
static void fill(int actor, int filler)
{
	switch (filler) {
	case 0: getppid(); break;
	case 1: getrlimit(RLIMIT_STACK, &(struct rlimit){ }); break;
	case 2: set_mask(actor, world->masks[actor], 3); break;
	case 3: clock(); break;
	case 4: sched_yield(); break;
	case 5: close(open("/dev/null", O_RDONLY)); break;
	case 6: getpid(); break;
	}
}

/* The partner feeds a slot while the actor looks at it. A look that begins after the feeding must find the event. */
static long race_feed(int actor, bool is_partner, int slot, enum way way, int filler)
{
	long lost = 0;

	for (int round = 1; round <= 2 * ROUNDS; round++) {
		bool is_seen = false;

		if (is_partner) {
			await_stage(actor, &world->race_stage, round);
			compute(round * 37 % 200);
			feed(slot, false);
			world->partner_stage = round;
			continue;
		}
		drain(slot);
		world->race_stage = round;
		/* Linux's epoll_wait() may miss an event once while another CPU works on its list. */
		for (int late = 0; !is_seen && late < 2;) {
			late += world->partner_stage >= round;
			fill(actor, (filler + round) % FILLERS);
			is_seen = look(way, 1 << slot, 0, NULL);
			if (!world->is_on_core[actor])
				sched_yield();
		}
		lost += !is_seen;
		await_stage(actor, &world->partner_stage, round);
	}
	/* Each table of mounts has had these events, and the actor's looks may or may not have taken them. */
	for (int other = 0; !is_partner && other < SLOTS; other++)
		if (other == slot || world->kinds[other] == MOUNTS)
			drain(other);
	return lost;
}

/* The partner closes a slot while the actor polls it. When both have returned, the slot's file must be gone. */
static long race_close(int actor, bool is_partner, int slot, int us)
{
	static long far_end;

	if (is_partner) {
		await_stage(actor, &world->race_stage, 1);
		compute(us);
		close_slot(slot, 0);
		world->partner_stage = 1;
		await_stage(actor, &world->race_stage, 2);
		far_end = look_at_far_end(slot);
		world->partner_stage = 2;
		return 0;
	}
	world->race_stage = 1;
	for (int i = 0; i < 3; i++)
		look(BY_POLL, 1 << slot, 0, NULL);
	world->race_stage = 2;
	await_stage(actor, &world->partner_stage, 2);
	return far_end;
}

/* The partner sends the actor an ignored signal again and again. No wait of the actor may end early. */
static long race_signal(int actor, bool is_partner, int target, int index, int filler)
{
	long wrong = 0;
	int epoll;

	if (is_partner) {
		for (; world->race_stage < 1; usleep(100))
			tgkill(world->pid, world->tids[target], signal_number(index));
		world->partner_stage = 1;
		return 0;
	}
	epoll = epoll_create1(0);
	for (int round = 0; round < ROUNDS / 2; round++) {
		fill(actor, filler);
		compute(round * 10);
		wrong += !!epoll_wait(epoll, &(struct epoll_event){ }, 1, 1);
	}
	close(epoll);
	world->race_stage = 1;
	await_stage(actor, &world->partner_stage, 1);
	return wrong;
}

/* The actor wakes a futex at which nobody waits, until the partner begins to wait there. One wake must be enough then. */
static long race_wake(int actor, bool is_partner, int us)
{
	static atomic_int word;
	static bool is_lost;

	if (is_partner) {
		await_stage(actor, &world->race_stage, 1);
		compute(us);
		is_lost = syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, &(struct timespec){ 5 }) && errno == ETIMEDOUT;
		world->partner_stage = 1;
		return 0;
	}
	word = 0;
	for (int i = 0; i < ROUNDS; i++)
		syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1);
	world->race_stage = 1;
	compute(150);
	word = 1;
	syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1);
	await_stage(actor, &world->partner_stage, 1);
	return is_lost;
}

static bool makes_sense(const struct step *step)
{
	int second = step->arguments[1];

	switch (step->operation) {
	case RACE_FEED: return can_feed(partner_of(step), second);
	case RACE_CLOSE: return world->kinds[second] >= 0 && world->kinds[second] < TCP;
	case RACE_SIGNAL: return is_ignored(second) && !(world->masks[step->actor] >> second & 1);
	default: return true;
	}
}

static long run(const struct step *step, int actor, bool is_partner)
{
	const int *a = step->arguments;

	switch (step->operation) {
	case RACE_FEED: return race_feed(actor, is_partner, a[1], a[2], a[3]);
	case RACE_CLOSE: return race_close(actor, is_partner, a[1], a[2]);
	case RACE_SIGNAL: return race_signal(actor, is_partner, step->actor, a[1], a[2]);
	default: return race_wake(actor, is_partner, a[1]);
	}
}

/* Both call this. The actor begins when the partner has judged the step, and ends when the partner has left. */
long race(const struct step *step, int actor)
{
	bool is_partner = actor != step->actor, is_run = makes_sense(step);
	long result;

	if (is_partner)
		world->meeting = 1;
	else
		await_stage(actor, &world->meeting, 1), world->meeting = 2;
	await_stage(actor, &world->meeting, 2);
	result = is_run ? run(step, actor, is_partner) : 0;
	if (is_partner) {
		world->meeting = 3;
		return 0;
	}
	await_stage(actor, &world->meeting, 3);
	world->race_stage = world->partner_stage = world->meeting = 0;
	return result;
}
