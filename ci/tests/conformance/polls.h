/* Shared by the cases of idle polls. */
#include "case.h"

/* The calls with this number that the caller's core has sent to Linux. */
static inline long forwarded(long call)
{
	char path[80];
	long number = -1, count;
	FILE *file;

	for (int core = 0; !PLAIN; core++) {
		NEED(core < 1024);
		sprintf(path, "/sys/kernel/decouple/core%d/tid", core);
		if (access(path, R_OK) || number_in(path, "") != gettid())
			continue;
		sprintf(path, "/sys/kernel/decouple/core%d/syscalls_by_number", core);
		NEED(file = fopen(path, "r"));
		while (fscanf(file, "%ld %ld%*[^\n]", &number, &count) == 2 && number != call)
			;
		fclose(file);
		return number == call ? count : 0;
	}
	return 0;
}
