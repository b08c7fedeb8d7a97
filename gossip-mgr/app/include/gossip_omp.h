/*
 * An OpenMP program takes and gives back cores while it runs. SPDX-License-Identifier: MIT OR Apache-2.0
 *
 *	struct gossip_omp team = {0};
 *
 *	gossip_open("solver");
 *	gossip_target_rate(30);
 *	for (step = 0; step < steps; step++) {
 *		gossip_omp_begin(&team, 8);
 *		...					parallel regions, without num_threads
 *		gossip_omp_end(&team, (step + 1.0) / steps);
 *	}
 *
 * Include decouple.h before this file, and each thread runs decoupled on its core. Otherwise the threads are not bound.
 */
#ifndef GOSSIP_OMP_H
#define GOSSIP_OMP_H

#include <gossip.h>
#include <omp.h>
#include <stdio.h>
#include <string.h>

#define GOSSIP_OMP_MOST 1024

struct gossip_omp {
	int count;		    /* the cores that the program has */
	int cores[GOSSIP_OMP_MOST]; /* the core of each thread */
	double begun;
	struct gossip_news news; /* of the last step */
};

/* Moves the threads onto their cores, or off them. */
static inline void gossip_omp_move(const struct gossip_omp *team, int onto)
{
#ifdef DECOUPLE_H
	if (!team->count)
		return;
#pragma omp parallel num_threads(team->count)
	if (!onto)
		decouple_detach(0, 0); /* fails only for a thread that has not got its core */
	else if (decouple_attach(0, 0, team->cores[omp_get_thread_num()]) < 0)
		fprintf(stderr, "gossip_omp: a thread runs without its core: %s\n", decouple_error());
#else
	(void)team;
	(void)onto;
#endif
}

/* Begins a step, outside of parallel regions. Returns the number of its threads: one for each core, and 1 without cores. */
static inline int gossip_omp_begin(struct gossip_omp *team, int most)
{
	int cores[GOSSIP_OMP_MOST], gives = team->news.cores_due > 0 || most < team->count;
	int wanted = team->news.cores_due > 0 ? team->count - team->news.cores_due : most, count;

	wanted = wanted < most ? wanted : most;
	/* The manager may give a core to another program as soon as it is back. */
	if (gives)
		gossip_omp_move(team, 0);
	count = gossip_cores(wanted < GOSSIP_OMP_MOST ? wanted : GOSSIP_OMP_MOST, cores);
	/* Without a manager the program keeps its cores. */
	if (count < 0)
		memcpy(cores, team->cores, (count = team->count) * sizeof *cores);
	if (gives || count != team->count || memcmp(cores, team->cores, count * sizeof *cores)) {
		if (!gives)
			gossip_omp_move(team, 0);
		memcpy(team->cores, cores, count * sizeof *cores);
		team->count = count;
		gossip_omp_move(team, 1);
	}
	omp_set_num_threads(count ? count : 1);
	team->begun = omp_get_wtime();
	return count ? count : 1;
}

/* Ends the step, and reports its time. Returns what gossip_report returns. */
static inline int gossip_omp_end(struct gossip_omp *team, double progress)
{
	memset(&team->news, 0, sizeof team->news);
	return gossip_report(omp_get_wtime() - team->begun, progress, &team->news);
}

#endif
