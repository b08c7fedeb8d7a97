/*
 * solver SECONDS: computes until it has a compute core, and says so. It gives up after so much processor time.
 * solver forever: computes until it is killed.
 */
#include "case.h"

static int has_core(void)
{
	char path[80];

	for (int core = 0; core < 64; core++) {
		sprintf(path, "/sys/kernel/decouple/core%d/tid", core);
		if (!access(path, R_OK) && number_in(path, "") == gettid())
			return 1;
	}
	return 0;
}

int main(int count, char **words)
{
	NEED(count == 2);
	while (!strcmp(words[1], "forever"))
		compute(1);
	while (!has_core() && seconds(CLOCK_THREAD_CPUTIME_ID) < atof(words[1]))
		compute(0.3);
	return VERDICT(has_core(), "the solver has a core");
}
