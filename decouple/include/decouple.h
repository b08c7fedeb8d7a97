/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * libdecouple: run threads alone on silent compute cores. Link with -ldecouple.
 *
 * Functions that return int return a negative errno on failure; decouple_error() then has the message. They may be
 * called from any thread. Failures: ENOSYS not on Tacet, ENODEV no such core, EINVAL a service core or a malformed
 * argument, EBUSY the core is taken or reserved, ESRCH no such thread, EPERM not permitted (the rule of ptrace),
 * EALREADY decoupled already, ENOENT not decoupled.
 */
#ifndef DECOUPLE_H
#define DECOUPLE_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The first free core. */
#define DECOUPLE_ANY_CORE (-1)

enum decouple_state {
	DECOUPLE_IDLE = 0,
	DECOUPLE_RESERVED = 1,	/* idle, and kept for the holder of the reservation */
	DECOUPLE_RUNNING = 2,	/* user code runs */
	DECOUPLE_TRAPPED = 3	/* waits for Linux to answer */
};

struct decouple_core {
	int core;
	int state;		/* enum decouple_state */
	int pid;		/* 0: nobody is there */
	int tid;
	int64_t uid;		/* -1: nobody is there */
	int reserved_by;	/* PID of the reservation's holder, or 0 */
	char comm[16];
	uint64_t since_ns;	/* CLOCK_MONOTONIC when the thread came, or 0 */
	/*
	 * Of the present thread, or of the last one when nobody is there; all 0
	 * for threads that the caller may not trace.
	 */
	uint64_t syscalls;
	uint64_t faults;
	uint64_t traps;
	uint64_t stops;
	uint64_t answer_ns;	/* from traps to answers, all together */
};

struct decouple_reservation;

/*
 * Decouples a thread: the calling one (pid 0, tid 0), the main one of a process (tid 0), or any. Returns the core.
 * With DECOUPLE_RESERVATION=PID in the environment, the cores are those that this process reserved.
 */
int decouple_attach(int pid, int tid, int core);

/*
 * Orders those that wait for a core whose threads take turns (decouple --per-core): first the tids, then the others. A tid that is
 * there several times has a time slice that is as many times as long. With length 0 there is no such table.
 */
int decouple_turns(int core, const int *tids, size_t length);

/* Brings a thread back to Linux. */
int decouple_detach(int pid, int tid);

/* Fills at most length elements and returns how many compute cores there are. */
int decouple_status(struct decouple_core *cores, size_t length);

/* Reserves the cores of a list like "1-3,5", all or none, until decouple_release or the end of the process. */
int decouple_reserve(const char *list, struct decouple_reservation **reservation);

/* As decouple_attach, onto a core of the reservation (DECOUPLE_ANY_CORE: its first free one). */
int decouple_attach_reserved(const struct decouple_reservation *reservation, int pid, int tid, int core);

/* Gives the cores back; threads that run there stay. */
void decouple_release(struct decouple_reservation *reservation);

/*
 * Upcalls: a timer and messages interrupt the calling thread, on a compute core without Linux, and elsewhere by SIGURG.
 * A handler runs on the thread's stack with upcalls masked, and may switch to another stack. The rules of signal handlers
 * hold. Handlers may call decouple_mask, decouple_unmask, decouple_tick_* and decouple_send.
 */
struct decouple_message {
	uint64_t words[7];
};

struct decouple_handlers {
	void (*tick)(void *argument);
	void (*message)(const struct decouple_message *message, void *argument);
	void *argument;
};

struct decouple_sender;

/* EBUSY: the thread uses GS, or the program handles SIGURG. Before this call, timers and inboxes fail with ENOENT. */
int decouple_upcalls_start(const struct decouple_handlers *handlers);
int decouple_upcalls_stop(void);

/* Holds upcalls back until decouple_unmask. Returns 1 if they were masked before, or 0. */
int decouple_mask(void);
void decouple_unmask(void);

/* Each replaces the thread's timer. Missed ticks count as one. EINVAL: a period below 2,000 ns. */
int decouple_tick_after(uint64_t nanoseconds);
int decouple_tick_every(uint64_t nanoseconds);
int decouple_tick_never(void);

/* Opens the thread's inbox, and returns a descriptor with FD_CLOEXEC: the right to send. EEXIST: the thread has an inbox. */
int decouple_inbox(void);

/* Ends the inbox and all copies of its right. The handler gets the accepted messages first. */
int decouple_revoke(void);

/* Checks a right, which the caller may then close. All threads and children can use the sender. EBADF: no right. */
int decouple_bind(int right, struct decouple_sender **sender);
void decouple_unbind(struct decouple_sender *sender);

/* Never waits. EAGAIN: the inbox has 1,024 messages. EPIPE: the right is revoked, or the receiver has ended. */
int decouple_send(struct decouple_sender *sender, const struct decouple_message *message);

struct decouple_call {
	long number;
	long arguments[6];
};

/*
 * Makes `answer` the block for these system calls of the process's decoupled threads; NULL gives them back to Linux. The
 * block returns 1 with the result or a negative errno, or 0 to hand the call to Linux. Its own calls go to Linux.
 * EINVAL: getpid, gettid, sched_yield, futex, ioctl, clone, vfork, rt_sigreturn, or a number above 255. ENOSYS: no module.
 */
int decouple_block(const int *numbers, size_t length, int (*answer)(const struct decouple_call *call, long *result));

/* The message of the calling thread's last failure; valid until its next call. */
const char *decouple_error(void);

#ifdef __cplusplus
}
#endif

#endif
