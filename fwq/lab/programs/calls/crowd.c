/* crowd THREADS MAPPINGS: makes so many sleeping threads and mappings, prints a line, and then computes for ever. */
#include "common.h"
#include <pthread.h>

static void *rest(void *unused)
{
	for (;;)
		pause();
	return unused;
}

int main(int count, char **words)
{
	pthread_attr_t small;
	pthread_t thread;

	EXPECT(count == 3, "usage: crowd THREADS MAPPINGS");
	be_quick();
	pthread_attr_init(&small);
	pthread_attr_setstacksize(&small, 32 << 10);
	pthread_attr_setguardsize(&small, 0);
	for (int made = atoi(words[1]); made > 0; made--)
		EXPECT(!pthread_create(&thread, &small, rest, NULL), "cannot start a thread");
	/* Linux would merge neighbours with the same rights. */
	for (int made = atoi(words[2]); made > 0; made--)
		EXPECT(mmap(NULL, 4096, made % 2 ? PROT_READ : PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED,
		       "mmap: %m");
	puts("ready");
	fflush(stdout);
	for (;;)
		_mm_pause();
}
