/*
 * A user without privileges reads a mapped file that is larger than the machine's memory. No cgroup limits the reader.
 * Both the reader and a neighbour must live.
 */
#include "case.h"

int main(void)
{
	long size = (number_in("/proc/meminfo", "MemTotal:") / 1024 + 64) * MIB;
	volatile int *has_memory = map(4096, MAP_SHARED);
	int fd = open(".", O_TMPFILE | O_RDWR, 0600), status, lives;
	pid_t neighbour, reader;

	NEED(fd >= 0 && !ftruncate(fd, size));
	if (!(neighbour = child())) {
		memset(map(64 * MIB, MAP_PRIVATE), 1, 64 * MIB);
		*has_memory = 1;
		pause();
	}
	while (!*has_memory)
		usleep(10000);
	if (!(reader = child())) {
		volatile char *file = mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0);

		NEED(file != MAP_FAILED);
		become_user(65534);
		decouple(0);
		for (long at = 0; at < size; at += 4096)
			(void)file[at];
		_exit(0);
	}
	status = status_of(reader);
	lives = !waitpid(neighbour, NULL, WNOHANG);
	return VERDICT(!status && lives, "%ld MiB: the reader's status is %#x, the neighbour %s", size / MIB, status,
		       lives ? "lives" : "was killed");
}
