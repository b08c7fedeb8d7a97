/* For unmodified programs: a timer that runs but is far from due, and a block that gives the machine another name. */
#include "../../../fwq/lab/programs/upcalls/common.h"
#include <sys/utsname.h>

static int rename_machine(const struct decouple_call *call, long *result)
{
	struct utsname *names = (void *)call->arguments[0];

	if ((*result = uname(names)))
		return false;
	strcpy(names->nodename, "block");
	return true;
}

static void never(void *unused)
{
	abort();
}

__attribute__((constructor)) static void begin(void)
{
	go_to(CORE, true);
	start(never, NULL);
	MUST(!decouple_tick_after(60000000000) && !decouple_block((int[]){SYS_uname}, 1, rename_machine));
}
