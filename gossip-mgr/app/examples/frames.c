/*
 * An OpenMP program with a target: so many frames a second, whose work rises and falls once. The broker gives it the cores that it
 * needs for them. SPDX-License-Identifier: MIT OR Apache-2.0
 *
 *	frames FRAMES RATE MOST_THREADS PEAK
 *
 * At its peak a frame is work for PEAK cores. The work is waiting, so that the program also scales in an emulator that has more
 * cores than its host. Build it with -fopenmp; with -DDECOUPLE and -ldecouple its threads are decoupled.
 */
#define _GNU_SOURCE
#ifdef DECOUPLE
#include <decouple.h>
#endif
#include <gossip_omp.h>
#include <stdlib.h>
#include <time.h>

static void wait_for(double seconds)
{
	struct timespec time = {(time_t)seconds, (long)((seconds - (time_t)seconds) * 1e9)};

	if (seconds > 0)
		nanosleep(&time, NULL);
}

int main(int argc, char **argv)
{
	int frames = argc == 5 ? atoi(argv[1]) : 0, most = argc == 5 ? atoi(argv[3]) : 0, late = 0, had = 0;
	double rate = argc == 5 ? atof(argv[2]) : 0, peak = argc == 5 ? atof(argv[4]) : 0, core_seconds = 0, start, due;
	static struct gossip_omp team;

	if (frames < 1 || most < 1 || !(rate > 0) || !(peak > 0)) {
		fputs("usage: frames FRAMES RATE MOST_THREADS PEAK, all above 0\n", stderr);
		return 2;
	}
	/* The library keeps the target for a manager that answers later. */
	gossip_open("frames");
	if (gossip_target_rate(rate))
		fprintf(stderr, "frames: %s: one thread does all for now\n", gossip_error());
	due = start = omp_get_wtime();
	for (int frame = 0; frame < frames; frame++) {
		double height = 1 - abs(2 * frame - frames) / (double)frames, begun = omp_get_wtime();
		double work = peak / rate * (0.2 + 0.8 * height);
		int threads = gossip_omp_begin(&team, most);

		if (threads != had)
			printf("frame %d: %d threads\n", frame, had = threads);
#pragma omp parallel
		wait_for(work / omp_get_num_threads());
		if (!gossip_omp_end(&team, (frame + 1.0) / frames) && gossip_missed())
			printf("frame %d: %s\n", frame, gossip_missed());
		fflush(stdout);
		/* A frame may wait for one period, as behind a buffer. */
		due += 1 / rate;
		late += omp_get_wtime() > due + 1 / rate;
		wait_for(due - omp_get_wtime());
		core_seconds += threads * (omp_get_wtime() - begun);
	}
	printf("%d of %d frames were late; %.2f cores on average\n", late, frames, core_seconds / (omp_get_wtime() - start));
	gossip_close();
	return 0;
}
