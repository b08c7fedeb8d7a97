/* Copies its input, and puts the milliseconds of each line's arrival before it. Some programs' own clocks have too few digits. */
#include "../calls/common.h"

int main(void)
{
	char *line = NULL;
	size_t size;

	while (getline(&line, &size, stdin) > 0)
		printf("%.3f %s", clock_ns(CLOCK_MONOTONIC) / 1e6, line);
	return 0;
}
