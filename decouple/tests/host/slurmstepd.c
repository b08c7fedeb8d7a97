/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Stands for Slurm's daemon of one step. `slurmstepd STEP CORES COMMAND...` calls Tacet's plug-in when Slurm would, and runs COMMAND as
 * the step's task; STEP is a number or `batch`.
 */
#define _GNU_SOURCE
#include <sched.h>
#include <slurm/slurm.h>
#include <slurm/spank.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static char **words;

spank_context_t spank_context(void)
{
	return S_CTX_REMOTE;
}

spank_err_t spank_get_item(spank_t spank, spank_item_t item, ...)
{
	va_list values;

	va_start(values, item);
	if (item == S_JOB_STEPID)
		*va_arg(values, uint32_t *) = strcmp(words[1], "batch") ? atoi(words[1]) : SLURM_BATCH_SCRIPT;
	else
		*va_arg(values, char **) = words[2];
	va_end(values);
	return ESPANK_SUCCESS;
}

spank_err_t spank_option_register(spank_t spank, struct spank_option *option)
{
	(void)spank;
	(void)option;
	return ESPANK_ERROR;
}

spank_err_t spank_getenv(spank_t spank, const char *name, char *value, int room)
{
	(void)spank;
	(void)name;
	(void)value;
	(void)room;
	return ESPANK_ERROR;
}

void slurm_error(const char *format, ...)
{
	va_list values;

	va_start(values, format);
	vfprintf(stderr, format, values);
	va_end(values);
}

/* The test's machine has other CPUs than this one. */
int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t *cores)
{
	return 0;
}

int main(int argc, char **argv)
{
	int status;

	words = argv;
	slurm_spank_user_init(NULL, 0, NULL);
	if (!fork()) {
		slurm_spank_task_init(NULL, 0, NULL);
		execvp(argv[3], argv + 3);
		_exit(127);
	}
	wait(&status);
	slurm_spank_exit(NULL, 0, NULL);
	return WEXITSTATUS(status);
}
