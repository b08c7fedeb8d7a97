/* Executes a step. The steps with clocks, memory, children and moves are here. */
#include "program.h"
#include <linux/decouple.h>
#include <setjmp.h>
#include <sys/ioctl.h>
#include <sys/resource.h>

enum { PAGE = 4096 };

static volatile char *page;
static __thread sigjmp_buf *fault_exit;

static void on_fault(int number)
{
	MUST(fault_exit);
	siglongjmp(*fault_exit, number);
}

/* The page lies far from other mappings, so nothing else takes its place while it is unmapped. */
void prepare_memory(void)
{
	page = mmap((void *)0x200000000000, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
	MUST(page != MAP_FAILED && !sigaction(SIGSEGV, &(struct sigaction){ .sa_handler = on_fault }, NULL));
}

static long change_page(int state)
{
	void *at = (void *)page;

	switch (state) {
	case 0: return mmap(at, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) != at;
	case 1: return result_of(mprotect(at, PAGE, PROT_READ));
	case 2: return result_of(mprotect(at, PAGE, PROT_READ | PROT_WRITE));
	case 3: return result_of(madvise(at, PAGE, MADV_DONTNEED));
	default: return result_of(munmap(at, PAGE));
	}
}

/* Returns the old value of a byte, or tells that the read or the write has faulted. */
static long touch(int value)
{
	volatile long result = -1;
	sigjmp_buf here;

	fault_exit = &here;
	if (!sigsetjmp(here, true)) {
		result = 1000 + page[PAGE - 1];
		page[PAGE - 1] = value;
		result -= 1000;
	}
	fault_exit = NULL;
	return result;
}

static long ns_of(clockid_t clock)
{
	struct timespec time;

	MUST(!clock_gettime(clock, &time));
	return time.tv_sec * 1000000000 + time.tv_nsec;
}

/* Each of the two times is rounded down to a microsecond. */
static long used_ns(int who)
{
	struct rusage usage;

	MUST(!getrusage(who, &usage));
	return (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000000 + (usage.ru_utime.tv_usec + usage.ru_stime.tv_usec + 2) * 1000;
}

/* Linux's ids of the scheduler's clock of a process and of a thread; see clock_getcpuclockid(3). */
#define CLOCK_OF_PROCESS(pid) (~(unsigned int)(pid) << 3 | 2)
#define CLOCK_OF_THREAD(tid) (~(unsigned int)(tid) << 3 | 6)

/* True if processor time has gone back: the reading lies before anybody's earlier reading of the same clock. */
static bool goes_back(int actor, int clock, int thread)
{
	long ns, *latest = &world->latest_ns[clock < 3 ? THREADS : clock == 3 ? thread : actor];

	switch (clock) {
	case 0: ns = ns_of(CLOCK_PROCESS_CPUTIME_ID); break;
	case 1: ns = ns_of(CLOCK_OF_PROCESS(world->pid)); break;
	case 2: return used_ns(RUSAGE_SELF) < *latest;
	case 3: ns = ns_of(CLOCK_OF_THREAD(world->tids[thread])); break;
	case 4: ns = ns_of(CLOCK_THREAD_CPUTIME_ID); break;
	default: return used_ns(RUSAGE_THREAD) < *latest;
	}
	if (ns < *latest)
		return true;
	*latest = ns;
	return false;
}

static bool request(unsigned long code, void *argument)
{
	static int device = -1;

	if (device < 0)
		MUST((device = open("/dev/decouple", O_RDWR | O_CLOEXEC)) >= 0);
	return !ioctl(device, code, argument);
}

/* A move that finds no free core leaves the thread where it is. The pause outlasts two rounds of the module's monitor. */
static void move(int thread, bool onto, bool pauses)
{
	pid_t pid = world->pid, tid = world->tids[thread];

	if (!world->decouples || onto == world->is_on_core[thread])
		return;
	world->is_on_core[thread] = onto && request(DECOUPLE_ATTACH, &(struct decouple_attach){ pid, tid, -1 });
	if (!onto)
		MUST(request(DECOUPLE_DETACH, &(struct decouple_detach){ pid, tid }));
	for (double end = now() + (pauses ? 0.25 : 0); now() < end;)
		usleep(50000);
}

/* A child tells what it has inherited, by its status. main.c does the same after an exec. */
static long run_child(bool executes, bool decouples)
{
	pid_t child = fork();
	int status;

	MUST(child >= 0);
	if (!child) {
		if (decouples && world->decouples)
			request(DECOUPLE_ATTACH, &(struct decouple_attach){ 0, 0, -1 });
		if (executes)
			execl("/proc/self/exe", "programs", "--child", NULL);
		_exit((unsigned long)mix(mix(signal_state(), touch(0)), look(BY_POLL, -1, 0, NULL)) % 97);
	}
	while (waitpid(child, &status, 0) < 0)
		MUST(errno == EINTR);
	return status;
}

long execute(const struct step *step)
{
	int actor = step->actor, a = step->arguments[0], b = step->arguments[1], c = step->arguments[2];
	long sum = 0;

	switch (step->operation) {
	case OPEN: return open_slot(a, b);
	case CLOSE: return close_slot(a, b);
	case FEED: return can_feed(actor, a) ? feed(a, b) : 0;
	case DRAIN: return drain(a);
	case TUNE: return tune(a, b);
	case MASK: return set_mask(actor, a, b);
	case DISPOSE: return dispose(a, b);
	case SEND: return send_signal(a, b);
	case PENDING: return signal_state();
	case MAP: return change_page(a);
	case TOUCH: return touch(a);
	case FORK: return run_child(a, b);
	case COMPUTE: compute(a); return 0;
	case MOVE: move(a, b, c); return 0;
	case REST: world->sleeps[actor] = a; return 0;
	case LOOK:
		/* The last of the events stands for an array in the page. Its zeros name the standard input, and no event. */
		for (int i = 0; i <= step->arguments[3]; i++)
			sum = mix(sum, look(a, b, c % EVENT_SETS, c == 2 * EVENT_SETS - 1 ? (void *)page : NULL));
		return sum;
	case CLOCK:
		for (int i = 0; i <= c; i++)
			compute(50), sum |= goes_back(actor, actor == OUTSIDER ? 1 : a, b);
		return sum;
	default: abort();
	}
}
