/* Controls the emulator with parallel time from inside. */

/* The leaves of CPUID that mk/qemu/parallel.c adds. */
enum { SET_QUANTUM = 0x54610000, SET_PAUSE, SET_SAMPLES, SET_COMPETITION, FOLLOW_TASKS, REST, COUNT_RANKS };
/* Nanoseconds of a round. A forwarded call takes at least one round, so a series of calls needs short ones. */
enum { FINE = 200, NORMAL = 1000, FOR_NOISE = 2000, COARSE = 20000 };
/* The price of PAUSE. A loop that only waits is cheaper to emulate with the long one. */
enum { PAUSE_NS = 40, LONG_PAUSE_NS = 2000 };

static long emulator(long leaf, long value)
{
	asm volatile("cpuid" : "+a"(leaf), "+c"(value) : : "rbx", "rdx");
	return leaf;
}
