/* SPDX-License-Identifier: MIT OR Apache-2.0 */
#include <sched.h>
#include <stdio.h>
#include <unistd.h>

static int is_alone_on(int core)
{
	char path[64];
	FILE *file;
	int tid = 0;

	snprintf(path, sizeof path, "/sys/kernel/decouple/core%d/tid", core);
	file = fopen(path, "r");
	if (!file)
		return 0;
	if (fscanf(file, "%d", &tid) != 1)
		tid = 0;
	fclose(file);
	return tid == gettid();
}

/*
 * The compute core of the calling thread, or 0 on Linux. Under the module Linux runs threads on all free cores. With
 * siblings sched_getcpu() names Linux's CPU of the core, which has the number before.
 */
static int compute_core(void)
{
	int cpu = sched_getcpu(), is_online;
	char path[64];
	FILE *file;

	if (is_alone_on(cpu + 1))
		return cpu + 1;
	snprintf(path, sizeof path, "/sys/devices/system/cpu/cpu%d/online", cpu);
	file = fopen(path, "r");
	if (!file)
		return cpu;
	is_online = fgetc(file) == '1';
	fclose(file);
	return is_online ? 0 : cpu;
}
