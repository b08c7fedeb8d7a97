// SPDX-License-Identifier: GPL-2.0
/*
 * An ordinary user makes random calls to /dev/decouple, /dev/xpmem and their files in sysfs, while
 * another user's ranks run. The ranks must continue, find their memory unchanged, and get right
 * results. No call may have an effect on them.
 *
 * The user also enters the driver's mappings again in each way that Linux has, and reads them. No
 * mapping may show a page of another user, or a free one.
 *
 * decouple-fuzz [CALLS [SEED]]; exits 0 if all is well. Needs root, for two users.
 *
 * cc -static -O2 -pthread -I../files/include/uapi -o decouple-fuzz decouple-fuzz.c
 */
#include "decouple-tests.h"
#include <limits.h>
#include <setjmp.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <linux/xpmem.h>

#define RANKS	2		/* at most; one compute core is left */
#define WORDS	65536
#define KEPT	16		/* number of segments and mappings that the fuzzer remembers */
#define PAGE	4096L
/* One process makes so many calls. Then it ends, and gives back everything that it has. */
#define CALLS_OF_ONE	20000
#define SECONDS_OF_ONE	300
/* Only the fuzzer's own requests map memory from this address on. */
#define ZONE		0x100000000000UL
/* Only root's processes write this word. Only free pages have the other one, as by page_poison=1. */
#define SECRET		0x5ec2e75ec2e75ec2ULL
#define POISON		0xaaaaaaaaaaaaaaaaULL
/* A brief window of this size gives its pages up at once. */
#define LARGE		(256 * PAGE)
/* A copy of this program that runs as root. */
#define SETUID_COPY	"/tmp/decouple-fuzz-setuid"

struct shared {
	volatile long rounds[RANKS];
	volatile long wrong;
	volatile long reached;	/* calls that had an effect on a rank */
	volatile long foreign;	/* reads that found a free page or a secret */
	volatile long made;	/* calls */
	volatile long done;	/* calls that succeeded */
};

static struct shared *shared;
static pid_t ranks[RANKS];
static int rank_count;

static bool is_rank(pid_t pid)
{
	return pid && (pid == ranks[0] || pid == ranks[1]);
}

static uint64_t state;

static int64_t pick(int64_t below)
{
	state ^= state << 13;
	state ^= state >> 7;
	state ^= state << 17;
	return (state * 0x2545f4914f6cdd1dULL >> 17) % below;
}

/* Fresh memory, at @address or anywhere, with @word at the beginning of each page. */
static void *filled_memory(void *address, uint64_t word)
{
	uint64_t *words = mmap(address, LARGE, PROT_READ | PROT_WRITE,
			       MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	long i;

	for (i = 0; i < LARGE / sizeof(*words); i += PAGE / sizeof(*words))
		words[i] = words[i + 1] = word;
	return words;
}

/* Computes on its own core, and shares all of its memory, as MPI libraries do. */
static void rank(int index)
{
	struct xpmem_make all = {
		.size = ~0ULL, .permit_type = XPMEM_BY_MODE, .permit_value = 0666
	};
	static uint32_t memory[WORDS];
	int fd = open("/dev/xpmem", O_RDWR);
	uint32_t word = index + 1, i;
	double x;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	/* Only boot mode has XPMEM. */
	if ((fd >= 0 && ioctl(fd, XPMEM_MAKE, &all)) || attach(open_device(), 0, 0, -1) < 0)
		_exit(99);
	for (;; shared->rounds[index]++) {
		for (i = 0; i < WORDS; i++)
			memory[i] = word * 2654435761u + i;
		for (i = 0, x = 0; i < WORDS; i++) {
			x += 0.5;
			if (memory[i] != word * 2654435761u + i)
				shared->wrong++;
		}
		if (x != WORDS / 2 || getppid() <= 1)
			shared->wrong++;
		if (word++ % 16 == 0)
			munmap(filled_memory(NULL, SECRET), LARGE);
		/* Emulated cores share the host's, and the fuzzer needs most of that. */
		usleep(5000);
	}
}

/* Returns special numbers and their neighbours, and now and then any number. */
static int64_t number(void)
{
	static const int64_t some[] = {
		0, 1, 2, 3, 4, 63, 64, 65, 255, 256, 257, 4096, 65536, -1, -2,
		INT_MAX, INT_MIN, UINT_MAX, LONG_MAX, LONG_MIN, 0x7fffffffe000, 0x7ffffffff000,
		0x800000000000, 0x60000000, 0x550000000000,
	};
	uint64_t n = some[pick(sizeof(some) / sizeof(some[0]))];

	return pick(3) ? n + pick(3) - 1 : state;
}

static pid_t any_pid(void)
{
	switch (pick(6)) {
	case 0:
		return ranks[pick(rank_count)];
	case 1:
		return number();
	case 2:
		return getpid();
	case 3:
		return 1 + pick(40);
	default:
		return 0;
	}
}

static int64_t kept[KEPT];
static char *mapped[KEPT];
static size_t mapped_size[KEPT];

static int newest;

/* Mostly one of the last three mappings, so that several calls in a row meet the same ones. */
static int any_mapping(void)
{
	return (newest + KEPT - pick(pick(4) ? 3 : KEPT)) % KEPT;
}

static void keep_mapping(char *at, size_t size)
{
	int i = (newest + 1) % KEPT;

	newest = i;
	if (mapped[i])
		munmap(mapped[i], mapped_size[i]);
	mapped[i] = at;
	mapped_size[i] = size;
}

static int64_t any_number(void)
{
	return pick(4) ? kept[pick(KEPT)] : number();
}

static int64_t any_address(void)
{
	char *at = mapped[pick(KEPT)];

	return pick(3) ? (intptr_t)at + pick(4) * PAGE : number();
}

/* Returns a copy of the request in writable memory, or now and then at a bad address. */
static void *place(const void *request, size_t size)
{
	static char *page;

	if (!page) {
		page = mmap(NULL, 3 * PAGE, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		mprotect(page + PAGE, PAGE, PROT_READ);
		munmap(page + 2 * PAGE, PAGE);
	}
	switch (pick(40)) {
	case 0:
		return (void *)number();
	case 1: /* the second half cannot be written, or not even read */
		return page + (1 + pick(2)) * PAGE - size / 2;
	default:
		return memcpy(page, request, size);
	}
}

/* A channel of a new pipe or socket, or of other descriptors. Its mapping outlives them all. */
static void open_channel(int fd)
{
	struct epoll_event event = { .events = EPOLLIN };
	int own[4] = { -1, -1, epoll_create1(0), -1 }, i;
	struct decouple_channel channel = { };

	if (pick(2) ? pipe(own) : socketpair(AF_UNIX, pick(4) ? SOCK_STREAM : SOCK_DGRAM, 0, own))
		own[0] = own[1] = -1;
	epoll_ctl(own[2], EPOLL_CTL_ADD, own[0], &event);
	channel.fd = pick(8) ? own[pick(3)] : number();
	channel.epoll = pick(8) ? own[1 + pick(3)] : number();
	own[3] = ioctl(fd, DECOUPLE_CHANNEL, place(&channel, sizeof(channel)));
	if (own[3] >= 0) {
		char *at = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, own[3], 0);

		shared->done += write(own[1], "", 1) == 1;
		if (at != MAP_FAILED)
			keep_mapping(at, PAGE);
	}
	for (i = 0; i < 4; i++)
		close(own[i]);
}

/* A window onto the whole of one of the fuzzer's mappings, in the process @pid. */
static bool open_window(int fd, pid_t pid, int i)
{
	struct decouple_window window = {
		.pid = pid, .flags = pick(2) | (pick(3) ? DECOUPLE_WINDOW_BRIEF : 0),
		.address = (uintptr_t)mapped[i], .size = mapped_size[i],
	};

	if (ioctl(fd, DECOUPLE_WINDOW, &window))
		return false;
	shared->done++;
	keep_mapping((char *)window.window, window.size + PAGE);
	return true;
}

static void call_decouple(int fd)
{
	struct decouple_attach attach = {
		.pid = any_pid(), .tid = any_pid(), .core = pick(2) ? pick(6) - 1 : number(),
		.flags = pick(2) ? pick(4) : number(),
	};
	struct decouple_detach detach = { .pid = any_pid(), .tid = any_pid() };
	struct decouple_reserve reserve = {
		.cores = { pick(2) ? pick(16) : number() }, .flags = pick(8) ? pick(2) : number(),
	};
	struct decouple_window window = {
		.pid = pick(2) ? getpid() : any_pid(), .flags = pick(8) ? pick(2) : number(),
		.address = any_address(), .size = pick(4) ? (1 + pick(8)) * PAGE : number(),
	}, *answer;
	struct decouple_turns turns = {
		.core = pick(2) ? pick(6) : number(), .count = pick(4) ? pick(4) : number(),
		.tids = { any_pid(), any_pid(), any_pid(), any_pid() },
	};
	/* The first three structures begin with a PID. */
	const pid_t *whom;

	switch (pick(12)) {
	case 0:
	case 1:
		whom = place(&attach, sizeof(attach));
		if (!ioctl(fd, DECOUPLE_ATTACH, whom)) {
			shared->done++;
			shared->reached += is_rank(*whom);
		}
		break;
	case 2:
		whom = place(&detach, sizeof(detach));
		if (!ioctl(fd, DECOUPLE_DETACH, whom)) {
			shared->done++;
			shared->reached += is_rank(*whom);
		}
		break;
	case 3:
		shared->done += !ioctl(fd, DECOUPLE_RESERVE, place(&reserve, sizeof(reserve)));
		break;
	case 4:
		shared->done += !ioctl(fd, DECOUPLE_RELEASE, place(&reserve, sizeof(reserve)));
		break;
	case 5:
		answer = place(&window, sizeof(window));
		if (!ioctl(fd, DECOUPLE_WINDOW, answer)) {
			shared->done++;
			shared->reached += is_rank(answer->pid);
			keep_mapping((char *)answer->window, answer->size + PAGE);
		}
		break;
	case 6:
		shared->done += !ioctl(fd, DECOUPLE_TURNS, place(&turns, sizeof(turns)));
		break;
	case 7:
		open_channel(fd);
		break;
	case 8:
	case 9:
		open_window(fd, getpid(), any_mapping());
		break;
	default:
		shared->done += !ioctl(fd, _IOC(pick(4), 'D', pick(10), pick(300)),
				       place(&turns, sizeof(turns)));
	}
}

static void call_xpmem(int fd)
{
	struct xpmem_make make = {
		.address = any_address(), .size = pick(4) ? (1 + pick(64)) * PAGE : number(),
		.permit_type = pick(16) ? 1 : number(), .permit_value = pick(8) ? 0666 : number(),
	}, *made;
	struct xpmem_get get = {
		.segment = any_number(), .flags = 1 + pick(3), .permit_type = 1,
	}, *got;
	struct xpmem_attach attach = {
		.permit = any_number(), .offset = pick(4) ? pick(4) * PAGE : number(),
		.size = pick(4) ? (1 + pick(16)) * PAGE : number(),
		.address = pick(8) ? 0 : ZONE + pick(KEPT) * PAGE + pick(8) / 7,
	}, *attached;
	int64_t any = pick(2) ? any_number() : (int64_t)any_address();

	switch (pick(6)) {
	case 0:
		made = place(&make, sizeof(make));
		if (!ioctl(fd, XPMEM_MAKE, made))
			kept[pick(KEPT)] = made->segment;
		break;
	case 1:
		got = place(&get, sizeof(get));
		if (!ioctl(fd, XPMEM_GET, got))
			kept[pick(KEPT)] = got->permit;
		break;
	case 2:
		attached = place(&attach, sizeof(attach));
		if (!ioctl(fd, XPMEM_ATTACH, attached)) {
			shared->done++;
			keep_mapping((char *)attached->address, attach.size);
		}
		break;
	default:
		shared->done += !ioctl(fd, _IO('x', 2 + 2 * pick(3)), place(&any, sizeof(any)));
	}
}

static void read_sysfs(void)
{
	static const char *const names[] = {
		"state", "pid", "tid", "threads", "turns", "comm", "uid", "reserved_by", "since_ns",
		"syscalls", "faults", "traps", "stops", "answer_ns", "syscalls_by_number", "none",
	};

	core_file(pick(6), names[pick(sizeof(names) / sizeof(names[0]))]);
}

static sigjmp_buf back;
static volatile bool uses;

static void on_fault(int sig)
{
	/* Outside of use_mapping(), the fuzzer has unmapped memory that it needs itself. */
	if (!uses)
		_exit(0);
	siglongjmp(back, sig);
}

/* @words is the beginning of a page. */
static void check_words(const volatile uint64_t *words)
{
	uint64_t first = words[0];

	if ((first != SECRET && first != POISON) || words[1] != first)
		return;
	/* Further calls would write to such pages, and the machine might not live to report it. */
	shared->foreign++;
	_exit(0);
}

/* Accesses a mapping. If it is gone or read-only, the access ends in a signal. */
static void use_mapping(void)
{
	int i = any_mapping();
	volatile char *at = mapped[i];

	if (!at || !mapped_size[i])
		return;
	at += pick(mapped_size[i]);
	if (!sigsetjmp(back, 1)) {
		uses = true;
		check_words((uint64_t *)((uintptr_t)at & -PAGE));
		if (pick(2))
			(*at)++;
		else
			(void)*at;
	}
	uses = false;
}

static void change_memory(void)
{
	size_t size = pick(2) ? (1 + pick(64)) * PAGE : LARGE;
	int i = any_mapping();

	switch (pick(6)) {
	case 0:
		if (mapped[i])
			mprotect(mapped[i], PAGE, pick(4));
		break;
	case 1:
		if (mapped[i])
			madvise(mapped[i], mapped_size[i], MADV_DONTNEED);
		break;
	case 2:
		if (!fork())
			_exit(0);
		wait(NULL);
		break;
	case 3:
		/* A worker of the driver may have to follow. */
		if (mapped[i] && !munmap(mapped[i], mapped_size[i]))
			usleep(100);
		mapped[i] = NULL;
		break;
	default:
		keep_mapping(mmap(NULL, size, PROT_READ | PROT_WRITE,
				  MAP_ANONYMOUS | (pick(2) ? MAP_PRIVATE : MAP_SHARED), -1, 0), size);
	}
}

/* Has Linux enter a mapping again, mostly as a whole. Some of the mappings are the driver's. */
static void enter_again(void)
{
	static const int advice[] = {
		MADV_DONTNEED, MADV_FREE, MADV_REMOVE, MADV_DOFORK, MADV_DONTFORK, MADV_WILLNEED,
		MADV_MERGEABLE, MADV_HUGEPAGE, MADV_PAGEOUT, MADV_POPULATE_READ, MADV_POPULATE_WRITE,
	};
	int i = any_mapping(), fd;
	size_t offset = pick(4) ? 0 : pick(4) * PAGE, size = mapped_size[i];
	char *at = mapped[i], *moved, path[64];
	uint64_t words[2];

	if (!at || at == MAP_FAILED || size <= offset)
		return;
	at += offset;
	size = pick(4) ? size - offset : PAGE;
	switch (pick(8)) {
	case 0:
	case 1:
	case 2:
		remap_file_pages(at, size, 0, pick(4) ? 0 : pick(300), 0);
		break;
	case 3:
		/* An old size of 0 asks for a second mapping of the same pages. */
		moved = mremap(at, pick(3) ? size : 0, size + pick(2) * PAGE,
			       MREMAP_MAYMOVE | (pick(3) ? 0 : MREMAP_DONTUNMAP), NULL);
		if (moved != MAP_FAILED && moved != at)
			keep_mapping(moved, size);
		break;
	case 4:
		/* These split the mapping. */
		if (pick(2))
			mprotect(at, PAGE, pick(8));
		else
			mmap(at, PAGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
		break;
	case 5:
		madvise(at, size, advice[pick(sizeof(advice) / sizeof(advice[0]))]);
		break;
	case 6:
		fd = open("/proc/self/mem", O_RDWR);
		if (pread(fd, words, sizeof(words), (uintptr_t)at) == sizeof(words))
			check_words(words);
		close(fd);
		break;
	default:
		snprintf(path, sizeof(path), "/proc/self/map_files/%lx-%lx", (long)at, (long)(at + size));
		fd = open(path, O_RDONLY);
		if (fd >= 0)
			keep_mapping(mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0), size);
		close(fd);
	}
}

/* The requests that only the module has. Some wait, or send the caller's calls astray. */
static void call_module(int fd)
{
	static const unsigned long requests[] = {
		DECOUPLE_SURVEY, DECOUPLE_FOLLOW, DECOUPLE_PREPARE, DECOUPLE_JOB, DECOUPLE_COSTS,
		DECOUPLE_TEAM, DECOUPLE_UPCALLS, DECOUPLE_KEEP_BLOCK, DECOUPLE_DISMISS,
		DECOUPLE_GIVE_BACK, DECOUPLE_CELL, DECOUPLE_VERSION, DECOUPLE_EVENTS,
	};
	int64_t words[64];
	int i, result;

	for (i = 0; i < 64; i++)
		words[i] = pick(2) ? 0 : pick(2) ? any_address() : number();
	result = ioctl(fd, requests[pick(sizeof(requests) / sizeof(requests[0]))],
		       place(words, sizeof(words)));
	ioctl(fd, DECOUPLE_ADOPT, pick(2) ? (unsigned long)getpid() : (unsigned long)number());
	/* The result may be a new descriptor. */
	if (result > 0)
		keep_mapping(mmap(NULL, PAGE, PROT_READ, MAP_SHARED, result, 0), PAGE);
}

/*
 * A child uses the descriptors and mappings that it has inherited, while the parent has a window onto
 * its memory. The child then ends, or becomes root's program with secrets at the same address.
 */
static void share_with_child(int fd)
{
	int i = any_mapping(), executes = !pick(4), pair[2], count;
	char address[32], byte = 0;
	pid_t pid;

	if (socketpair(AF_UNIX, SOCK_STREAM, 0, pair))
		return;
	snprintf(address, sizeof(address), "%lu", (unsigned long)mapped[i]);
	pid = fork();
	if (!pid) {
		dup2(pair[1], 0);
		close(pair[0]);
		fcntl(fd, F_SETFD, 0);
		if (read(0, &byte, 1) == 1 && executes)
			execl(SETUID_COPY, "decouple-fuzz", "--secrets", address, NULL);
		ualarm(200000, 0);
		for (count = 0; count < 8; count++) {
			enter_again();
			use_mapping();
			call_module(fd);
		}
		_exit(0);
	}
	close(pair[1]);
	open_window(fd, pid, i);
	if (send(pair[0], &byte, 1, MSG_NOSIGNAL) == 1 && read(pair[0], &byte, 1) == 1 && byte == 'r')
		shared->reached += open_window(fd, pid, i);
	close(pair[0]);
	waitpid(pid, NULL, 0);
}

/*
 * The life of a brief window onto a message's buffer, with random calls after the window has given
 * the buffer up. Few kernels can poison free pages, so the fuzzer frees these with the poison in them.
 */
static void outlive_buffer(int fd)
{
	struct decouple_window window = {
		.pid = getpid(), .flags = DECOUPLE_WINDOW_BRIEF | !!pick(4), .size = LARGE,
		.address = (uintptr_t)filled_memory(NULL, POISON),
	};
	bool is_open = !ioctl(fd, DECOUPLE_WINDOW, &window);
	int count;

	munmap((void *)window.address, LARGE);
	if (!is_open)
		return;
	shared->done++;
	/* The driver unmaps the pages in their order. */
	while (*(volatile uint64_t *)(window.window + LARGE) == POISON)
		usleep(100);
	keep_mapping((char *)window.window, LARGE + PAGE);
	for (count = pick(8); count; count--) {
		enter_again();
		use_mapping();
	}
}

/* The process of the ordinary user. At its end the kernel frees everything that it had. */
static void fuzz(long calls)
{
	struct sigaction fault = { .sa_handler = on_fault, .sa_flags = SA_NODEFER };
	int devices[3], xpmem, i;

	set_all_users("1");
	if (setgid(65534) || setuid(65534))
		_exit(99);
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_DUMPABLE, 1);
	alarm(SECONDS_OF_ONE);
	sigaction(SIGSEGV, &fault, NULL);
	sigaction(SIGBUS, &fault, NULL);
	for (i = 0; i < 3; i++)
		devices[i] = open_device();
	xpmem = open("/dev/xpmem", O_RDWR | O_CLOEXEC);
	for (; calls-- && !shared->foreign; shared->made++) {
		switch (pick(24)) {
		case 0:
			read_sysfs();
			break;
		case 1:
			change_memory();
			break;
		case 2:
		case 3:
			use_mapping();
			break;
		case 4:
			i = pick(3);
			close(devices[i]);
			devices[i] = open_device();
			break;
		case 5 ... 10:
			if (xpmem >= 0)
				call_xpmem(xpmem);
			else
				use_mapping();
			break;
		case 11 ... 14:
			enter_again();
			break;
		case 15:
		case 17:
			change_memory();
			break;
		case 18:
			/* Only the module's windows give their pages up. */
			if (pick(2) || access("/sys/module/decouple/initstate", F_OK))
				open_window(devices[0], getpid(), any_mapping());
			else
				outlive_buffer(devices[0]);
			break;
		case 16:
			if (!pick(16))
				share_with_child(devices[pick(3)]);
			break;
		default:
			call_decouple(devices[pick(3)]);
		}
	}
	_exit(0);
}

/* Says how far the fuzzer is. */
static void tell(uint64_t seed, long processes)
{
	printf("%ld calls of seed %ld by %ld processes, %ld had an effect, %ld on a rank, %ld reads of foreign pages; %ld rounds of the ranks, %ld wrong\n",
	       shared->made, (long)seed, processes, shared->done, shared->reached, shared->foreign,
	       shared->rounds[0] + shared->rounds[1], shared->wrong);
	fflush(stdout);
}

static int run(long calls, uint64_t seed)
{
	struct decouple_version version = { 0 };
	long before[RANKS], processes = 0, told = 0;
	int status, i;
	pid_t pid;

	ioctl(open_device(), DECOUPLE_VERSION, &version);
	rank_count = version.cores > RANKS ? RANKS : version.cores - 1;
	if (rank_count < 1)
		return printf("two compute cores are needed\n");
	for (i = 0; i < rank_count; i++) {
		ranks[i] = fork();
		if (!ranks[i])
			rank(i);
	}
	while (!shared->rounds[rank_count - 1])
		if (waitpid(-1, &status, WNOHANG) > 0)
			return printf("a rank could not begin: %#x\n", status);
	for (; shared->made < calls; processes++) {
		for (i = 0; i < rank_count; i++)
			before[i] = shared->rounds[i];
		state = seed * 0x9e3779b97f4a7c15ULL + processes + 1;
		pid = fork();
		if (!pid)
			fuzz(calls - shared->made < CALLS_OF_ONE ? calls - shared->made : CALLS_OF_ONE);
		/* The fuzzer may kill itself by its calls, but no call may last for ever. */
		if (waitpid(pid, &status, 0) != pid || WEXITSTATUS(status) ||
		    WTERMSIG(status) == SIGALRM)
			return printf("after %ld calls the fuzzer ended with %#x\n", shared->made, status);
		if (waitpid(-1, &status, WNOHANG) > 0)
			return printf("a rank ended with %#x\n", status);
		for (i = 0; i < rank_count; i++)
			while (shared->rounds[i] < before[i] + 2)
				usleep(1000);
		if (shared->wrong || shared->reached || shared->foreign)
			break;
		if (shared->made - told >= CALLS_OF_ONE) {
			told = shared->made;
			tell(seed, processes + 1);
		}
	}
	tell(seed, processes);
	return shared->wrong || shared->reached || shared->foreign || !shared->done;
}

/* The setuid program. It tells when it has its secrets as root, and ends with its input. */
static int be_setuid_program(const char *address)
{
	char byte = geteuid() ? 'u' : 'r';

	filled_memory((void *)strtoul(address, NULL, 0), SECRET);
	return write(0, &byte, 1) != 1 || read(0, &byte, 1) < 0;
}

int main(int argc, char **argv)
{
	long calls = argc > 1 ? atol(argv[1]) : 100000;
	int result, i;
	char command[128];

	if (argc == 3 && !strcmp(argv[1], "--secrets"))
		return be_setuid_program(argv[2]);
	snprintf(command, sizeof(command), "install -m 4755 /proc/%d/exe " SETUID_COPY, getpid());
	if (getuid() || system(command))
		return !!printf("root is needed, and a copy in " SETUID_COPY "\n");
	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	result = run(calls, argc > 2 ? atol(argv[2]) : 1);
	for (i = 0; i < rank_count; i++)
		kill(ranks[i], SIGKILL);
	unlink(SETUID_COPY);
	return result != 0;
}
