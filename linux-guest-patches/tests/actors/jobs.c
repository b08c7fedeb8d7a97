// SPDX-License-Identifier: GPL-2.0
/* The jobs of two users. Each slot has at most one job, which begins on the core with the slot's number. */
#include "actors.h"
#include <decouple.h>
#include <linux/perf_event.h>
#include <pthread.h>
#include <sys/mman.h>

enum kind { COMPUTES, SLEEPS, COUNTS, TAKES_UPCALLS, BINDS_ITSELF, STARTS_THREADS, KINDS };
enum { FIRST_USER = 1000, BOARD = 100, WORDS = 1024 };

/* A job finds this memory by the descriptor BOARD. */
static volatile struct job {
	pid_t pid;
	enum kind kind;
	bool is_stopped, must_end;
	long steps, ticks;
} *board;

static void map_board(void)
{
	board = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, BOARD, 0);
	MUST(board != MAP_FAILED);
}

/* ---- In the job */

/* Fresh memory, registers and a system call must all come through a pause unchanged. */
static void work(long step)
{
	uint64_t *words = mmap(NULL, WORDS * sizeof(*words), PROT_READ | PROT_WRITE,
			       MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	double sum = 0;

	MUST(words != MAP_FAILED);
	for (int i = 0; i < WORDS; i += 64) {
		EXPECT(!words[i], "a job's fresh memory is not zero");
		words[i] = step + i;
		sum += i / 64;
		compute(0.003);
	}
	for (int i = 0; i < WORDS; i += 64)
		EXPECT(words[i] == step + i, "a job's memory has changed");
	EXPECT(sum == 120 && getuid() >= FIRST_USER, "a job's result is wrong");
	MUST(!munmap(words, WORDS * sizeof(*words)));
}

static void tick(void *job)
{
	((volatile struct job *)job)->ticks++;
}

static volatile long messages;

static void receive(const struct decouple_message *message, void *job)
{
	messages++;
}

/* The module may come and go between the opening of an inbox and a message. */
static void send_to_self(bool opens_anew)
{
	static struct decouple_sender *sender;
	long before = messages;

	if (opens_anew) {
		int right;

		if (sender)
			decouple_unbind(sender);
		EXPECT(!decouple_revoke() && (right = decouple_inbox()) >= 0 && !decouple_bind(right, &sender) &&
		       !close(right), "a job cannot open an inbox: %s", decouple_error());
	}
	MUST(!decouple_send(sender, &(struct decouple_message) { }));
	/* The player notices a job that stands still. */
	while (messages == before)
		compute(0.0001);
}

/* An event that has run must not lose its count. */
static void expect_count(int event)
{
	static bool has_run;
	double count = read_event(event);

	EXPECT(count > 0 || (!count && !has_run), "a job's only event is not counted");
	has_run = count > 0;
}

static void *run_briefly(void *result)
{
	rest(0.01);
	return result;
}

static void *start_threads(void *job)
{
	for (;;) {
		pthread_t thread;
		void *result;

		MUST(!pthread_create(&thread, NULL, run_briefly, job) && !pthread_join(thread, &result));
		EXPECT(result == job, "a thread's result is wrong");
	}
}

static void wake(int number)
{
}

int run_job(int slot, int kind)
{
	volatile struct job *job;
	pthread_t thread;
	int event = -1;

	map_board();
	job = &board[slot];
	signal(SIGUSR1, wake);
	if (kind == COUNTS)
		MUST((event = open_event(PERF_TYPE_HARDWARE, PERF_COUNT_HW_INSTRUCTIONS, 0, -1)) >= 0);
	if (kind == TAKES_UPCALLS)
		MUST(!decouple_upcalls_start(&(struct decouple_handlers) { tick, receive, (void *)job }) &&
		     !decouple_tick_every(20000000));
	for (int i = 0; kind == STARTS_THREADS && i < 2; i++)
		MUST(!pthread_create(&thread, NULL, start_threads, (void *)job));
	for (job->steps = 1; !job->must_end; job->steps++) {
		if (kind == SLEEPS) {
			sleep(100);
			continue;
		}
		work(job->steps);
		/* The CPU may be offline, or outside of the job's cpuset. */
		if (kind == BINDS_ITSELF && job->steps % 8 == 0)
			bind_to(0, BIT((slot + job->steps / 8) % CORE_COUNT * 2));
		if (kind == COUNTS)
			expect_count(event);
		if (kind == TAKES_UPCALLS)
			send_to_self(job->steps % 4 == 1);
	}
	_exit(0);
}

/* ---- In the player */

pid_t job_in(int slot)
{
	return board[slot].pid;
}

/* Such a job takes cores and leaves them at any time. */
bool has_restless_job(void)
{
	for (int slot = 0; slot < CORE_COUNT; slot++)
		if (board[slot].pid && board[slot].kind >= BINDS_ITSELF)
			return true;
	return false;
}

unsigned int quiet_cpus(void)
{
	unsigned int quiet = 0;

	for (int cpu = 0; layout == SIBLINGS && cpu < CPU_COUNT; cpu += 2)
		quiet |= atoi(get(text(DRIVER "core%d/tid", cpu + 1))) ? BIT(cpu) : 0;
	return quiet;
}

void decouple_self(void)
{
	EXPECT(decouple_attach(0, 0, -1) >= 0, "%s", decouple_error());
}

static int user_of(int slot)
{
	return slot % 2;
}

static bool can_run(int slot)
{
	return board[slot].pid && !board[slot].is_stopped && !is_frozen(user_of(slot));
}

static void become_job(int slot, enum kind kind)
{
	const char *place = text("%d", slot), *work = text("%d", kind);

	MUST(put(text("%scgroup.procs", group_of(user_of(slot))), "0"));
	bind_to(0, BIT(2 * slot));
	MUST(layout == OFF || put("/sys/module/decouple/parameters/all_users", "1"));
	MUST(dup2(open("/dev/null", O_WRONLY), 2) == 2 && !setuid(FIRST_USER + user_of(slot)));
	if (layout == OFF)
		execl("./actors", "actors", "job", place, work, NULL);
	else
		execlp("decouple", "decouple", "--now", "-t", kind == STARTS_THREADS ? "all" : "1",
		       "./actors", "job", place, work, NULL);
	fail("a job cannot be executed: %m");
}

/* `decouple` may refuse the job for its quota, its cpuset, or the lack of a core. */
static bool start_job(int slot, int kind)
{
	volatile struct job *job = &board[slot];
	bool is_refused = false;
	pid_t pid;

	if (job->pid || is_frozen(user_of(slot)))
		return false;
	*job = (struct job) { .kind = kind };
	pid = child();
	if (!pid)
		become_job(slot, kind);
	EXPECT(WITHIN(30, job->steps || (is_refused = waitpid(pid, NULL, WNOHANG))), "a job does not begin");
	job->pid = is_refused ? 0 : pid;
	return !is_refused;
}

static bool stop_job(int slot, int unused)
{
	if (!board[slot].pid)
		return false;
	board[slot].is_stopped = !board[slot].is_stopped;
	MUST(!kill(board[slot].pid, board[slot].is_stopped ? SIGSTOP : SIGCONT));
	return true;
}

static bool kill_job(int slot, int unused)
{
	pid_t pid = board[slot].pid;

	if (!pid)
		return false;
	board[slot].pid = 0;
	end(&pid);
	return true;
}

/* Starts a job on each core but one, and ends the job there. */
static bool fill_node(int spare, int kind)
{
	bool has_changed = kill_job(spare, 0);

	for (int slot = 0; slot < CORE_COUNT; slot++)
		has_changed |= slot != spare && start_job(slot, kind);
	return has_changed;
}

static bool finish_job(int slot, int unused)
{
	volatile struct job *job = &board[slot];
	long ticks = job->ticks;
	int status;

	if (!can_run(slot))
		return false;
	EXPECT(job->kind != TAKES_UPCALLS || WITHIN(10, job->ticks > ticks), "a job gets no upcalls");
	job->must_end = true;
	EXPECT(WITHIN(30, !kill(job->pid, SIGUSR1) && waitpid(job->pid, &status, WNOHANG)),
	       "a job of kind %d does not end", job->kind);
	EXPECT(!status, "a job of kind %d has ended with the status %#x", job->kind, status);
	job->pid = 0;
	return true;
}

static bool finish_all(int unused, int unused_too)
{
	bool has_finished = false;

	for (int slot = 0; slot < CORE_COUNT; slot++)
		has_finished |= finish_job(slot, 0);
	return has_finished;
}

static bool move_job(int slot, int core)
{
	return board[slot].pid && bind_to(board[slot].pid, BIT(2 * core));
}

static bool expect_progress(int unused, int unused_too)
{
	bool has_looked = false;

	for (int slot = 0; slot < CORE_COUNT; slot++) {
		long steps = board[slot].steps;

		if (!can_run(slot) || board[slot].kind == SLEEPS)
			continue;
		EXPECT(WITHIN(10, board[slot].steps > steps), "a job of kind %d stands still", board[slot].kind);
		has_looked = true;
	}
	return has_looked;
}

/* Keeps a scene from passing because its jobs were refused. */
static bool expect_threads(int count, int unused)
{
	int found = 0;

	for (int cpu = 0; cpu < CPU_COUNT; cpu++)
		found += atoi(get(text(DRIVER "core%d/tid", cpu))) != 0;
	EXPECT(found >= count, "%d threads are decoupled, not %d", found, count);
	return true;
}

/* The rings that an online CPU has got from compute cores. */
static long rings_at(int cpu)
{
	int column = size_of(online_cpus() & (BIT(cpu) - 1));
	long sum = 0;

	for (char *line = strtok(get("/proc/interrupts"), "\n"); line; line = strtok(NULL, "\n")) {
		char *at = strchr(line, ':');

		for (int i = 0; strstr(line, "decouple") && i <= column; i++)
			sum += strtol(at + 1, &at, 10) * (i == column);
	}
	return sum;
}

/* The job in @slot is the only one. It counts events, so its context sleeps, and each step rings. */
static bool expect_own_bell(int slot, int unused)
{
	long rings = rings_at(2 * slot), steps = board[slot].steps;

	EXPECT(WITHIN(10, board[slot].steps >= steps + 10), "the job stands still");
	rings = rings_at(2 * slot) - rings;
	EXPECT(rings >= 10, "in ten steps a rank has rung %ld times at its own core", rings);
	return true;
}

static bool expect_no_blame(int slot, int unused)
{
	const char *account = get(text(DRIVER "core%d/sibling", 2 * slot + 1));
	const char *line = strstr(account, " task migration/");

	while (line && line[-1] != '\n')
		line--;
	EXPECT(*account && (!line || atol(line) < 100000000), "the account of the sibling is %s", account);
	return true;
}

static void begin(void)
{
	MUST(dup2(memfd_create("board", MFD_CLOEXEC), BOARD) == BOARD && !ftruncate(BOARD, 4096));
	map_board();
	MUST(put("/proc/sys/kernel/perf_event_paranoid", "2"));
}

static void stop(void)
{
	for (int slot = 0; slot < CORE_COUNT; slot++)
		if (board[slot].is_stopped)
			stop_job(slot, 0);
	finish_all(0, 0);
}

static const struct action actions[] = {
	{ "job", start_job, CORE_COUNT, KINDS, 8 },
	{ "fill", fill_node, CORE_COUNT, TAKES_UPCALLS + 1, 5 },
	{ "stop", stop_job, CORE_COUNT, 1, 3 },
	{ "kill", kill_job, CORE_COUNT, 1, 3 },
	{ "finish", finish_job, CORE_COUNT, 1, 3 },
	{ "finish-all", finish_all, 1, 1, 2 },
	{ "move", move_job, CORE_COUNT, CORE_COUNT, 2 },
	{ "expect-progress", expect_progress, 1, 1, 3 },
	{ "expect-threads", expect_threads, CPU_COUNT, 1, 0 },
	{ "expect-own-bell", expect_own_bell, CORE_COUNT, 1, 0 },
	{ "expect-no-blame", expect_no_blame, CORE_COUNT, 1, 0 },
	{ }
};

const struct actor jobs = { actions, begin, NULL, stop, NULL, NULL };
