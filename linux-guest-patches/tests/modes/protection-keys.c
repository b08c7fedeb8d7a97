// SPDX-License-Identifier: GPL-2.0
/* Protection keys: accesses that a thread denies itself, and memory that can only be executed. */
#include "modes.h"
#include <cpuid.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <setjmp.h>
#include <signal.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/rseq.h>
#include <sys/syscall.h>
#include <ucontext.h>

#ifndef SEGV_PKUERR
#define SEGV_PKUERR	4
#endif
#define INITIAL		0x55555554u
#define NO_ACCESS	1u
#define NO_WRITING	2u
#define PAGE		4096

static sigjmp_buf jump;
static siginfo_t fault;
static volatile uint32_t in_handler;

static uint32_t get(void)
{
	uint32_t pkru;

	asm volatile("rdpkru" : "=a" (pkru) : "c" (0) : "edx");
	return pkru;
}

static void set(uint32_t pkru)
{
	asm volatile("wrpkru" : : "a" (pkru), "c" (0), "d" (0) : "memory");
}

static void allow(int key, uint32_t denied)
{
	set((get() & ~(3u << 2 * key)) | denied << 2 * key);
}

static void on_fault(int sig, siginfo_t *info, void *context)
{
	fault = *info;
	in_handler = get();
	siglongjmp(jump, 1);
}

/* The si_code of the signal that an access causes. 0: the access succeeds. */
static int try(volatile char *at, bool writes)
{
	uint32_t before = get();

	if (sigsetjmp(jump, 1)) {
		set(before);
		return fault.si_code;
	}
	if (writes)
		*at = 1;
	else
		*at;
	return 0;
}

static bool has_keys(void)
{
	unsigned int a, b, c = 0, d;

	return __get_cpuid_count(7, 0, &a, &b, &c, &d) && c & 16;
}

static unsigned int key_in_smaps(void *at)
{
	char line[256];
	unsigned long start, end;
	unsigned int key = 99;
	bool here = false;
	FILE *file = fopen("/proc/self/smaps", "r");

	while (fgets(line, sizeof(line), file)) {
		if (sscanf(line, "%lx-%lx ", &start, &end) == 2)
			here = start <= (unsigned long)at && (unsigned long)at < end;
		else if (here)
			sscanf(line, "ProtectionKey: %u", &key);
	}
	fclose(file);
	return key;
}

/* Accesses by the program, and by its system calls. */
static void accesses(char *mem, int key)
{
	int zero = open("/dev/zero", O_RDONLY), ends[2];
	char back[8];

	if (pipe(ends)) {
		EXPECT(0, "pipe: %s", strerror(errno));
		return;
	}
	for (int round = 0; round < 50 && !wrong; round++) {
		allow(key, 0);
		EXPECT(!try(mem, true) && !try(mem, false), "it is allowed");
		EXPECT(read(zero, mem, 8) == 8, "a read is allowed: %s", strerror(errno));
		allow(key, NO_WRITING);
		EXPECT(!try(mem, false), "reading is allowed");
		EXPECT(try(mem, true) == SEGV_PKUERR, "a write: code %d", fault.si_code);
		EXPECT(fault.si_addr == mem && fault.si_pkey == (unsigned int)key,
		       "fault at %p by key %u", fault.si_addr, fault.si_pkey);
		EXPECT(in_handler == INITIAL, "a handler begins with %x", in_handler);
		EXPECT(write(ends[1], mem, 8) == 8 && read(ends[0], back, 8) == 8,
		       "a write of it: %s", strerror(errno));
		EXPECT(read(zero, mem, 8) == -1 && errno == EFAULT, "a read into it: %s", strerror(errno));
		allow(key, NO_ACCESS);
		EXPECT(try(mem, false) == SEGV_PKUERR, "a read: code %d", fault.si_code);
		EXPECT(write(ends[1], mem, 8) == -1 && errno == EFAULT, "a write of it: %s", strerror(errno));
		/* The key must also protect pages that are not present yet. */
		allow(key, 0);
		madvise(mem, PAGE, MADV_DONTNEED);
		allow(key, NO_ACCESS);
		EXPECT(try(mem, false) == SEGV_PKUERR, "a read of nothing: code %d", fault.si_code);
	}
	allow(key, 0);
	close(zero);
	close(ends[0]);
	close(ends[1]);
}

/*
 * A program denies itself key 0, which all its normal memory has. The kernel must still work,
 * and must restore the program's PKRU.
 */
static void key_zero(void)
{
	uint32_t seen;

	/* Unregister rseq: the kernel writes to that area, and kills a thread that denies it. */
	if (__rseq_size)
		syscall(SYS_rseq, (char *)__builtin_thread_pointer() + __rseq_offset, 32, 1, RSEQ_SIG);
	for (uint32_t denied = 1; denied < 4; denied++) {
		uint32_t before = get(), wanted = (before & ~3u) | denied;

		asm volatile("mov %[wanted], %%eax\n\t"
			     "xor %%ecx, %%ecx\n\txor %%edx, %%edx\n\twrpkru\n\t"
			     "mov $1000, %%r12d\n"
			     "1:\tmov %[call], %%eax\n\tsyscall\n\t"
			     "dec %%r12d\n\tjnz 1b\n\t"
			     "xor %%ecx, %%ecx\n\trdpkru\n\tmov %%eax, %%ebx\n\t"
			     "mov %[before], %%eax\n\txor %%edx, %%edx\n\twrpkru"
			     : "=&b" (seen)
			     : [wanted] "r" (wanted), [before] "r" (before), [call] "i" (SYS_getpid)
			     : "rax", "rcx", "rdx", "r11", "r12", "memory");
		EXPECT(seen == wanted, "PKRU was %x, and then %x", wanted, seen);
		EXPECT(get() == before, "PKRU is %x", get());
	}
}

static void execute_only(void)
{
	char *code = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	code[0] = 0xc3; /* RET */
	EXPECT(!mprotect(code, PAGE, PROT_EXEC), "PROT_EXEC: %s", strerror(errno));
	((void (*)(void))code)();
	EXPECT(try(code, false) == SEGV_PKUERR, "code was read: code %d", fault.si_code);
	EXPECT(key_in_smaps(code) > 0, "its key is %u", key_in_smaps(code));
	EXPECT(!mprotect(code, PAGE, PROT_READ | PROT_EXEC) && !try(code, false), "it can be read again");
	EXPECT(key_in_smaps(code) == 0, "its key is %u then", key_in_smaps(code));
}

static void on_signal(int sig, siginfo_t *info, void *context)
{
	in_handler = get();
	set(0);
}

/* Has a worker of io_uring read into @mem. Returns the result, or -1 if there is no io_uring. */
static int read_by_worker(char *mem, int bytes)
{
	struct io_uring_params p = { 0 };
	int ring = syscall(SYS_io_uring_setup, 1, &p), file = open("/proc/self/exe", O_RDONLY);
	int prot = PROT_READ | PROT_WRITE, result;
	struct io_uring_sqe *entry;
	char *rings;

	if (ring < 0 || !(p.features & IORING_FEAT_SINGLE_MMAP))
		return -1;
	rings = mmap(NULL, PAGE, prot, MAP_SHARED, ring, IORING_OFF_SQ_RING);
	entry = mmap(NULL, PAGE, prot, MAP_SHARED, ring, IORING_OFF_SQES);
	*entry = (struct io_uring_sqe) {
		.opcode = IORING_OP_READ, .flags = IOSQE_ASYNC, .fd = file,
		.addr = (uintptr_t)mem, .len = bytes,
	};
	*(uint32_t *)(rings + p.sq_off.array) = 0;
	__atomic_store_n((uint32_t *)(rings + p.sq_off.tail), 1, __ATOMIC_RELEASE);
	syscall(SYS_io_uring_enter, ring, 1, 1, IORING_ENTER_GETEVENTS, NULL, 0);
	result = ((struct io_uring_cqe *)(rings + p.cq_off.cqes))->res;
	munmap(rings, PAGE);
	munmap(entry, PAGE);
	close(ring);
	close(file);
	return result;
}

int main(void)
{
	struct sigaction sa = { .sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_NODEFER };
	int keys[16], count = 0, key, status;
	uint32_t before;
	char *mem;

	if (!has_keys()) {
		puts("the processor has no protection keys");
		return SKIPPED;
	}
	sigaction(SIGSEGV, &sa, NULL);
	EXPECT(get() == INITIAL, "a program begins with %x", get());
	while (count < 16 && (keys[count] = syscall(SYS_pkey_alloc, 0, NO_WRITING)) > 0)
		count++;
	EXPECT(count == 15 && errno == ENOSPC, "%d keys: %s", count, strerror(errno));
	while (count > 1)
		EXPECT(!syscall(SYS_pkey_free, keys[--count]), "pkey_free: %s", strerror(errno));
	key = keys[0];
	EXPECT((get() >> 2 * key & 3) == NO_WRITING, "PKRU is %x", get());

	mem = mmap(NULL, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	mem[0] = 1;
	EXPECT(!syscall(SYS_pkey_mprotect, mem, PAGE, PROT_READ | PROT_WRITE, key), "pkey_mprotect: %s",
	       strerror(errno));
	EXPECT(key_in_smaps(mem) == (unsigned int)key && key_in_smaps(mem + PAGE) == 0, "keys %u and %u",
	       key_in_smaps(mem), key_in_smaps(mem + PAGE));
	accesses(mem, key);
	allow(key, 0);
	EXPECT(read_by_worker(mem, 64) == 64, "io_uring reads %d bytes into memory with a key that is allowed",
	       read_by_worker(mem, 64));
	key_zero();

	/* A child inherits PKRU and keys. A handler's changes of PKRU end with the handler. */
	allow(key, NO_ACCESS);
	before = get();
	if (!fork())
		_exit(get() == before && try(mem, false) == SEGV_PKUERR ? 0 : 1);
	wait(&status);
	EXPECT(!status, "a child ended with %#x", status);
	sa.sa_sigaction = on_signal;
	sigaction(SIGUSR1, &sa, NULL);
	raise(SIGUSR1);
	EXPECT(in_handler == INITIAL && get() == before, "handler %x, then %x", in_handler, get());
	execute_only();
	return wrong;
}
