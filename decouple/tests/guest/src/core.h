/* SPDX-License-Identifier: MIT OR Apache-2.0 */
#include <sched.h>
#include <stdio.h>

/* The compute core of the calling thread, or 0 on Linux. Under the module Linux runs threads on all free cores. */
static int compute_core(void)
{
	int cpu = sched_getcpu(), is_online;
	char path[64];
	FILE *file;

	snprintf(path, sizeof path, "/sys/devices/system/cpu/cpu%d/online", cpu);
	file = fopen(path, "r");
	if (!file)
		return cpu;
	is_online = fgetc(file) == '1';
	fclose(file);
	return is_online ? 0 : cpu;
}
