/* Compute cores have no local descriptor table, so a thread that has one is refused. */
#include "case.h"
#include <asm/ldt.h>

int main(void)
{
	struct user_desc entry = { .limit = 1234, .seg_32bit = 1 };
	unsigned int limit = 0;
	int error;

	NEED(!syscall(SYS_modify_ldt, 0x11, &entry, sizeof(entry)));
	error = try_decouple(0) ? errno : 0;
	asm volatile("lsl %1, %0" : "+r" (limit) : "r" (7) : "cc");
	return VERDICT((PLAIN || error == EOPNOTSUPP) && limit == 1234, "%s; LSL finds %u for a limit of 1234", strerror(error), limit);
}
