// SPDX-License-Identifier: GPL-2.0
/*
 * The module refuses pages to compaction, but not to an administrator who moves them meanwhile
 * (keep.c). The machine needs two NUMA nodes, and core 1 as a free compute core. Prints TAP.
 */
#include "../decouple-tests.h"
#include <sys/syscall.h>

#define CORE	1
#define PAGES	100

static bool move(pid_t pid, void *page, int node)
{
	int place = -1;

	return !syscall(SYS_move_pages, pid, 1, &page, &node, &place, 0) && place == node;
}

int main(void)
{
	char (*pages)[4096] = aligned_alloc(4096, PAGES * 4096);
	int trigger = open("/sys/devices/system/node/node1/compact", O_WRONLY);
	int ready[2], core = -1, moved = 0;
	pid_t rank, compactor;

	if (pipe(ready))
		return 1;
	rank = fork();
	if (!rank) {
		for (int i = 0; i < PAGES; i++) {
			pages[i][0] = 1;
			move(0, pages[i], 0);
		}
		core = attach(open_device(), 0, 0, CORE);
		return write(ready[1], &core, sizeof(core)) < 0 || pause();
	}
	check(read(ready[0], &core, sizeof(core)) > 0 && core == CORE, "the pages' owner is decoupled");
	compactor = fork();
	while (!compactor)
		if (pwrite(trigger, "1", 1, 0) != 1)
			return 1;
	for (int i = 0; i < PAGES; i++) {
		usleep(10000);
		moved += move(rank, pages[i], 1);
	}
	printf("# %d of %d pages have moved\n", moved, PAGES);
	/* Linux itself refuses a page that it happens to hold. */
	check(moved >= PAGES - 5 && !waitpid(compactor, NULL, WNOHANG), "pages move during a compaction");
	kill(compactor, SIGKILL);
	kill(rank, SIGKILL);
	while (wait(NULL) > 0)
		;
	printf("1..%d\n", tests);
	return failures != 0;
}
