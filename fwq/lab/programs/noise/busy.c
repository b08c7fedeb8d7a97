/*
 * busy SECONDS: another user's program, which only computes. It prints its speed as a share of a whole core's, measured
 * for SECONDS after the first two. The emulator's TSC counts nanoseconds, and an instruction takes one.
 */
#include <stdio.h>
#include <stdlib.h>
#include <x86intrin.h>

#define SETTLE_NS 2e9
#define ITERATIONS 15000
#define LOOP_INSTRUCTIONS 66

void fwq_quantum(long iterations, long times[2], long rank);

/* Returns the share of the time in which this program has computed. */
static double compute(double ns)
{
	long begin = __rdtsc(), quanta = 0, times[2];

	for (; __rdtsc() - begin < ns; quanta++)
		fwq_quantum(ITERATIONS, times, 0);
	return (double)quanta * ITERATIONS * LOOP_INSTRUCTIONS / (__rdtsc() - begin);
}

int main(int count, char **words)
{
	compute(SETTLE_NS);
	return count != 2 || printf("%f\n", compute(atof(words[1]) * 1e9)) < 0;
}
