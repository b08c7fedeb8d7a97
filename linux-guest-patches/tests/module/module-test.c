// SPDX-License-Identifier: GPL-2.0
/*
 * Tests of what only the module does: threads in states that its compute cores cannot run, the
 * calls that name CPUs, the doorbell, and KVM beside it. Core 1 must be a free compute core.
 *
 *   module-test                   the tests; prints TAP
 *   module-test kvm               runs a guest of KVM; exits 0 if that works
 *   module-test kexec WORDS       starts ./vmlinuz and ./initramfs with this command line
 *   module-test load-crash WORDS  loads the same as the crash kernel
 *
 * cc -static -O2 -pthread -I../../files/include/uapi -o module-test module-test.c
 */
#include "../decouple-tests.h"
#include <pthread.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>
#include <ucontext.h>
#include <asm/prctl.h>
#include <sys/ptrace.h>
#include <sys/reboot.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <linux/kexec.h>
#include <linux/kvm.h>

#define CORE	1
#define PAGE	4096

/* Runs @test in a child that is decoupled onto CORE. Returns the child's status, or -1. */
static int decoupled(int (*test)(void))
{
	pid_t pid = fork();
	int status;

	if (!pid)
		_exit(attach(open_device(), 0, 0, CORE) == CORE ? test() : 99);
	return waitpid(pid, &status, 0) == pid && becomes_idle(CORE) ? status : -1;
}

static void to_nowhere(int signal, siginfo_t *info, void *context)
{
	((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP] = 0x8000000000000000;
}

static int return_to_nowhere(void)
{
	struct sigaction action = { .sa_sigaction = to_nowhere, .sa_flags = SA_SIGINFO };

	sigaction(SIGUSR1, &action, NULL);
	raise(SIGUSR1);
	return 1;
}

/* Calls 32-bit code that faults at a fresh page, and then counts as only this mode does. */
static int use_32_bits(void)
{
	static const unsigned char code[] = {
		0x8e, 0xd9,			/* mov %ecx, %ds */
		0x8b, 0x03,			/* mov (%ebx), %eax */
		0x40, 0x40, 0x40,		/* inc %eax: a prefix in 64-bit mode */
		0xea, 14, 0, 0, 0, 0x33, 0,	/* ljmp $0x33, $next */
		0x4c, 0x89, 0xe4,		/* mov %r12, %rsp */
		0x41, 0xff, 0xe5,		/* jmp *%r13 */
	};
	char *low = mmap(NULL, 2 * PAGE, PROT_READ | PROT_WRITE | PROT_EXEC,
			 MAP_PRIVATE | MAP_ANONYMOUS | MAP_32BIT, -1, 0);
	struct { uint32_t address; uint16_t segment; } far = { (uintptr_t)low, 0x23 };
	uint32_t count;

	memcpy(low, code, sizeof(code));
	*(uint32_t *)(low + 8) += far.address;
	asm volatile("mov %%rsp, %%r12; lea 1f(%%rip), %%r13; ljmpl *%1; 1:"
		     : "=a" (count) : "m" (far), "b" (low + PAGE), "c" (0x2b)
		     : "r12", "r13", "memory");
	return count != 3 || sched_getcpu() == CORE;
}

static int ask_affinity(void)
{
	cpu_set_t set;

	if (sched_getaffinity(0, sizeof(set), &set) || CPU_COUNT(&set) != 1 ||
	    !CPU_ISSET(CORE, &set))
		return 1;
	if (sched_setaffinity(0, sizeof(set), &set) || sched_getcpu() != CORE)
		return 2;
	CPU_SET(CORE + 1, &set);
	if (sched_setaffinity(0, sizeof(set), &set) || sched_getaffinity(0, sizeof(set), &set) ||
	    CPU_COUNT(&set) != 2)
		return 4;
	CPU_ZERO(&set);
	CPU_SET(1000, &set);
	return sched_setaffinity(0, sizeof(set), &set) && errno == EINVAL ? 0 : 3;
}

static cpu_set_t affinity_before;

static int keep_affinity(void)
{
	cpu_set_t set;

	return sched_getaffinity(0, sizeof(set), &set) || !CPU_EQUAL(&set, &affinity_before) ||
	       sched_setaffinity(0, sizeof(set), &set) || sched_getcpu() != CORE;
}

/* The number that RDTSCP and the vDSO give on CORE. */
static int shown_cpu(void)
{
	return on_siblings() ? 0 : CORE;
}

static int count_faults(void)
{
	const int pages = 200;
	char *memory = mmap(NULL, pages * PAGE, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	struct rusage before, after;
	long faults;
	int i;

	madvise(memory, pages * PAGE, MADV_NOHUGEPAGE);
	getrusage(RUSAGE_SELF, &before);
	for (i = 0; i < pages; i++)
		((volatile char *)memory)[i * PAGE] = 1;
	getrusage(RUSAGE_SELF, &after);
	faults = after.ru_minflt - before.ru_minflt;
	return faults < pages || faults > pages + 20;
}

/* A thread that has run on a CPU of Linux interrupts that CPU to get back to its core. */
static long self_interrupts(void)
{
	FILE *file = fopen("/proc/interrupts", "r");
	long sum = 0, count;
	char word[64];

	while (fscanf(file, "%63s", word) == 1 && strcmp(word, "IWI:"))
		;
	if (feof(file))
		abort();
	while (fscanf(file, "%ld", &count) == 1)
		sum += count;
	fclose(file);
	return sum;
}

static int read_then_write(void)
{
	const int pages = 1000;
	char *memory = mmap(NULL, pages * PAGE, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	long before = self_interrupts();
	int i;

	madvise(memory, pages * PAGE, MADV_NOHUGEPAGE);
	for (i = 0; i < pages; i++)
		asm volatile("cmpb $0, %0; movb $1, %0" : "+m" (memory[i * PAGE]) : : "cc");
	return self_interrupts() - before >= pages / 2;
}

/*
 * Maps a page, runs code there with the page as its GS base, and unmaps it. Returns the CPU that
 * the code has run on; -1 if it computes wrongly; -2 if Linux has no such address.
 */
static int run_at(uintptr_t address)
{
	/* rdtscp; mov %ecx, %eax; add %gs:64, %eax; ret */
	static const unsigned char code[] = {
		0x0f, 0x01, 0xf9, 0x89, 0xc8, 0x65, 0x03, 0x04, 0x25, 64, 0, 0, 0, 0xc3
	};
	char *page = mmap((void *)address, PAGE, PROT_READ | PROT_WRITE | PROT_EXEC,
			  MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
	int (*function)(void) = (void *)page;
	int result;

	if (page == MAP_FAILED)
		return -2;
	/* A core that kept an entry of the last round would find the old page. */
	if (page[64])
		return -1;
	page[64] = 100;
	memcpy(page, code, sizeof(code));
	syscall(SYS_arch_prctl, ARCH_SET_GS, page);
	result = function();
	munmap(page, PAGE);
	return result < 100 ? -1 : result - 100;
}

/*
 * Each address makes Linux add an entry to the top-level page table, and remove it again: the
 * first with four levels of tables, the second with five.
 */
static int use_far_addresses(void)
{
	int i, cpu, shown = shown_cpu();

	for (i = 0; i < 20; i++) {
		cpu = run_at(1UL << 55);
		if (run_at(1UL << 45) != shown || (cpu != shown && cpu != -2))
			return 1;
	}
	return 0;
}

/* Without RDPID the vDSO reads the limit of this segment. */
static int ask_segment(void)
{
	unsigned int limit = 0;

	asm volatile("lsl %1, %0" : "+r" (limit) : "r" (0x7b) : "cc");
	return (limit & 0xfff) != shown_cpu();
}

static void exit_by_residence(int signal, siginfo_t *info, void *context)
{
	unsigned char is_resident;

	_exit(mincore(info->si_addr, PAGE, &is_resident) || is_resident & 1);
}

static int write_read_only(void)
{
	struct sigaction action = { .sa_sigaction = exit_by_residence, .sa_flags = SA_SIGINFO };
	char *page = mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	sigaction(SIGSEGV, &action, NULL);
	__atomic_store_n(page, 1, __ATOMIC_RELAXED);
	return 1;
}

static void *ask_ids(void *is_right)
{
	pid_t pid = getpid(), tid = gettid();
	int device = open_device();

	*(bool *)is_right = attach(device, 0, 0, CORE) == CORE && getpid() == pid && gettid() == tid;
	return NULL;
}

static bool second_thread_keeps_ids(void)
{
	bool is_right = false;
	pthread_t thread;

	return !pthread_create(&thread, NULL, ask_ids, &is_right) && !pthread_join(thread, NULL) &&
	       becomes_idle(CORE) && is_right;
}

static volatile int watched;

static int write_watched(void)
{
	ptrace(PTRACE_TRACEME, 0, 0, 0);
	raise(SIGSTOP);
	watched = 1;
	return sched_getcpu() != CORE;
}

/* A debugger's watchpoint fires. Without the watchpoint the thread is on its core again. */
static bool watchpoint_fires(void)
{
	const long control = offsetof(struct user, u_debugreg[7]);
	pid_t pid = fork();
	int status;
	bool fired;

	if (!pid)
		_exit(attach(open_device(), 0, 0, CORE) == CORE ? write_watched() : 99);
	waitpid(pid, &status, 0);
	ptrace(PTRACE_POKEUSER, pid, offsetof(struct user, u_debugreg[0]), &watched);
	/* The first breakpoint is on, for writes of four bytes. */
	ptrace(PTRACE_POKEUSER, pid, control, 0xd0001);
	ptrace(PTRACE_CONT, pid, 0, 0);
	fired = waitpid(pid, &status, 0) == pid && WIFSTOPPED(status) &&
		WSTOPSIG(status) == SIGTRAP;
	ptrace(PTRACE_POKEUSER, pid, control, 0);
	ptrace(PTRACE_CONT, pid, 0, 0);
	return fired && waitpid(pid, &status, 0) == pid && !status && becomes_idle(CORE);
}

#define HUGE	(2UL << 20)

/* The rounds that `count_interrupts` has made, and the interrupts that it has met. */
static volatile long *counts;

/*
 * Uses huge pages for ever, beside small ones that khugepaged may join. The return from an
 * interrupt replaces the selector 1 in ES by 0.
 */
static void count_interrupts(void)
{
	char *all = mmap(NULL, 10 * HUGE, PROT_READ | PROT_WRITE,
			 MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	volatile char *pages = all + HUGE - (uintptr_t)all % HUGE;
	unsigned short selector;
	int i;

	madvise((char *)pages, 9 * HUGE, MADV_NOHUGEPAGE);
	pages[8 * HUGE] = 1;
	attach(open_device(), 0, 0, CORE);
	madvise((char *)pages, 9 * HUGE, MADV_HUGEPAGE);
	for (;; counts[0]++) {
		for (i = 0; i < 8; i++)
			pages[i * HUGE] = 1;
		asm volatile("mov %%es, %0" : "=r" (selector));
		if (selector != 1) {
			asm volatile("mov %0, %%es" : : "r" (1));
			counts[1]++;
		}
	}
}

/* The interrupts that a shell command causes; -1 if it fails. */
static long interrupts_by(const char *command)
{
	long before = grows(counts) ? counts[1] : -1;

	return before < 0 || system(command) || !grows(counts) ? -1 : counts[1] - before;
}

/* Both kinds of reclaim that Linux has. It fails without huge pages, or if no page was scanned. */
static const char reclaim[] =
	"cd /sys/fs/cgroup/marks && grep -q 'anon_thp [1-9]' memory.stat || exit\n"
	"for kind in n y; do\n"
	"  echo $kind >/sys/kernel/mm/lru_gen/enabled\n"
	"  for i in $(seq 20); do echo 8M >memory.reclaim; done\n"
	"done 2>/dev/null\n"
	"grep -q 'pgscan [1-9]' memory.stat\n";

/* Has khugepaged look at all processes twice, within 20 seconds. */
static const char join_pages[] =
	"cd /sys/kernel/mm/transparent_hugepage/khugepaged || exit\n"
	"pause=$(cat scan_sleep_millisecs); enough=$(($(cat full_scans) + 2))\n"
	"echo 10 >scan_sleep_millisecs\n"
	"for i in $(seq 100); do [ $(cat full_scans) -ge $enough ] || sleep 0.2; done\n"
	"echo $pause >scan_sleep_millisecs\n"
	"[ $(cat full_scans) -ge $enough ]\n";

/* An emulated core takes an interrupt at once, so only a trace shows that Linux waits for it. */
static const char awaits_flush[] =
	"mount -t tracefs tracefs /sys/kernel/tracing 2>/dev/null\n"
	"cd /sys/kernel/tracing && echo 'p:await decouple:decouple_await' >kprobe_events || exit\n"
	"echo 1 >events/kprobes/await/enable\n"
	"echo 4 >/proc/$PID/clear_refs\n"
	"echo 0 >events/kprobes/await/enable\n"
	"grep -q -e \"-$$ .* await: \" trace; status=$?\n"
	"echo >kprobe_events; exit $status\n";

/* Linux clears the marks of used pages when it looks for memory, and for tools that watch it. */
static void check_marks(void)
{
	char number[16];
	pid_t pid;

	counts = shared_page();
	system("cd /sys/fs/cgroup && mkdir marks && echo +memory >cgroup.subtree_control");
	system("cd /root && fallocate -l 32M swap && chmod 600 swap && mkswap -q swap");
	system("swapon /root/swap");
	pid = fork();
	if (!pid) {
		system("echo $PPID >/sys/fs/cgroup/marks/cgroup.procs");
		count_interrupts();
	}
	snprintf(number, sizeof(number), "%d", pid);
	setenv("PID", number, 1);
	check(!interrupts_by(join_pages), "khugepaged does not interrupt a core");
	/* Reclaim comes before the next two, while the pages have their marks. */
	check(!interrupts_by(reclaim),
	      "reclaim does not interrupt a core that uses huge pages");
	check(!interrupts_by("for i in $(seq 20); do echo 1 >/proc/$PID/clear_refs; done"),
	      "clearing the marks of used pages does not interrupt a core");
	check(interrupts_by("echo 4 >/proc/$PID/clear_refs") > 0,
	      "taking the right to write away does interrupt it");
	check(!system(awaits_flush), "Linux waits until the core has dropped its translations");
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
	system("swapoff /root/swap; rm /root/swap; rmdir /sys/fs/cgroup/marks");
}

/* The interrupts by which compute cores have woken their threads' contexts. */
static long bells(void)
{
	FILE *file = fopen("/proc/interrupts", "r");
	char line[1024], *at, *end;
	long sum = 0, count;

	while (fgets(line, sizeof(line), file))
		if (strstr(line, "decouple"))
			for (at = strchr(line, ':') + 1;
			     count = strtol(at, &end, 10), end != at; at = end)
				sum += count;
	fclose(file);
	return sum;
}

static long milliseconds(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

/* The work outlasts the context's polling, also in an emulator whose cores take turns of 100 ms. */
static int compute_and_call(void)
{
	long before = bells(), end;
	volatile long work;
	int i;

	for (i = 0; i < 8; i++) {
		for (end = milliseconds() + 300; milliseconds() < end;)
			for (work = 0; work < 1000000; work++)
				;
		getppid();
	}
	return bells() - before < 4;
}

/* Runs a guest in real mode that writes 42 to a port. */
static int run_guest(void)
{
	/* mov $42, %al; out %al, $0x10 */
	static const unsigned char code[] = { 0xb0, 42, 0xe6, 0x10 };
	int kvm = open("/dev/kvm", O_RDWR), machine = ioctl(kvm, KVM_CREATE_VM, 0);
	int processor = ioctl(machine, KVM_CREATE_VCPU, 0);
	char *memory = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	struct kvm_userspace_memory_region region = {
		.memory_size = PAGE, .userspace_addr = (uintptr_t)memory
	};
	struct kvm_regs regs = { .rflags = 2 };
	struct kvm_sregs segments;
	struct kvm_run *run;

	if (processor < 0)
		return perror("KVM"), 1;
	run = mmap(NULL, ioctl(kvm, KVM_GET_VCPU_MMAP_SIZE, 0), PROT_READ | PROT_WRITE,
		   MAP_SHARED, processor, 0);
	memcpy(memory, code, sizeof(code));
	ioctl(processor, KVM_GET_SREGS, &segments);
	segments.cs.base = 0;
	segments.cs.selector = 0;
	if (ioctl(machine, KVM_SET_USER_MEMORY_REGION, &region) ||
	    ioctl(processor, KVM_SET_SREGS, &segments) ||
	    ioctl(processor, KVM_SET_REGS, &regs) || ioctl(processor, KVM_RUN, 0))
		return perror("KVM"), 1;
	return run->exit_reason != KVM_EXIT_IO || ((char *)run)[run->io.data_offset] != 42;
}

static int load_kernel(const char *words, unsigned long flags)
{
	if (syscall(SYS_kexec_file_load, open("vmlinuz", O_RDONLY), open("initramfs", O_RDONLY),
		    strlen(words) + 1, words, flags))
		return perror("kexec_file_load"), 1;
	return 0;
}

int main(int argc, char **argv)
{
	int status;

	if (argc > 1 && !strcmp(argv[1], "kvm"))
		return run_guest();
	if (argc > 2 && !strcmp(argv[1], "kexec"))
		return load_kernel(argv[2], 0) || reboot(RB_KEXEC);
	if (argc > 2 && !strcmp(argv[1], "load-crash"))
		return load_kernel(argv[2], KEXEC_FILE_ON_CRASH);
	status = decoupled(return_to_nowhere);
	check(WIFSIGNALED(status) && WTERMSIG(status) == SIGSEGV,
	      "a signal handler that returns to an impossible address gets SIGSEGV");
	check(!decoupled(use_32_bits),
	      "a thread that runs 32-bit code leaves its core, and computes rightly");
	sched_getaffinity(0, sizeof(affinity_before), &affinity_before);
	if (on_siblings())
		check(!decoupled(keep_affinity), "a thread keeps its affinity and may set it");
	else
		check(!decoupled(ask_affinity),
		      "a thread's affinity is its core, and it may ask for that core");
	check(!decoupled(count_faults), "each page fault is counted once");
	check(!decoupled(read_then_write),
	      "a thread stays on its core when it reads fresh memory and then writes there");
	check(!decoupled(use_far_addresses),
	      "a core follows the top-level page table of its thread, to the highest addresses");
	check(!decoupled(ask_segment), "the vDSO's segment has the number of the core");
	check(!decoupled(write_read_only), "a forbidden write gets SIGSEGV, and maps no page");
	check(second_thread_keeps_ids(), "a core tells a second thread its own IDs");
	check(watchpoint_fires(), "a debugger's watchpoint fires");
	check(!decoupled(compute_and_call), "a core wakes its thread's context by an interrupt");
	check_marks();
	printf("1..%d\n", tests);
	return failures != 0;
}
