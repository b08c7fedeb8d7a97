/* When munmap has returned in one thread, a decoupled thread's write to that memory must fault. */
#include "case.h"

static volatile int is_touched, is_unmapped;

static void faulted(int signal)
{
	_exit(VERDICT(is_unmapped, "signal %d for a write to unmapped memory", signal));
}

static void *unmap(void *memory)
{
	while (!is_touched)
		usleep(1000);
	is_unmapped = !munmap(memory, MIB);
	pause();
	return NULL;
}

int main(void)
{
	volatile char *memory = map(MIB, MAP_PRIVATE);
	pthread_t other;

	signal(SIGSEGV, faulted);
	NEED(!pthread_create(&other, NULL, unmap, (void *)memory));
	decouple(0);
	*memory = 1;
	for (is_touched = 1; !is_unmapped;)
		;
	*memory = 2;
	return VERDICT(0, "a write to unmapped memory has succeeded");
}
