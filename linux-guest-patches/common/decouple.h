/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Internals of the decoupling driver. This header and the files that it names at its end are
 * the same for the port and for the module that a distribution's kernel loads.
 * Each of the two has its own seat.h, which defines a seat and how its thread runs.
 * mode.h states all that these files ask of a mode.
 *
 * Locking and ownership:
 * - decouple_lock guards the occupants and reservations of the cores (task, entered,
 *   away, leave, reserved, service) and the pointer from a thread to its seat.
 * - A decoupled thread has a seat: a Thread of the microkernel and its frame.
 *   While the thread is away (on its compute core), the frame belongs to the
 *   thread's own Linux context, which fills it and waits for the trap. While the
 *   thread is in Linux, the frame belongs to the holder of decouple_lock.
 * - Most cores have one seat. Threads that share a core have one seat each, and the
 *   microkernel gives them turns (turns.c).
 * - A claim gives a thread its seat. The thread moves to the core by itself, at its
 *   next return to user mode (entered). To take the core back from a thread that is
 *   in Linux, its context is taken from the core without waking the thread, which may
 *   sleep for long. A thread that is away is asked to leave, and does so by itself.
 * - decouple_seat_of() finds the seat of a thread as long as the thread has it. A
 *   function that sleeps while the thread is not away must look the seat up again
 *   afterwards, by its claim.
 */
#ifndef __DECOUPLE_H
#define __DECOUPLE_H

#include <linux/cpumask.h>
#include <linux/pid.h>
#include <linux/rcuwait.h>
#include <linux/sched.h>
#include <linux/spinlock.h>
#include <linux/string_helpers.h>
#include <linux/types.h>
#include <linux/uidgid.h>
#include <linux/wait.h>
#include <uapi/linux/decouple.h>

struct cgroup;
struct decouple_answers;
struct decouple_chunk;
struct decouple_job;
struct decouple_log;
struct file;
struct kobject;
struct vm_area_struct;

/* System calls with lower numbers are counted by number. */
#define DECOUPLE_SYSCALLS	512

/* Milliseconds between two rounds of the monitor, a worker that looks at jobs and answers. */
#define DECOUPLE_ROUND_MS	100

struct decouple_count {
	u64 count;
	u64 ticks;
};

/* Counters of the present occupant or, on an idle core, of the last one. Ticks are TSC ticks. */
struct decouple_stats {
	u64 since_ns;
	u64 syscalls;
	u64 faults;
	u64 traps;
	u64 stops;
	u64 answer_ticks;
	struct decouple_count by_number[DECOUPLE_SYSCALLS];
};

/* A seat's way into the log of its thread's job (log.c). */
struct decouple_tap {
	raw_spinlock_t lock;		/* for all other fields */
	pid_t tid;			/* of the thread; 0 while the tap is shut */
	struct decouple_log *log;	/* or NULL; its writers also hold decouple_lock */
	struct decouple_chunk *chunk;	/* that gets the next event, or NULL */
	struct mm_struct *mm;		/* of the thread; only for comparisons */
	struct decouple_event trap;	/* that Linux handles; its begin is 0 without one */
	unsigned long sp;		/* the thread's stack pointer at that trap */
	u64 missed_ticks, missed_until;	/* of the events that have found no place; or 0 */
};

/* One open file of /dev/decouple. */
struct decouple_file {
	struct pid *owner;	/* process that reserved cores through this file */
	struct cgroup *cgroup;	/* not NULL: the file is a cell; set once */
	struct list_head cells;
	bool by_root;		/* its cores are granted beyond the cpusets of their users */
	struct decouple_job *job;	/* that the file follows (job.c), or NULL */
	struct rcu_head rcu;	/* boot mode's scheduler reads a reservation without a lock */
};

struct decouple_core {
	unsigned int number;	/* of the core, and of its CPU */
	bool present;		/* can be a compute core; core 0 cannot */
	bool service;		/* Linux's CPU uses the core */
	bool rests;		/* its thread has slept for long, and lends the core (module/thread/rest.c) */
	struct kobject *kobj;
	struct decouple_file *reserved;
	struct decouple_seat *seats;	/* a thread that is alone has the first */
	unsigned int taken;	/* number of seats that a thread has */
	struct decouple_seat *turns[DECOUPLE_TURNS_MAX];	/* NULL: that thread left */
	unsigned int turn_count;	/* used entries of turns */
	struct decouple_stats stats;
	kuid_t owner;		/* may read the counters of the last thread */
	unsigned int lost;	/* lost pages that the core's threads accessed */
};

/* The table of cores, indexed by the core's number. */
extern struct decouple_core *decouple_cores;
/* A holder may wait for a core. So interrupts stay on, and no handler of one takes the lock. */
extern spinlock_t decouple_lock;
/* The cores that a thread has. Frequent paths look at these only, since a node may have 1,024. */
extern struct cpumask decouple_occupied;
/* The cores that a file has reserved. */
extern struct cpumask decouple_reserved;

/* The first occupied core from @number on, or NULL. */
static inline struct decouple_core *decouple_occupied_from(unsigned int number)
{
	for (; number < nr_cpu_ids; number = round_up(number + 1, BITS_PER_LONG)) {
		unsigned long word = READ_ONCE(decouple_occupied.bits[BIT_WORD(number)]);

		word >>= number % BITS_PER_LONG;
		if (word)
			return &decouple_cores[number + __ffs(word)];
	}
	return NULL;
}

#define for_each_decouple_core(core)					\
	for (core = decouple_cores;					\
	     core && core < decouple_cores + nr_cpu_ids; core++)	\
		if (!core->present) {} else
#define for_each_decouple_seat_of(seat, core)				\
	for (seat = smp_load_acquire(&(core)->seats); seat;		\
	     seat = smp_load_acquire(&seat->next))
/* All seats of all occupied cores. A seat among them may be free. */
#define for_each_decouple_seat(seat, core)				\
	for (core = decouple_occupied_from(0); core;			\
	     core = decouple_occupied_from(core->number + 1))		\
		for_each_decouple_seat_of(seat, core)
extern wait_queue_head_t decouple_changed;

/* A name is any bytes. Logs and sysfs get \xHH for a backslash, and for all but printable ASCII. */
static inline const char *decouple_escape(const char *name, char text[static 4 * TASK_COMM_LEN])
{
	string_escape_mem(name, strnlen(name, TASK_COMM_LEN - 1), text, 4 * TASK_COMM_LEN - 1,
			  ESCAPE_HEX | ESCAPE_NAP | ESCAPE_APPEND, "\\");
	return text;
}

#define decouple_escaped(name)	decouple_escape(name, (char [4 * TASK_COMM_LEN]) { })
#define decouple_name_of(task)	decouple_escaped((task)->comm)

#include "seat.h"
#include "mode.h"

/* True if the CPUs are the same, or share their execution units (SMT). */
static inline bool decouple_are_siblings(unsigned int one, unsigned int other)
{
	return decouple_places[one].first_sibling == decouple_places[other].first_sibling;
}

/* access.c */
bool decouple_is_root(void);
bool decouple_admits_current(void);
kuid_t decouple_owner_of(struct decouple_seat *seat);

/* borrow.c */
bool decouple_lends(struct decouple_core *core, struct task_struct *task);
void decouple_reclaim(struct decouple_core *core);

/* cell.c */
struct decouple_file *decouple_cell_of(struct task_struct *task);
bool decouple_is_visible(struct decouple_core *core);
long decouple_make_cell(struct decouple_file *file, struct decouple_cell __user *user);
void decouple_end_cell(struct decouple_file *file);

/* channel.c */
long decouple_open_channel(struct decouple_channel __user *user);
void decouple_end_channels(void);

/* core.c */
s64 decouple_claim(struct task_struct *task, struct decouple_attach *request,
		   struct decouple_file *file, const struct cpumask *allowed);
bool decouple_reserved_for_others(struct decouple_core *core, struct task_struct *task,
				  struct decouple_file *file);
void decouple_reserve_core(struct decouple_core *core, struct decouple_file *file);
void decouple_release(struct decouple_seat *seat);
bool decouple_send_back(struct decouple_seat *seat);
int decouple_wait_entered(struct task_struct *task, s64 claim);
int decouple_end_claim(struct task_struct *task, s64 claim);
int decouple_bring_back(struct task_struct *task);
bool decouple_has_busy_sibling(unsigned int cpu);
struct task_struct *decouple_occupant(struct decouple_core *core);
struct decouple_core *decouple_named_core(unsigned int number);
bool decouple_descends_within(struct task_struct *task, struct pid *ancestor, int generations);
#define decouple_descends_from(task, ancestor)	decouple_descends_within(task, ancestor, INT_MAX)
int decouple_give_core(unsigned int cpu);
void decouple_take_core(unsigned int cpu);
int decouple_make_cores(void);

/* team-move.c */
void decouple_displace(struct task_struct *task, struct decouple_seat *seat, bool lends);
bool decouple_borrow(struct task_struct *task, int wanted, struct decouple_file *file,
		     const struct cpumask *allowed);

/* ioctl.c */
int decouple_make_device(void);
void decouple_remove_device(void);

/* job.c; job.h has the rest */
void decouple_review_priorities(struct task_struct *changed);

/* mapping.c */
struct decouple_extent {
	unsigned long address, offset, size, prot, flags;
};

typedef int decouple_filler(struct file *file, struct vm_area_struct *vma);
int decouple_fill_mapping(struct file *file, struct vm_area_struct *vma);
unsigned long decouple_keep_address(struct file *file, unsigned long address, unsigned long size,
				    unsigned long offset, unsigned long flags);
unsigned long decouple_map(struct file *file, const struct decouple_extent *place,
			   decouple_filler *fill);

/* free-address.c */
unsigned long decouple_free_aside(unsigned long size);
unsigned long decouple_map_aside(struct file *file, struct decouple_extent place,
				 decouple_filler *fill);

/* priority.c */
bool decouple_has_priority_peer(struct task_struct *task);

/* survey.c */
struct task_struct *decouple_get_thread(pid_t tid);
long decouple_survey(struct decouple_file *file, struct decouple_survey __user *user);

/* sysfs.c */
extern struct kobject *decouple_sysfs_root;
bool decouple_may_read_counters(struct decouple_core *core);
struct decouple_core *decouple_core_of(struct kobject *kobj);
int decouple_sysfs_init(void);
void decouple_sysfs_exit(void);

/* tally.c */
#define DECOUPLE_TALLIES	8

/* The time of all tasks that have one name and one user. */
struct decouple_tally {
	char name[TASK_COMM_LEN];
	kuid_t uid;
	u64 ticks;
};

void decouple_add_tally(struct decouple_tally *tallies, struct task_struct *task, u64 ticks);
ssize_t decouple_show_tallies(struct decouple_tally *tallies, char *buf, ssize_t len);

/* window.c */
#define DECOUPLE_WINDOW_NAME	"[decouple-window]"
long decouple_window(struct decouple_window __user *user);
bool decouple_is_brief_window(struct vm_area_struct *vma);
void decouple_each_brief_window(void (*visit)(struct mm_struct *user, unsigned long address,
					      unsigned long size));

#endif /* __DECOUPLE_H */
