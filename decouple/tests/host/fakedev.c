/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Stands for /dev/decouple and /sys/kernel/decouple in tests on any Linux: preloaded into every process of a test, it
 * leads both to the folder FAKE_DECOUPLE and follows the driver's rules there. Nothing really is decoupled.
 *
 * FAKE_DECOUPLE/dev is the device, FAKE_DECOUPLE/sys the tree. Core 0 is Linux's. The identity of an open file is its
 * offset, which belongs to the open file description just as a reservation does.
 *
 * Each thread has the affinity of the mask FAKE_AFFINITY in its process's environment, or else all CPUs. A job has its
 * first process and the descendants of that process, so it loses its orphans. An unknown request ends the caller.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "decouple.h"

#define DEVICE "/dev/decouple"
#define TREE "/sys/kernel/decouple"
#define CORES 8
#define JOBS 32
#define MEMBERS 64
#define ROUND_MS 100

static const char *folder(void)
{
	return getenv("FAKE_DECOUPLE");
}

static int real_open(const char *path, int flags, int mode)
{
	return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

static void put(int core, const char *name, const char *format, ...)
{
	char path[512], text[64];
	va_list values;
	int fd, length;

	va_start(values, format);
	length = vsnprintf(text, sizeof(text), format, values);
	va_end(values);
	snprintf(path, sizeof(path), "%s/sys/core%d/%s", folder(), core, name);
	fd = real_open(path, O_WRONLY | O_TRUNC, 0);
	/* A watcher may outlive its test's folder. */
	if (fd < 0)
		_exit(1);
	if (write(fd, text, length) != length)
		abort();
	close(fd);
}

static long get(int core, const char *name)
{
	char path[512], text[64] = "";
	int fd;

	snprintf(path, sizeof(path), "%s/sys/core%d/%s", folder(), core, name);
	fd = real_open(path, O_RDONLY, 0);
	if (fd >= 0) {
		if (read(fd, text, sizeof(text) - 1) < 0)
			abort();
		close(fd);
	}
	return atol(text);
}

static int exists(int core)
{
	char path[512];

	snprintf(path, sizeof(path), "%s/sys/core%d", folder(), core);
	return core >= 0 && core < CORES && access(path, F_OK) == 0;
}

/* The text of a file of /proc; empty if the thread has gone. Returns its length. */
static int read_proc(char *text, size_t size, const char *format, int pid, int tid)
{
	char path[96];
	int fd, length;

	snprintf(path, sizeof(path), format, pid, tid);
	fd = real_open(path, O_RDONLY, 0);
	length = fd < 0 ? 0 : read(fd, text, size - 1);
	close(fd);
	length = length < 0 ? 0 : length;
	text[length] = 0;
	return length;
}

/* Some fields of proc_pid_stat(5). */
struct thread {
	char state;	/* 0 if there is no such thread */
	int parent, status;
	unsigned long flags, user_ticks, system_ticks;
};

#define PF_EXITING 4

static struct thread look_at(int pid, int tid)
{
	struct thread thread = { };
	char line[1024], *rest;

	read_proc(line, sizeof(line), "/proc/%d/task/%d/stat", pid, tid);
	rest = strrchr(line, ')');
	if (rest) {
		sscanf(rest, ") %c %d %*d %*d %*d %*d %lu %*u %*u %*u %*u %lu %lu", &thread.state, &thread.parent,
		       &thread.flags, &thread.user_ticks, &thread.system_ticks);
		thread.status = atoi(strrchr(line, ' '));
	}
	return thread;
}

/* A thread that has begun to exit has given its core back. */
static int runs(int pid, int tid)
{
	struct thread thread = look_at(pid, tid);

	return thread.state && !(thread.flags & PF_EXITING);
}

static int alive(int pid)
{
	return runs(pid, pid);
}

static int descends(int pid, int ancestor)
{
	while (pid != ancestor)
		if (!(pid = look_at(pid, pid).parent))
			return 0;
	return 1;
}

static void show_state(int core)
{
	if (get(core, "tid"))
		put(core, "threads", "%ld %ld running\n", get(core, "pid"), get(core, "tid"));
	else
		put(core, "threads", "");
	put(core, "state", "%s\n", get(core, "tid") ? "running" : get(core, "reserved_by") ? "reserved" : "idle");
}

static void leave(int core)
{
	put(core, "pid", "0\n");
	put(core, "tid", "0\n");
	put(core, "comm", "\n");
	show_state(core);
}

/* Gives back what dead processes left behind. */
static void reap(void)
{
	int core;

	for (core = 1; core < CORES; core++) {
		if (!exists(core))
			continue;
		if (get(core, "tid") && !runs(get(core, "pid"), get(core, "tid")))
			leave(core);
		if (get(core, "reserved_by") && !alive(get(core, "reserved_by"))) {
			put(core, "reserved_by", "0\n");
			put(core, "file", "0\n");
			show_state(core);
		}
	}
}

static int fail(int number)
{
	errno = number;
	return -1;
}

static int find(int pid, int tid, int *found_pid, int *found_tid)
{
	struct stat thread;
	char path[64];

	*found_pid = pid ? pid : getpid();
	*found_tid = tid ? tid : pid ? pid : (int)syscall(SYS_gettid);
	snprintf(path, sizeof(path), "/proc/%d/task/%d", *found_pid, *found_tid);
	if (stat(path, &thread) != 0 || !alive(*found_pid))
		return ESRCH;
	return geteuid() == 0 || geteuid() == thread.st_uid ? 0 : EPERM;
}

static int core_of(int tid)
{
	int core;

	for (core = 1; core < CORES; core++)
		if (exists(core) && get(core, "tid") == tid)
			return core;
	return 0;
}

static int busy(int core, long file)
{
	return get(core, "tid") || (get(core, "reserved_by") && get(core, "file") != file);
}

/* ---- Jobs. The file FAKE_DECOUPLE/jobs has them, the latest last. */

struct job {
	long file;
	int first, status, has_event;
	unsigned int events;
	unsigned long long linux_ns, decoupled_ns, linux_ns_of_round;
	int count;
	struct decouple_member members[MEMBERS];
};

/* Mapped while the caller has the lock. */
static __thread struct job *jobs;

static struct job *job_of_file(long file)
{
	struct job *job;

	for (job = jobs; file && job->first; job++)
		if (job->file == file)
			return job;
	return NULL;
}

static struct job *job_of(int pid)
{
	struct job *job, *found = NULL;

	for (; pid && !found; pid = look_at(pid, pid).parent)
		for (job = jobs; job->first; job++)
			if (job->first == pid)
				found = job;
	return found;
}

static void tell(struct job *job, unsigned int events)
{
	if (job) {
		job->events |= events;
		job->has_event = 1;
	}
}

static void list_members(struct job *job, int pid)
{
	char path[64], children[1024], *child, *rest;
	struct dirent *entry;
	DIR *threads;

	snprintf(path, sizeof(path), "/proc/%d/task", pid);
	threads = job_of(pid) == job ? opendir(path) : NULL;
	while (threads && (entry = readdir(threads))) {
		int tid = atoi(entry->d_name);
		struct thread thread = look_at(pid, tid);
		unsigned long long tick_ns = 1000000000 / sysconf(_SC_CLK_TCK);

		if (!tid || !runs(pid, tid) || job->count == MEMBERS)
			continue;
		job->members[job->count++] = (struct decouple_member) {
			.pid = pid, .tid = tid, .core = core_of(tid) ?: -1, .system_ns = thread.system_ticks * tick_ns,
			.run_ns = (thread.user_ticks + thread.system_ticks) * tick_ns,
		};
		read_proc(children, sizeof(children), "/proc/%d/task/%d/children", pid, tid);
		for (child = strtok_r(children, " ", &rest); child; child = strtok_r(NULL, " ", &rest))
			list_members(job, atoi(child));
	}
	if (threads)
		closedir(threads);
}

/* Adds the members' processor time since the last count to the job. */
static void count(struct job *job)
{
	struct job before = *job;
	struct thread first;
	int i, j;

	job->count = 0;
	list_members(job, job->first);
	for (i = 0; i < job->count; i++) {
		unsigned long long ns = job->members[i].run_ns;

		for (j = 0; j < before.count; j++)
			if (before.members[j].tid == job->members[i].tid)
				ns -= before.members[j].run_ns;
		if (job->members[i].core >= 0) {
			job->decoupled_ns += ns;
		} else {
			job->linux_ns += ns;
			job->linux_ns_of_round += ns;
		}
	}
	first = look_at(job->first, job->first);
	if (!first.state || first.state == 'Z') {
		job->status = first.status;
		tell(job, DECOUPLE_JOB_ENDED);
	}
}

/* To call before a thread of @pid gets a core. The first move resets the job's time on Linux. */
static void note_move(int pid)
{
	struct job *job = job_of(pid);

	if (!job)
		return;
	count(job);
	if (!(job->events & DECOUPLE_JOB_DECOUPLED))
		job->linux_ns = job->linux_ns_of_round = 0;
	job->events |= DECOUPLE_JOB_DECOUPLED;
}

/* The number that no other open file has. */
static long name_file(int fd)
{
	return lseek(fd, 0, SEEK_CUR) ?: lseek(fd, getpid() * 64L + fd + 1, SEEK_SET);
}

/* Makes the process @pid a job, unless the file has one. */
static int follow(int fd, int pid)
{
	struct job *earlier = job_of(pid), *job = jobs;

	if (job_of_file(name_file(fd)))
		return 0;
	if (!alive(pid))
		return ESRCH;
	if (earlier && (earlier->first == pid || !(earlier->events & DECOUPLE_JOB_DECOUPLED)))
		tell(earlier, DECOUPLE_JOB_RECOUPLED);
	while (job->first)
		if (++job == jobs + JOBS - 1)
			return ENOMEM;
	*job = (struct job) { .file = name_file(fd), .first = pid, .events = core_of(pid) ? DECOUPLE_JOB_DECOUPLED : 0 };
	count(job);
	job->linux_ns = job->decoupled_ns = job->linux_ns_of_round = 0;
	return 0;
}

/* EAGAIN: the caller is to wait for a moment. @is_round_over: it has waited for a round of the monitor. */
static int job_state(struct decouple_job_state *state, long file, int is_round_over)
{
	struct job *job = job_of_file(file) ?: job_of(getpid());

	if (!job)
		return ENOENT;
	count(job);
	if (state->flags & DECOUPLE_JOB_MARK)
		job->events |= DECOUPLE_JOB_MARKED;
	if (state->flags & DECOUPLE_JOB_WAIT) {
		if (is_round_over) {
			job->has_event |= state->flags & DECOUPLE_JOB_EACH || job->linux_ns_of_round >= ROUND_MS * 100000;
			job->linux_ns_of_round = 0;
		}
		if (!job->has_event)
			return EAGAIN;
		job->has_event = 0;
	}
	memcpy((void *)state->members, job->members,
	       (state->count < job->count ? state->count : job->count) * sizeof(*job->members));
	state->count = job->count;
	state->events = job->events;
	state->status = job->status;
	state->linux_ns = job->linux_ns;
	state->decoupled_ns = job->decoupled_ns;
	return 0;
}

/* ---- Cores */

static int is_foreign(int core, long file, int pid)
{
	int holder = get(core, "reserved_by");

	return holder && get(core, "file") != file && !descends(getpid(), holder) && !descends(pid, holder);
}

static unsigned long affinity_of(int pid)
{
	static const char name[] = "FAKE_AFFINITY=";
	char variables[32768];
	int length = read_proc(variables, sizeof(variables), "/proc/%d/environ", pid, 0);
	char *found = memmem(variables, length, name, strlen(name));

	return found ? strtoul(found + strlen(name), NULL, 0) : ~0UL;
}

/* The process of a thread, or 0. */
static int process_of(int tid)
{
	char status[512], *line;

	read_proc(status, sizeof(status), "/proc/%d/status", tid, 0);
	line = strstr(status, "\nTgid:");
	return line ? atoi(line + strlen("\nTgid:")) : 0;
}

static int survey(struct decouple_survey *request, long file)
{
	int tid = request->tid ?: gettid(), pid = process_of(tid), core;
	struct decouple_cpu *cpus = (void *)request->cpus;
	unsigned long affinity = affinity_of(pid);

	if (!pid)
		return ESRCH;
	for (core = 0; !core || exists(core); core++) {
		unsigned int flags = DECOUPLE_CPU_ALLOWED | (core ? DECOUPLE_CPU_COMPUTE : DECOUPLE_CPU_SERVICE);

		if (affinity >> core & 1)
			flags |= DECOUPLE_CPU_BOUND;
		if (get(core, "tid") && get(core, "tid") != tid)
			flags |= DECOUPLE_CPU_TAKEN | (get(core, "pid") == pid ? DECOUPLE_CPU_OWN : 0);
		if (get(core, "reserved_by"))
			flags |= is_foreign(core, file, pid) ? DECOUPLE_CPU_FOREIGN : DECOUPLE_CPU_RESERVED;
		if (core < request->count)
			cpus[core] = (struct decouple_cpu) { .flags = flags, .first_sibling = core, .linux_cpu = core };
	}
	request->count = core;
	return 0;
}

static int attach(struct decouple_attach *request, long file)
{
	int pid, tid, core = request->core, error = find(request->pid, request->tid, &pid, &tid);
	char comm[32];

	if (error)
		return error;
	if (core == 0)
		return EINVAL;
	if (!exists(core))
		return ENODEV;
	if (core_of(tid))
		return EALREADY;
	if (get(core, "tid") || is_foreign(core, file, pid))
		return EBUSY;
	note_move(pid);
	read_proc(comm, sizeof(comm), "/proc/%d/comm", pid, 0);
	put(core, "pid", "%d\n", pid);
	put(core, "tid", "%d\n", tid);
	put(core, "comm", "%s", comm);
	show_state(core);
	return 0;
}

static int detach(struct decouple_detach *request)
{
	int pid, tid, error = find(request->pid, request->tid, &pid, &tid);

	if (error)
		return error;
	if (job_of(pid))
		count(job_of(pid));
	if (!(request->flags & DECOUPLE_HAND_OVER) && (pid == getpid() || core_of(tid)))
		tell(job_of(pid), pid == getpid() ? DECOUPLE_JOB_RETURNED : DECOUPLE_JOB_RECOUPLED);
	if (!core_of(tid))
		return ENOENT;
	leave(core_of(tid));
	return 0;
}

static int reserve(struct decouple_reserve_1024 *request, int fd)
{
	long file = lseek(fd, 0, SEEK_CUR);
	int core;

	/* Core 0 is a service core. */
	if (request->cores[0] & 1)
		return EINVAL;
	for (core = 0; core < CORES; core++)
		if (request->cores[core / 64] >> core % 64 & 1 && busy(core, file))
			return EBUSY;
	file = name_file(fd);
	for (core = 0; core < CORES; core++) {
		if (request->cores[core / 64] >> core % 64 & 1) {
			put(core, "file", "%ld\n", file);
			put(core, "reserved_by", "%d\n", getpid());
			show_state(core);
		}
	}
	return 0;
}

static int release(struct decouple_reserve_1024 *request, long file)
{
	int core;

	for (core = 0; core < CORES; core++) {
		if (request->cores[core / 64] >> core % 64 & 1 && get(core, "file") == file) {
			put(core, "file", "0\n");
			put(core, "reserved_by", "0\n");
			show_state(core);
		}
	}
	return 0;
}

/* ---- The team of this process. Its threads start by pthread_create(), and get a core only at that moment. */

static struct decouple_team team;
static __u32 team_cores[CORES];
static int team_process;

static int set_team(struct decouple_team *request)
{
	if (request->count > CORES)
		return EINVAL;
	team = *request;
	team_process = getpid();
	memcpy(team_cores, (void *)request->cores, request->count * sizeof(*team_cores));
	return 0;
}

/* The request of a new member. The driver needs none. */
#define ARRIVE 0

static int arrive(void)
{
	unsigned int i, seated = 0;

	for (i = 1; i < CORES; i++)
		seated += get(i, "pid") == getpid();
	for (i = 0; i < team.count && seated < team.limit; i++)
		if (!attach(&(struct decouple_attach) { .core = team_cores[i] }, 0))
			return 0;
	if (job_of(getpid()))
		job_of(getpid())->events |= DECOUPLE_JOB_CROWDED;
	return EBUSY;
}

/* No trap is forwarded, so a log has one event: the job's first thread has had a core from the begin. A tick is a nanosecond. */
static int read_log(struct decouple_events *request)
{
	static struct decouple_event came = { .kind = DECOUPLE_EVENT_CAME };
	static int requests;

	request->now = __builtin_ia32_rdtsc();
	request->ns_per_billion = 1000000000;
	if (!request->count)
		return 0;
	request->count = ++requests == 2;
	if (requests == 1) {
		came.tid = getpid();
		came.end = request->now;
	}
	memcpy((void *)request->events, &came, request->count * sizeof(came));
	return 0;
}

/* ---- Requests */

static int request(int fd, unsigned long number, void *argument, int is_round_over)
{
	struct decouple_version *version = argument;
	long file = lseek(fd, 0, SEEK_CUR);

	reap();
	switch (number) {
	case ARRIVE:
		return arrive();
	case DECOUPLE_ATTACH:
		return attach(argument, file);
	case DECOUPLE_DETACH:
		return detach(argument);
	/* Both sizes begin with the same cores. */
	case DECOUPLE_RESERVE:
	case DECOUPLE_RESERVE_1024:
		return reserve(argument, fd);
	case DECOUPLE_RELEASE_1024:
		return release(argument, file);
	case DECOUPLE_SURVEY:
		return survey(argument, file);
	case DECOUPLE_FOLLOW:
		return follow(fd, getpid());
	case DECOUPLE_ADOPT:
		return follow(fd, process_of((long)argument));
	case DECOUPLE_JOB:
		return job_state(argument, file, is_round_over);
	case DECOUPLE_EVENTS:
		return read_log(argument);
	case DECOUPLE_TEAM:
		return set_team(argument);
	case DECOUPLE_VERSION:
		version->abi = DECOUPLE_ABI;
		return 0;
	/* No core is borrowed, no move needs a preparation, and no trap is forwarded. */
	case DECOUPLE_GIVE_BACK:
	case DECOUPLE_PREPARE:
	case DECOUPLE_COSTS:
		return 0;
	}
	dprintf(2, "the fake device does not know the request %#lx\n", number);
	abort();
}

/* One at a time, as under the driver's lock. */
static int locked_request(int fd, unsigned long number, void *argument, int is_round_over)
{
	char path[512];
	int file, error;

	snprintf(path, sizeof(path), "%s/jobs", folder());
	file = real_open(path, O_RDWR | O_CLOEXEC, 0);
	if (file < 0)
		_exit(1);
	if (flock(file, LOCK_EX) || ftruncate(file, JOBS * sizeof(*jobs)))
		abort();
	jobs = mmap(NULL, JOBS * sizeof(*jobs), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
	error = request(fd, number, argument, is_round_over);
	munmap(jobs, JOBS * sizeof(*jobs));
	/* A child that another thread has forked may have the file, too. */
	flock(file, LOCK_UN);
	close(file);
	return error;
}

static int answer(int fd, unsigned long number, void *argument)
{
	int error, ms = 0;

	while ((error = locked_request(fd, number, argument, ms && ms % ROUND_MS == 0)) == EAGAIN) {
		usleep(20000);
		ms += 20;
	}
	return error ? fail(error) : 0;
}

struct start {
	void *(*routine)(void *), *argument;
};

static void *begin_member(void *pointer)
{
	struct start start = *(struct start *)pointer;
	int before;

	free(pointer);
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before);
	answer(-1, ARRIVE, NULL);
	pthread_setcancelstate(before, NULL);
	return start.routine(start.argument);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*routine)(void *), void *argument)
{
	typeof(pthread_create) *next = dlsym(RTLD_NEXT, "pthread_create");
	struct start *start;

	if (team_process != getpid() || !(team.flags & DECOUPLE_TEAM_NEW) || !team.limit ||
	    (team.helper && *(__u32 *)(pthread_self() + team.helper) == DECOUPLE_HELPER))
		return next(thread, attributes, routine, argument);
	start = malloc(sizeof(*start));
	*start = (struct start) { routine, argument };
	return next(thread, attributes, begin_member, start);
}

int ioctl(int fd, unsigned long number, ...)
{
	struct stat device, file;
	char path[512];
	va_list values;
	void *argument;

	va_start(values, number);
	argument = va_arg(values, void *);
	va_end(values);
	snprintf(path, sizeof(path), "%s/dev", folder());
	if (stat(path, &device) == 0 && fstat(fd, &file) == 0 && file.st_ino == device.st_ino &&
	    file.st_dev == device.st_dev)
		return answer(fd, number, argument);
	return syscall(SYS_ioctl, fd, number, argument);
}

static int led_open(const char *path, int flags, int mode)
{
	char led[512];

	if (strcmp(path, DEVICE) == 0)
		snprintf(led, sizeof(led), "%s/dev", folder());
	else if (strncmp(path, TREE, strlen(TREE)) == 0)
		snprintf(led, sizeof(led), "%s/sys%s", folder(), path + strlen(TREE));
	else
		return real_open(path, flags, mode);
	/* Each request frees the cores of threads that have ended. */
	answer(-1, DECOUPLE_GIVE_BACK, NULL);
	return real_open(led, flags, mode);
}

#define OPEN(name)					\
	int name(const char *path, int flags, ...)	\
	{						\
		va_list values;				\
		int mode;				\
							\
		va_start(values, flags);		\
		mode = va_arg(values, int);		\
		va_end(values);				\
		return led_open(path, flags, mode);	\
	}

OPEN(open)
OPEN(open64)

ssize_t readlink(const char *path, char *target, size_t size)
{
	ssize_t length = syscall(SYS_readlinkat, AT_FDCWD, path, target, size);
	char device[512];

	snprintf(device, sizeof(device), "%s/dev", folder());
	if (length != (ssize_t)strlen(device) || memcmp(target, device, length) != 0)
		return length;
	memcpy(target, DEVICE, strlen(DEVICE));
	return strlen(DEVICE);
}
