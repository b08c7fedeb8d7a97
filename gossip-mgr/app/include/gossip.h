/*
 * A program talks with the node manager (gossip-mgr) of its node. SPDX-License-Identifier: MIT OR Apache-2.0
 *
 * Link with -lgossip. Each process, so each rank of an MPI job, speaks for itself: no call is collective, and none needs MPI.
 * Functions return -1 on failure, and gossip_error has the reason. A program can always go on without a manager: a call then
 * fails at once, or after a second, and a later one finds the manager again.
 *
 * The manager is looked for at the Unix socket $GOSSIP_MGR_SOCKET, else at its usual places.
 */
#ifndef GOSSIP_H
#define GOSSIP_H

#ifdef __cplusplus
extern "C" {
#endif

#define GOSSIP_NAME 256

enum gossip_advice {
	GOSSIP_NONE = 0,
	GOSSIP_LEAVE = 1,	    /* this node is unwell: write a checkpoint, and go on elsewhere */
	GOSSIP_GIVE_WORK = 2,	    /* give work to ranks on `node` */
	GOSSIP_TAKE_WORK = 3,	    /* take work from ranks on `node` */
	GOSSIP_CORES_ELSEWHERE = 4, /* compute cores are free on `node`, and none here */
};

struct gossip_news {
	int cores_due;		/* so many of this program's cores others wait for: ask for so many fewer */
	int failed_nodes;	/* nodes that have died, whether or not the job was there; gossip_failed_node names them */
	int advice;		/* enum gossip_advice */
	char node[GOSSIP_NAME]; /* the node that the advice is about, or empty */
};

/* Makes the process known under a name. */
int gossip_open(const char *program);

/*
 * Tells how much there is to do, in a unit that all ranks have in common (seconds of the last step, tasks), and which part of all is
 * done, 0 to 1. Once a step is a good time. news may be null.
 */
int gossip_report(double load, double progress, struct gossip_news *news);

/*
 * Asks for so many cores in all, and returns how many the program has now, at most `wanted`. Their numbers are in
 * cores[0 .. wanted), those that it had before first and in the same order; cores may be null. A program that asks for
 * fewer gives back the last ones, and must have stopped using them. On Tacet they are compute cores, for
 * decouple_attach; elsewhere any of the node's CPUs.
 */
int gossip_cores(int wanted, int *cores);

/*
 * Set the program's target, for which the node's broker sizes it: so many steps a second, or the time by which all must be done.
 * 0 removes the target. Each gossip_report then ends a step, and its load is the seconds that the step has computed.
 */
int gossip_target_rate(double steps_per_second);
int gossip_target_deadline(double unix_seconds);

/*
 * Why the program will miss its target, or why the target has no effect, as of the last call; otherwise null. Valid until the
 * thread's next call of this.
 */
const char *gossip_missed(void);

/* The name of a failed node, 0 <= index < failed_nodes, as MPI_Get_processor_name tells it there; name has GOSSIP_NAME bytes. */
int gossip_failed_node(int index, char *name);

/* The program no longer wants anything, and its cores go back. They also do when it ends, however it ends. */
void gossip_close(void);

/* The reason of the calling thread's last failure; valid until its next one. */
const char *gossip_error(void);

#ifdef __cplusplus
}
#endif
#endif
