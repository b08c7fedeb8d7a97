// SPDX-License-Identifier: GPL-2.0
/*
 * Fresh memory of a decoupled thread comes from the NUMA node of its core, not from that of the
 * service core. The second compute core must be free, and the only core of node 1. Prints TAP.
 *
 * cc -static -O2 -pthread -I../files/include/uapi -o node-test node-test.c
 */
#include "decouple-tests.h"
#include <stdint.h>
#include <sys/syscall.h>
#include <linux/mempolicy.h>

#define CORE	second_core()
#define PAGE	4096UL
#define HUGE	(512 * PAGE)
/* Masks of nodes. */
#define FAR	1UL
#define NEAR	2UL
#define BITS	64

static char *map(size_t size, int flags)
{
	char *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS, -1, 0);

	if (memory == MAP_FAILED) {
		perror("mmap");
		exit(1);
	}
	return memory;
}

/* The node of a page as a mask; 0 if the page is not present. */
static unsigned long node_of(void *page)
{
	int node = -1;

	return syscall(SYS_move_pages, 0, 1, &page, NULL, &node, 0) || node < 0 ? 0 : 1UL << node;
}

static unsigned long touch(char *page)
{
	__atomic_store_n(page, 1, __ATOMIC_SEQ_CST);
	return node_of(page);
}

static bool has_policy(int mode, unsigned long nodes)
{
	unsigned long told_nodes;
	int told;

	return !syscall(SYS_get_mempolicy, &told, &told_nodes, BITS, NULL, 0) && told == mode &&
	       told_nodes == nodes;
}

static bool child_has_policy(int mode, unsigned long nodes)
{
	pid_t child = fork();
	int status;

	if (!child)
		_exit(!has_policy(mode, nodes));
	return waitpid(child, &status, 0) == child && !status;
}

/* True if the policy places a fresh page on @node, and the program finds the policy unchanged. */
static bool places(int mode, unsigned long nodes, unsigned long node)
{
	return !syscall(SYS_set_mempolicy, mode, &nodes, BITS) &&
	       touch(map(PAGE, MAP_PRIVATE)) == node && has_policy(mode, nodes) &&
	       child_has_policy(mode, nodes) && touch(map(PAGE, MAP_PRIVATE)) == node;
}

static bool reads_into_near_memory(void)
{
	char *page = map(PAGE, MAP_PRIVATE);

	return read(open("/dev/urandom", O_RDONLY), page, 1) == 1 && node_of(page) == NEAR;
}

static bool gets_near_huge_page(void)
{
	char *area = map(2 * HUGE, MAP_PRIVATE), *page = area + HUGE - (uintptr_t)area % HUGE;

	return !madvise(page, HUGE, MADV_HUGEPAGE) && touch(page) == NEAR &&
	       node_of(page + HUGE - PAGE) == NEAR;
}

static bool runs_on_first_cpu(void)
{
	unsigned long first = 1;

	return !syscall(SYS_sched_setaffinity, 0, sizeof(first), &first);
}

int main(void)
{
	int device = open_device();

	check(attach(device, 0, 0, CORE) == CORE, "the thread is decoupled");
	check(places(MPOL_DEFAULT, 0, NEAR),
	      "without a policy a page lies on the node of the core");
	check(gets_near_huge_page(), "a huge page lies there");
	check(touch(map(PAGE, MAP_SHARED)) == NEAR, "shared memory lies there");
	check(node_of(map(PAGE, MAP_PRIVATE | MAP_POPULATE)) == NEAR,
	      "a populated mapping lies there");
	check(reads_into_near_memory(), "a page that read() touches first lies there");
	check(places(MPOL_LOCAL, 0, NEAR), "the local node is the node of the core");
	check(places(MPOL_BIND, FAR | NEAR, NEAR), "of two allowed nodes the core's comes first");
	check(places(MPOL_PREFERRED_MANY, FAR | NEAR, NEAR),
	      "of two preferred nodes the core's comes first");
	check(places(MPOL_BIND, FAR, FAR) && places(MPOL_PREFERRED, FAR, FAR),
	      "a policy that names another node is obeyed");
	check(places(MPOL_DEFAULT, 0, NEAR) && !detach(device, 0, 0) &&
	      has_policy(MPOL_DEFAULT, 0) && runs_on_first_cpu() &&
	      touch(map(PAGE, MAP_PRIVATE)) == FAR,
	      "back on Linux, a page lies on the node of the thread's CPU");
	printf("1..%d\n", tests);
	return failures != 0;
}
