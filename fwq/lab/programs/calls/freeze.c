/* freeze CGROUP 0|1: thaws or freezes a cgroup, and waits for the end of that. */
#include "common.h"

int main(int count, char **words)
{
	char wanted[] = "frozen X", events[64] = "";
	struct pollfd file = { .events = POLLPRI };

	EXPECT(count == 3 && !chdir(words[1]), "usage: freeze CGROUP 0|1");
	wanted[7] = *words[2];
	file.fd = open("cgroup.events", O_RDONLY);
	EXPECT(write(open("cgroup.freeze", O_WRONLY), words[2], 1) == 1, "cgroup.freeze: %m");
	while (pread(file.fd, events, sizeof events - 1, 0) > 0 && !strstr(events, wanted))
		poll(&file, 1, -1);
	return !strstr(events, wanted);
}
