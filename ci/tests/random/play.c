/* One run of a program: its processes and threads, and their turns. */
#include "program.h"
#include <linux/futex.h>
#include <pthread.h>
#include <sched.h>
#include <sys/prctl.h>

/* A run that ends no step for so long hangs. The longest wait of a step is shorter. */
enum { HANG_SECONDS = 10 };

struct world *world;
static const struct program *program;

static void ring(int actor)
{
	world->bells[actor]++;
	syscall(SYS_futex, &world->bells[actor], FUTEX_WAKE, 1);
}

/* A thread on a core may wait without any system call, so that the core keeps its answers. */
static bool spins(int actor)
{
	return actor != OUTSIDER && world->is_on_core[actor] && !world->sleeps[actor];
}

/* Within a race the actors wait for each other without the outsider's help. */
void await_stage(int actor, atomic_int *stage, int value)
{
	while (*stage < value)
		if (actor != OUTSIDER && world->is_on_core[actor])
			__builtin_ia32_pause();
		else
			usleep(50);
}

static bool takes_part(int actor, const struct step *step)
{
	return step->actor == actor || (is_race(step) && partner_of(step) == actor);
}

/* The outsider wakes the actors of each step, so that no thread needs a call to hand over. */
static void conduct(void)
{
	static int rung = -1;
	int bell = world->bells[OUTSIDER], turn = world->turn;

	for (int actor = 0; actor < THREADS && turn != rung; actor++)
		if (turn == program->count || takes_part(actor, &program->steps[turn]))
			ring(actor);
	if (turn == rung)
		syscall(SYS_futex, &world->bells[OUTSIDER], FUTEX_WAIT, bell, &(struct timespec){ 0, 300000 });
	rung = turn;
}

static void await_turn(int actor, int turn)
{
	for (int bell = world->bells[actor]; world->turn < turn; bell = world->bells[actor])
		if (actor == OUTSIDER)
			conduct();
		else if (spins(actor))
			__builtin_ia32_pause();
		else
			syscall(SYS_futex, &world->bells[actor], FUTEX_WAIT, bell, NULL);
	if (actor == OUTSIDER)
		conduct();
}

static void *act(void *number)
{
	int actor = (intptr_t)number;

	if (actor != OUTSIDER)
		world->tids[actor] = gettid();
	for (int turn = 0; turn < program->count; turn++) {
		const struct step *step = &program->steps[turn];
		long result;

		if (!takes_part(actor, step))
			continue;
		await_turn(actor, turn);
		if (actor == OUTSIDER)
			fetch_far_ends();
		result = is_race(step) ? race(step, actor) : execute(step);
		if (step->actor != actor)
			continue;
		world->trace.results[turn] = result;
		world->turn = turn + 1;
		if (!spins(actor))
			ring(OUTSIDER);
	}
	await_turn(actor, program->count);
	return NULL;
}

static void be_subject(void)
{
	pthread_t threads[THREADS];

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	world->pid = getpid();
	prepare_descriptors();
	prepare_signals();
	prepare_memory();
	if (!fork()) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		act((void *)OUTSIDER);
		_exit(0);
	}
	for (intptr_t actor = 1; actor < THREADS; actor++)
		MUST(!pthread_create(&threads[actor], NULL, act, (void *)actor));
	world->tids[0] = gettid();
	while (!world->tids[1] || !world->tids[2])
		usleep(100);
	world->turn = 0;
	act(NULL);
	_exit(0);
}

/* Only a child of this process can be the first one of a new namespace. */
static void be_parent(void)
{
	pid_t subject;

	MUST(!program->is_init || !unshare(CLONE_NEWPID));
	subject = fork();
	if (!subject)
		be_subject();
	MUST(waitpid(subject, &world->trace.status, 0) == subject);
	_exit(0);
}

void play(const struct program *played, bool decouples, struct trace *trace)
{
	double deadline = 0;
	int turn = -2;
	pid_t parent;

	world = mmap(NULL, sizeof *world, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	MUST(world != MAP_FAILED);
	*world = (struct world){ .trace.status = -1, .turn = -1, .decouples = decouples, .is_init = played->is_init };
	program = played;
	parent = fork();
	if (!parent)
		be_parent();
	for (; !waitpid(parent, NULL, WNOHANG); usleep(10000)) {
		if (turn != world->turn)
			turn = world->turn, deadline = now() + HANG_SECONDS;
		if (now() > deadline)
			kill(parent, SIGKILL);
	}
	*trace = world->trace;
	trace->count = world->turn;
	munmap(world, sizeof *world);
}
