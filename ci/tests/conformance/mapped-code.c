/*
 * A program has used a mapped file with the right to execute it, and then needs that memory for itself. Reclaim keeps such
 * pages on its active list as long as they look used, and so never scans them.
 */
#include "case.h"

int main(void)
{
	long size = 32 * MIB;
	int fd = open(".", O_TMPFILE | O_RDWR, 0600), status;
	pid_t worker;

	NEED(fd >= 0 && !ftruncate(fd, size));
	make_group("+memory");
	put(GROUP "/memory.max", "48M");
	if (!(worker = child())) {
		volatile char *code = mmap(NULL, size, PROT_READ | PROT_EXEC, MAP_SHARED, fd, 0);
		int reclaim = open(GROUP "/memory.reclaim", O_WRONLY);

		NEED(code != MAP_FAILED && reclaim >= 0);
		join_group();
		decouple(0);
		for (long at = 0; at < size; at += 4096)
			(void)code[at];
		/* This pass moves the pages to the active list. Its yield does not matter. */
		NEED(write(reclaim, "1M", 2) == 2 || errno == EAGAIN);
		memset(map(size, MAP_PRIVATE), 1, size);
		_exit(0);
	}
	status = status_of(worker);
	return VERDICT(!status, "32 MiB of code and 32 MiB of data under a limit of 48 MiB: status %#x", status);
}
