// SPDX-License-Identifier: GPL-2.0
/*
 * The topology of /proc/cpuinfo, with the CPUs that the pool has taken offline. LLVM's and Intel's
 * OpenMP read this file if KMP_CPUINFO_FILE names it.
 */
#include <linux/proc_fs.h>
#include <linux/seq_file.h>
#include "core/core.h"
#include "placement.h"

#define NAME	"driver/decouple-cpuinfo"

static struct proc_dir_entry *entry;

static int show(struct seq_file *file, void *unused)
{
	unsigned int cpu;

	for_each_present_cpu(cpu) {
		struct decouple_place *place = &decouple_places[cpu];

		if (cpu_online(cpu) || !READ_ONCE(decouple_cores[cpu].service))
			seq_printf(file, "processor\t: %u\nphysical id\t: %u\ncore id\t\t: %u\n\n",
				   cpu, place->package, place->first_sibling);
	}
	return 0;
}

/* Returns 0 or -ENOMEM. With siblings Linux's own file is complete. */
int decouple_cpuinfo_init(void)
{
	if (decouple_on_siblings)
		return 0;
	entry = proc_create_single(NAME, 0444, NULL, show);
	return entry ? 0 : -ENOMEM;
}

void decouple_cpuinfo_exit(void)
{
	proc_remove(entry);
}
