/* SPDX-License-Identifier: GPL-2.0 WITH Linux-syscall-note */
/*
 * /dev/decouple: move threads to compute cores and back.
 *
 * Cores have the machine's numbers. Structures have the same layout for every
 * caller. Reserved fields and undefined flags must be 0.
 */
#ifndef _UAPI_LINUX_DECOUPLE_H
#define _UAPI_LINUX_DECOUPLE_H

#include <linux/ioctl.h>
#include <linux/types.h>

#define DECOUPLE_ABI		2

/* decouple_attach.core: take the first free core. */
#define DECOUPLE_CORE_ANY	(-1)

/**
 * struct decouple_attach - decouple a thread
 * @pid: process, 0 for the caller's own
 * @tid: thread; 0 for the main thread of @pid, or for the calling thread
 *	where @pid is 0
 * @core: compute core or DECOUPLE_CORE_ANY; on return the thread's core
 * @flags: any of DECOUPLE_ALL_CALLS, DECOUPLE_REMOTE_CALLS and DECOUPLE_SHARE, and
 *	with the last one a time slice in microseconds << DECOUPLE_SLICE_SHIFT
 */
struct decouple_attach {
	__s32 pid;
	__s32 tid;
	__s32 core;
	__u32 flags;
};

/* All system calls go to Linux, even those that the thread could answer itself. */
#define DECOUPLE_ALL_CALLS	1
/*
 * The thread shares its core with other threads of the same user that are
 * decoupled with this flag. The threads take turns. A thread lets the next one
 * run when it enters Linux, when it yields, or when its time slice is over.
 */
#define DECOUPLE_SHARE		2
/* Only in boot mode: Linux handles the thread's traps on a service core, not on the thread's own. */
#define DECOUPLE_REMOTE_CALLS	4
#define DECOUPLE_SLICE_SHIFT	8

/**
 * struct decouple_detach - bring a thread back
 * @pid: as in struct decouple_attach
 * @tid: as in struct decouple_attach
 * @flags: 0, or under the module DECOUPLE_HAND_OVER
 * @reserved: 0
 */
struct decouple_detach {
	__s32 pid;
	__s32 tid;
	__u32 flags;
	__u32 reserved;
};

/* The thread leaves its core for its job's sake, so the job stays watched. */
#define DECOUPLE_HAND_OVER	0x100

/**
 * struct decouple_reserve - reserve or release compute cores
 * @cores: bit c of word c / 64 stands for core c
 * @flags: 0, or to reserve DECOUPLE_RESERVE_OCCUPIED
 * @reserved: 0
 */
struct decouple_reserve {
	__u64 cores[4];
	__u32 flags;
	__u32 reserved;
};

/**
 * struct decouple_reserve_1024 - the same, for machines with more than 256 cores
 * @cores: as in struct decouple_reserve
 * @flags: as in struct decouple_reserve
 * @reserved: 0
 */
struct decouple_reserve_1024 {
	__u64 cores[16];
	__u32 flags;
	__u32 reserved;
};

/* Also reserve occupied cores, so that no other process can take them later. */
#define DECOUPLE_RESERVE_OCCUPIED	1

/**
 * struct decouple_version - what this kernel offers
 * @abi: DECOUPLE_ABI
 * @cores: number of compute cores at this moment
 */
struct decouple_version {
	__u32 abi;
	__u32 cores;
};

/**
 * struct decouple_window - another process's memory in the caller's
 * @pid: that process
 * @flags: DECOUPLE_WINDOW_*
 * @address: address of the memory in that process; a multiple of the page size
 * @size: bytes, a multiple of the page size, at most DECOUPLE_WINDOW_MAX
 * @window: on return the address of the window: a page that begins with a __u32,
 *	the mark, and then the memory. munmap() of all pages closes the window.
 *
 * The mark is 0 as long as the window shows the memory that the process has at
 * @address. It becomes 1 before the process changes the mapping there.
 */
struct decouple_window {
	__s32 pid;
	__u32 flags;
	__u64 address;
	__u64 size;
	__u64 window;
};

#define DECOUPLE_WINDOW_WRITE	1
/*
 * Only under the module: the window gives its pages up soon after the process has unmapped one, and
 * shows a scratch page from then on. So check the mark after each use, too. Such windows have an
 * allowance of their own, as large as the limit on locked memory. Boot mode ignores the flag.
 */
#define DECOUPLE_WINDOW_BRIEF	0x100
/* The mark of a brief window after `tacet off --force`. Open no further window then. */
#define DECOUPLE_WINDOW_ENDED	2
#define DECOUPLE_WINDOW_MAX	(1ULL << 30)

#define DECOUPLE_TURNS_MAX	64

/**
 * struct decouple_turns - order of the threads that share a core
 * @core: a compute core
 * @count: number of turns in the table; 0 removes the table
 * @tids: the threads, in the order of their turns
 *
 * The waiting threads of the table run in this order, and then the other waiting
 * threads. A thread that is in the table several times gets a time slice that is
 * as many times as long. A thread that comes later queues behind the waiting ones.
 */
struct decouple_turns {
	__s32 core;
	__u32 count;
	__s32 tids[DECOUPLE_TURNS_MAX];
};

/**
 * struct decouple_cell - tie this open file to a cgroup
 * @cgroup: descriptor of a folder of cgroup v2
 * @flags: 0
 *
 * From then on the threads of the cgroup see and get only the cores that this file
 * reserves, and no other thread gets these cores.
 */
struct decouple_cell {
	__s32 cgroup;
	__u32 flags;
};

/**
 * struct decouple_channel - a page for the two ends of a pipe or Unix stream socket
 * @fd: the pipe or socket
 * @epoll: -1 for the page of the bytes that @fd writes. For the page of the bytes
 *	that @fd reads: an epoll file that watches @fd
 * @flags: 0, or under the module DECOUPLE_CHANNEL_LOOSE
 * @reserved: 0
 *
 * The request returns a descriptor, whose one page can be mapped with MAP_SHARED.
 * Programs of the same user get the same page. Each event of @epoll adds 1 to the
 * page's first __u32. The rest belongs to the programs.
 */
struct decouple_channel {
	__s32 fd;
	__s32 epoll;
	__u32 flags;
	__u32 reserved;
};

/*
 * A mapping of the page does not keep the module loaded. The module's removal sets the highest bit
 * of the page's first __u32, and no event is counted afterwards.
 */
#define DECOUPLE_CHANNEL_LOOSE	0x100

/**
 * struct decouple_cpu - a CPU, from the view of one thread
 * @flags: DECOUPLE_CPU_*; 0 if the machine has no CPU of this number
 * @max_khz: the highest frequency of the hardware; 0 if Linux does not know it
 * @first_sibling: the lowest CPU of the same physical core
 * @linux_cpu: the CPU that stands for this one in affinities and cpusets
 * @package: the socket
 * @node: the NUMA node
 * @others: with DECOUPLE_SURVEY_OTHERS, the number of CPUs in the narrowest affinity
 *	by which a thread of another process is bound to this CPU; 0 if none is bound
 */
struct decouple_cpu {
	__u32 flags;
	__u32 max_khz;
	__u32 first_sibling;
	__u32 linux_cpu;
	__u32 package;
	__u32 node;
	__u32 others;
};

#define DECOUPLE_CPU_SERVICE	0x01	/* only Linux uses the CPU */
#define DECOUPLE_CPU_COMPUTE	0x02	/* a compute core that the thread can see */
#define DECOUPLE_CPU_ALLOWED	0x04	/* in the thread's cpuset, or granted by root */
#define DECOUPLE_CPU_BOUND	0x08	/* in the thread's affinity, even if offline */
#define DECOUPLE_CPU_TAKEN	0x10	/* another thread is decoupled there */
#define DECOUPLE_CPU_OWN	0x20	/* that thread belongs to the same process */
#define DECOUPLE_CPU_RESERVED	0x40	/* reserved, and open to the thread */
#define DECOUPLE_CPU_FOREIGN	0x80	/* reserved for others */
#define DECOUPLE_CPU_LAST	0x100	/* the thread ran there last */
#define DECOUPLE_CPU_LENDS	0x200	/* taken by a stopped or frozen thread, which gives way */

/**
 * struct decouple_survey - describe all CPUs, for the choice of a thread's core
 * @tid: a thread; 0 for the calling one
 * @flags: 0, or DECOUPLE_SURVEY_OTHERS, which looks at all threads of the machine
 * @count: the capacity of @cpus; on return the number of CPUs, which may be greater
 * @reserved: 0
 * @cpus: address of an array of struct decouple_cpu, indexed by the CPU's number
 */
struct decouple_survey {
	__s32 tid;
	__u32 flags;
	__u32 count;
	__u32 reserved;
	__u64 cpus;
};

#define DECOUPLE_SURVEY_OTHERS	1

/**
 * struct decouple_member - a thread of a job
 * @pid: its process; 0 outside of the caller's PID namespace
 * @tid: the thread
 * @core: its compute core, or -1
 * @reserved: the microseconds of its traps' ways to Linux and back, modulo 2^32
 * @run_ns: its processor time, on Linux and decoupled
 * @system_ns: the part of that time which Linux's own code has taken
 */
struct decouple_member {
	__s32 pid;
	__s32 tid;
	__s32 core;
	__u32 reserved;
	__u64 run_ns;
	__u64 system_ns;
};

/**
 * struct decouple_job_state - the job that this file follows, or else the caller's
 * @flags: 0, or DECOUPLE_JOB_WAIT, alone or with DECOUPLE_JOB_EACH; or one of the other flags
 * @count: the capacity of @members; on return the number of threads, which may be greater
 * @events: on return, all DECOUPLE_JOB_* events so far
 * @status: on return, the wait status of the first process, once that has ended
 * @linux_ns: on return, processor time on Linux; the first decoupling resets it
 * @decoupled_ns: on return, processor time of threads while they had a core
 * @members: address of an array of struct decouple_member
 */
struct decouple_job_state {
	__u32 flags;
	__u32 count;
	__u32 events;
	__s32 status;
	__u64 linux_ns;
	__u64 decoupled_ns;
	__u64 members;
};

/**
 * struct decouple_costs - the forwarded traps of the job that this file follows
 * @flags: 0, or DECOUPLE_COSTS_SPEAK
 * @waited_ms: 0; on return, the time for which its threads on Linux have waited for a CPU
 *	since its first move
 * @delay_ns: on return, the time of their ways to Linux and back, without Linux's own work
 * @faults: on return, the page faults
 * @calls: on return, the system calls by their numbers
 */
struct decouple_costs {
	__u32 flags;
	__u32 waited_ms;
	__u64 delay_ns;
	__u64 faults;
	__u64 calls[512];
};

/* EALREADY if a job with the same parent has asked with this flag in the last seconds. */
#define DECOUPLE_COSTS_SPEAK	1

/**
 * struct decouple_event - a time in which a decoupled thread did not run its code undisturbed
 * @begin: the time stamp counter at the begin
 * @end: and at the end
 * @tid: the thread, in its own PID namespace
 * @kind: DECOUPLE_EVENT_*
 * @flags: 0, or DECOUPLE_EVENT_DIVERTED
 * @number: of a system call
 */
struct decouple_event {
	__u64 begin;
	__u64 end;
	__s32 tid;
	__u8 kind;
	__u8 flags;
	__u16 number;
};

#define DECOUPLE_EVENT_CALL		0	/* a system call */
#define DECOUPLE_EVENT_FAULT		1	/* a page fault */
#define DECOUPLE_EVENT_TRAP		2	/* another exception */
#define DECOUPLE_EVENT_STOP		3	/* Linux has stopped the thread */
#define DECOUPLE_EVENT_OWN_THREAD	4	/* a thread of the process has taken mappings away */
#define DECOUPLE_EVENT_OTHER_PROCESS	5	/* another process has */
#define DECOUPLE_EVENT_RECLAIM		6	/* reclaim has */
#define DECOUPLE_EVENT_SIBLING		7	/* another task has run on the SMT sibling */
#define DECOUPLE_EVENT_CAME		8	/* the thread runs on a core from the end on */
#define DECOUPLE_EVENT_LEFT		9	/* and no longer */
#define DECOUPLE_EVENT_MISSED		10	/* the log was full; the sum of the missed traps */
/* The thread has gone on with another stack pointer: in a signal's handler, or after one. */
#define DECOUPLE_EVENT_DIVERTED	1

/**
 * struct decouple_events - take the oldest events of the job that this file follows
 * @flags: 0
 * @count: the capacity of @events, up to DECOUPLE_EVENTS_MAX; on return the number of events
 * @events: address of an array of struct decouple_event
 * @now: on return, the time stamp counter
 * @ns_per_billion: on return, the nanoseconds of 10^9 of its ticks
 *
 * The first request begins the log, for threads that get a core afterwards. It has only threads
 * whose counters that request's caller could read. The events of one thread come in their order.
 * A request with @count 0 logs each trap that has not ended, with an end of 0. It comes again when
 * it ends. EDQUOT: the user's logs would take more than a 32nd of the memory.
 */
struct decouple_events {
	__u32 flags;
	__u32 count;
	__u64 events;
	__u64 now;
	__u64 ns_per_billion;
};

#define DECOUPLE_EVENTS_MAX	512
/* A log has room for so many unread events. */
#define DECOUPLE_LOG_EVENTS	65536

/* Leave the job, and wait until it computes on Linux, or has another event than the first. */
#define DECOUPLE_JOB_WAIT	1
/* Wait for a tenth of a second at most. */
#define DECOUPLE_JOB_EACH	2
/* Raise the event DECOUPLE_JOB_MARKED. */
#define DECOUPLE_JOB_MARK	4
/* The file stays open for the remaining threads, so the first process need not wait for its close. */
#define DECOUPLE_JOB_OUTLIVE	8

#define DECOUPLE_JOB_DECOUPLED	1	/* a thread has had a core */
#define DECOUPLE_JOB_RETURNED	2	/* a process has brought its own thread back */
#define DECOUPLE_JOB_RECOUPLED	4	/* another process has, or a new job has taken over */
#define DECOUPLE_JOB_ENDED	8	/* the first process has ended */
#define DECOUPLE_JOB_MARKED	0x10	/* a process has reached the moment of its move */
/* A thread of a team is on Linux, has ended there, or has computed there for a while, because */
#define DECOUPLE_JOB_CROWDED	0x20	/* no core was free for it */
#define DECOUPLE_JOB_BOUND_AWAY	0x40	/* its affinity had no compute core */
#define DECOUPLE_JOB_REFUSED	0x80	/* DECOUPLE_ATTACH would have failed otherwise */
/* A further thread of a process has slept many times, and has never had a core. */
#define DECOUPLE_JOB_SLEEPER	0x100

/**
 * struct decouple_team - how the threads of the calling process get cores, until its exec
 * @flags: DECOUPLE_TEAM_*
 * @limit: the most threads with a core. New threads that wait while this is 0 give way
 *	to later ones
 * @count: the number of @cores
 * @helper: 0, or the offset of a __u32 from each thread's FS base. A thread whose word is
 *	DECOUPLE_HELPER starts threads that stay on Linux
 * @cores: address of an array of __u32: the cores to try first. A thread with the caller's
 *	affinity gets them even if that affinity lacks them
 */
struct decouple_team {
	__u32 flags;
	__u32 limit;
	__u32 count;
	__s32 helper;
	__u64 cores;
};

/* Each new thread gets a core before its first instruction, or as soon as one is free. */
#define DECOUPLE_TEAM_NEW	1
/* A thread gets only the caller's core or one of the list, whatever its affinity. */
#define DECOUPLE_TEAM_STAY	2
/*
 * The flags from this bit on have a number, at most DECOUPLE_TURNS_MAX. If the caller shares its
 * core (DECOUPLE_SHARE), a new thread takes turns on the emptiest core that has fewer threads.
 */
#define DECOUPLE_TEAM_SHARE_SHIFT	8
#define DECOUPLE_HELPER		0x706c6568

/**
 * struct decouple_upcalls - let compute cores interrupt the calling thread
 * @entry: an interrupt that finds the GS base 0 stores the thread's address there, and
 *	continues here. Any other interrupt is dropped
 * @tsc_khz: on return, the rate of the time stamp counter
 * @flags: 0
 *
 * The request returns a descriptor. When the thread loses its core, it also loses its
 * alarm, and gets SIGURG.
 */
struct decouple_upcalls {
	__u64 entry;
	__u32 tsc_khz;
	__u32 flags;
};

/**
 * struct decouple_block_calls - hand system calls of decoupled threads to their process
 * @entry: the thread continues here instead, with the registers as SYSCALL leaves them
 * @exit: the address after the one SYSCALL instruction that still goes to Linux
 * @numbers: bit n of word n / 64 stands for system call n
 *
 * A process has one block, which its threads get when they come to a core. A thread keeps its
 * blocks until it leaves the core. The block lasts until exec or the module's removal.
 * A call whose number has a bit in the upper half of RAX, which Linux ignores, goes to Linux, too.
 */
struct decouple_block_calls {
	__u64 entry;
	__u64 exit;
	__u64 numbers[4];
};

#define DECOUPLE_ATTACH		_IOWR('D', 1, struct decouple_attach)
#define DECOUPLE_DETACH		_IOW('D', 2, struct decouple_detach)
#define DECOUPLE_RESERVE	_IOW('D', 3, struct decouple_reserve)
#define DECOUPLE_RELEASE	_IOW('D', 4, struct decouple_reserve)
#define DECOUPLE_RESERVE_1024	_IOW('D', 3, struct decouple_reserve_1024)
#define DECOUPLE_RELEASE_1024	_IOW('D', 4, struct decouple_reserve_1024)
#define DECOUPLE_VERSION	_IOR('D', 5, struct decouple_version)
#define DECOUPLE_WINDOW		_IOWR('D', 6, struct decouple_window)
#define DECOUPLE_TURNS		_IOW('D', 7, struct decouple_turns)
#define DECOUPLE_CELL		_IOW('D', 8, struct decouple_cell)
#define DECOUPLE_CHANNEL	_IOW('D', 9, struct decouple_channel)
/* Returns when Linux has all cores again that the driver has borrowed and that are free. */
#define DECOUPLE_GIVE_BACK	_IO('D', 10)
/* The calling thread and all that it starts are a job, as long as this file is open. */
#define DECOUPLE_FOLLOW		_IO('D', 12)
/* The argument is a running thread. It joins the job of this file, or begins that job. */
#define DECOUPLE_ADOPT		_IO('D', 33)
#define DECOUPLE_JOB		_IOWR('D', 13, struct decouple_job_state)
#define DECOUPLE_SURVEY		_IOWR('D', 11, struct decouple_survey)
#define DECOUPLE_TEAM		_IOW('D', 15, struct decouple_team)
#define DECOUPLE_COSTS		_IOWR('D', 32, struct decouple_costs)
#define DECOUPLE_EVENTS		_IOWR('D', 34, struct decouple_events)
/* Only the module has the following requests. */
/* Makes later moves and windows of the calling process, which belongs to a job, cheaper. */
#define DECOUPLE_PREPARE	_IO('D', 14)
#define DECOUPLE_UPCALLS	_IOWR('D', 16, struct decouple_upcalls)
#define DECOUPLE_KEEP_BLOCK	_IOW('D', 23, struct decouple_block_calls)
/*
 * Raises DECOUPLE_JOB_RECOUPLED, so that watchers close the device: with the argument 0 for the jobs
 * whose first process has ended, and with 1 for all. Sleeping threads without a core stop holding
 * the module; 1 also interrupts their calls, and ends brief windows.
 * Needs CAP_SYS_MODULE.
 */
#define DECOUPLE_DISMISS	_IO('D', 24)

/* Of a doorbell; the argument is its key. ENOTCONN: the receiver has no core. EPIPE: revoked. */
#define DECOUPLE_RING		_IO('D', 17)
/* The same without the interrupt. */
#define DECOUPLE_PROBE		_IO('D', 25)
/*
 * Of the descriptor of DECOUPLE_UPCALLS, by its thread. The alarm takes a value of the time
 * stamp counter or 0, and a period or 0 as the system call's fourth argument.
 */
#define DECOUPLE_ALARM		_IO('D', 18)
/* Revokes the last doorbell, returns the descriptor of a new one, and stores its key. */
#define DECOUPLE_DOORBELL	_IOR('D', 19, __u32)
#define DECOUPLE_REVOKE		_IO('D', 20)
#define DECOUPLE_END_UPCALLS	_IO('D', 21)

#endif /* _UAPI_LINUX_DECOUPLE_H */
