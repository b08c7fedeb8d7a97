// SPDX-License-Identifier: GPL-2.0
/*
 * Polls that do not wait and find nothing. MPI libraries make them all the time. The core answers
 * such a poll as long as Linux would have let a waiting poll of the same descriptors sleep.
 *
 * A *set* has the descriptors of one poll. Like a waiting poll, the set holds their files and is in
 * their wait queues. It is *offered* to the core after Linux's own poll functions have found
 * nothing, if no wake has come since they began. A wake withdraws the offer. So does a call by which
 * the thread may learn of a change before the wake comes.
 *
 * Invariant: a set exists only while no thread can close one of its descriptors. The thread itself
 * frees its sets before each call that is not known to be harmless, and a peer frees them as
 * soon as it runs (peers.c). So a set never keeps a file open.
 *
 * Linux does not promise a wake for each change. So the monitor polls the files again in each round.
 *
 * The set of an epoll_wait() has only the epoll file, at which nobody here may look (epoll.c).
 */
#include <linux/delay.h>
#include <linux/file.h>
#include <linux/magic.h>
#include <linux/module.h>
#include <linux/net.h>
#include <linux/poll.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <net/sock.h>
#include <asm/syscall.h>
#include <asm/unistd.h>
#include "answers.h"

static bool local_polls = true;
module_param(local_polls, bool, 0644);
MODULE_PARM_DESC(local_polls, "a compute core answers polls that find nothing");

/* A new set costs as much as a poll. After a refusal or an eviction so many polls make none. */
#define SKIPPED_POLLS	16

/* The checking mode waits so long for the wake of a writer that has made a file ready. */
#define LATEST_WAKE_MS	2000

#define FOR_WRITING	(EPOLLOUT | EPOLLWRNORM | EPOLLWRBAND)

/*
 * The calls that parallel programs make between their polls. These neither close a descriptor, nor
 * change the rules by which a file is ready. Any other call goes to decouple_guard_polls(), which
 * ends the sets unless it knows better. So a new call of Linux is safe.
 */
const bool decouple_is_harmless[DECOUPLE_SYSCALLS] = {
	[__NR_poll] = true,
	[__NR_ppoll] = true,
	[__NR_epoll_wait] = true,
	[__NR_epoll_pwait] = true,
	[__NR_epoll_ctl] = true,
	[__NR_futex] = true,
	[__NR_sched_yield] = true,
	[__NR_getpid] = true,
	[__NR_getppid] = true,
	[__NR_gettid] = true,
	[__NR_clock_gettime] = true,
	[__NR_getrusage] = true,
	[__NR_times] = true,
	[__NR_rt_sigprocmask] = true,
	[__NR_read] = true,
	[__NR_readv] = true,
	[__NR_pread64] = true,
	[__NR_recvfrom] = true,
	[__NR_recvmsg] = true,
	[__NR_write] = true,
	[__NR_writev] = true,
	[__NR_pwrite64] = true,
	[__NR_sendto] = true,
	[__NR_sendmsg] = true,
	[__NR_openat] = true,
	[__NR_lseek] = true,
	[__NR_fstat] = true,
	[__NR_newfstatat] = true,
	[__NR_brk] = true,
	[__NR_mmap] = true,
	[__NR_munmap] = true,
	[__NR_madvise] = true,
	[__NR_mprotect] = true,
	[__NR_pkey_mprotect] = true,
	[__NR_process_vm_readv] = true,
	[__NR_process_vm_writev] = true,
};

struct polled {
	struct file *file;	/* NULL for a negative descriptor, which poll() skips */
	__poll_t events;
	unsigned int queue_count;
	struct wait_queue_head *queues[2];
	struct wait_queue_entry entries[2];
};

struct decouple_idle_set {
	struct mk_idle_set *shared;
	bool core_has_entries;
	bool expires;		/* Linux's last epoll_wait() may have overlooked an event */
	atomic_t wakes;
	int idle_since;		/* the value of wakes before the last poll of the files */
	struct decouple_question question;
	unsigned int count;	/* of the entries of polled that are in use */
	struct polled polled[];
};

/* The monitor holds this mutex while it has a reference to a file of a set. */
static DEFINE_MUTEX(polling_again);

static int woken(struct wait_queue_entry *entry, unsigned int mode, int sync, void *key)
{
	struct decouple_idle_set *set = entry->private;

	/* A socket tells of each packet that has left it, and no set waits for that. */
	if (key && !(key_to_poll(key) & ~FOR_WRITING))
		return 0;
	atomic_inc(&set->wakes);
	/* Pairs with the barrier in decouple_offer_poll(). */
	smp_mb__after_atomic();
	WRITE_ONCE(set->shared->is_idle, false);
	return 0;
}

/* ---- The end of sets */

static void free_set(struct decouple_idle_set *set)
{
	struct polled *polled;
	unsigned int i;

	for (polled = set->polled; polled < set->polled + set->count; polled++) {
		for (i = 0; i < min_t(size_t, polled->queue_count, ARRAY_SIZE(polled->queues)); i++)
			remove_wait_queue(polled->queues[i], &polled->entries[i]);
		if (polled->file)
			fput(polled->file);
	}
	kfree(set);
}

static void empty_place(struct decouple_answers *a, unsigned int place)
{
	lockdep_assert_held(&a->lock);
	if (!a->sets[place])
		return;
	WRITE_ONCE(a->shared->sets[place].is_idle, false);
	free_set(a->sets[place]);
	WRITE_ONCE(a->sets[place], NULL);
}

/* a->lock is held. */
void decouple_free_sets(struct decouple_answers *a)
{
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		empty_place(a, i);
}

/* To call before current does anything that may close a descriptor or change a file's rules. */
void decouple_end_polls(struct decouple_answers *a)
{
	bool must_wait;

	/* A program that makes such a call between all its polls would never use a set. */
	a->skipped_polls = max(a->skipped_polls, 1U);
	/* Without peers there is no set, so the monitor gets no further file (distrust_peers()). */
	if (!smp_load_acquire(&a->peers) && !READ_ONCE(a->monitor_has_file))
		return;
	spin_lock_irq(&a->lock);
	decouple_free_sets(a);
	/* The call may also give the thread a ring of io_uring, so the next set needs a new survey. */
	WRITE_ONCE(a->peers, 0);
	must_wait = a->monitor_has_file;
	spin_unlock_irq(&a->lock);
	if (must_wait) {
		mutex_lock(&polling_again);
		mutex_unlock(&polling_again);
	}
}

/* False if the close of @fd releases no file that a set or the monitor holds. */
static bool may_hold(struct decouple_answers *a, int fd)
{
	unsigned int place, i;
	bool is_held;

	spin_lock_irq(&a->lock);
	is_held = a->monitor_has_file;
	for (place = 0; place < MK_IDLE_SETS; place++)
		for (i = 0; a->sets[place] && i < a->sets[place]->count; i++)
			is_held |= a->sets[place]->question.fds[i].fd == fd;
	spin_unlock_irq(&a->lock);
	return is_held;
}

/*
 * To call before a call of current that is not on the list of harmless ones, with its first two
 * arguments. A rank opens windows between its polls, so the calls for that keep the sets.
 */
void decouple_guard_polls(struct decouple_answers *a, unsigned int number, int fd, u32 request)
{
	if (number == __NR_ioctl && request == DECOUPLE_WINDOW)
		return;
	if (number != __NR_close || may_hold(a, fd))
		decouple_end_polls(a);
}

/* The next poll of each set goes to Linux. */
void decouple_withdraw_polls(struct decouple_answers *a)
{
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		WRITE_ONCE(a->shared->sets[i].is_idle, false);
}

bool decouple_has_withdrawn_poll(struct decouple_answers *a)
{
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		if (READ_ONCE(a->sets[i]) && !READ_ONCE(a->shared->sets[i].is_idle))
			return true;
	return false;
}

/* ---- New sets */

static bool is_named(struct file *file, const char *name)
{
	return file_inode(file)->i_sb->s_magic == ANON_INODE_FS_MAGIC &&
	       !strcmp(file->f_path.dentry->d_name.name, name);
}

/*
 * True for a file whose poll function only looks, and gives each caller the same result. Other poll
 * functions consume an event (perf, /proc/mounts, an epoll file with one of these), drive a device
 * (AF_XDP), or depend on the calling thread (signalfd).
 */
static bool is_passive(struct file *file)
{
	struct socket *socket = sock_from_file(file);

	if (socket)
		return socket->sk->sk_family == AF_UNIX || socket->sk->sk_family == AF_INET ||
		       socket->sk->sk_family == AF_INET6 || socket->sk->sk_family == AF_NETLINK;
	return S_ISFIFO(file_inode(file)->i_mode) ||
	       is_named(file, "[eventfd]") || is_named(file, "[timerfd]");
}

struct joiner {
	poll_table table;
	struct decouple_idle_set *set;
	struct polled *polled;
};

static void join_queue(struct file *file, struct wait_queue_head *queue, poll_table *table)
{
	struct joiner *joiner = container_of(table, struct joiner, table);
	struct polled *polled = joiner->polled;
	unsigned int i = polled->queue_count++;

	if (i < ARRAY_SIZE(polled->queues)) {
		init_waitqueue_func_entry(&polled->entries[i], woken);
		polled->entries[i].private = joiner->set;
		polled->queues[i] = queue;
		add_wait_queue(queue, &polled->entries[i]);
	}
}

/* False if only Linux can answer for the descriptor. */
static bool add_descriptor(struct decouple_idle_set *set, const struct pollfd *fd)
{
	struct polled *polled = &set->polled[set->count++];
	struct joiner joiner = { { ._qproc = join_queue }, set, polled };

	if (fd->fd < 0)
		return true;
	polled->events = demangle_poll(fd->events) | EPOLLERR | EPOLLHUP;
	polled->file = fget(fd->fd);
	/* Room to write often comes without a wake, as when a splice has emptied half a pipe. */
	if (!polled->file || !is_passive(polled->file) || polled->events & FOR_WRITING)
		return false;
	joiner.table._key = polled->events;
	if (vfs_poll(polled->file, &joiner.table) & polled->events)
		atomic_inc(&set->wakes);
	return polled->queue_count && polled->queue_count <= ARRAY_SIZE(polled->queues);
}

/* False if the descriptor is no epoll file. The set gets no offer before Linux's next call. */
static bool add_epoll(struct decouple_idle_set *set, int fd)
{
	struct polled *polled = &set->polled[set->count++];
	struct joiner joiner = { .set = set, .polled = polled };
	struct wait_queue_head *queue;

	polled->file = fget(fd);
	queue = polled->file ? decouple_queue_of_epoll(polled->file) : NULL;
	if (queue)
		join_queue(polled->file, queue, &joiner.table);
	atomic_inc(&set->wakes);
	return queue;
}

static unsigned int choose_place(struct decouple_answers *a)
{
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		if (!READ_ONCE(a->sets[i]))
			return i;
	a->skipped_polls = SKIPPED_POLLS;
	return a->next_set++ % MK_IDLE_SETS;
}

/*
 * Returns the place of the new set, or -1. This is still a part of the thread's call. So if a peer
 * closes a descriptor meanwhile, Linux releases the file before the call returns.
 */
static int add_set(struct decouple_answers *a, const struct decouple_question *question)
{
	struct decouple_idle_set *set;
	bool is_good = true;
	unsigned int place;

	if (a->skipped_polls) {
		a->skipped_polls--;
		return -1;
	}
	if (!(decouple_watch_peers(a) & DECOUPLE_PEERS_KEEP_FILES))
		return -1;
	set = kzalloc(struct_size(set, polled, question->count), GFP_KERNEL_ACCOUNT | __GFP_NOWARN);
	if (!set)
		return -1;
	place = choose_place(a);
	set->shared = &a->shared->sets[place];
	set->question = *question;
	if (question->kind == MK_IDLE_EPOLL)
		is_good = add_epoll(set, question->fds[0].fd);
	while (is_good && set->count < question->count)
		is_good = add_descriptor(set, &question->fds[set->count]);
	if (!is_good)
		a->skipped_polls = SKIPPED_POLLS;

	spin_lock_irq(&a->lock);
	is_good = is_good && a->peers & DECOUPLE_PEERS_KEEP_FILES;
	if (is_good) {
		empty_place(a, place);
		WRITE_ONCE(a->sets[place], set);
	}
	spin_unlock_irq(&a->lock);
	if (!is_good)
		free_set(set);
	return is_good ? place : -1;
}

/* ---- Calls and offers */

/* True for a poll that neither waits nor changes the signal mask. */
static bool returns_at_once(int number, const unsigned long *arguments)
{
	struct __kernel_timespec time;

	if (number == __NR_poll)
		return !(int)arguments[2];
	if (number != __NR_ppoll)
		return !(int)arguments[3] && (number == __NR_epoll_wait || !arguments[4]);
	return !arguments[3] && arguments[2] &&
	       !copy_from_user(&time, (void __user *)arguments[2], sizeof(time)) &&
	       !time.tv_sec && !time.tv_nsec;
}

/* True for a poll that may get a set. A thread whose polls all wait needs no answers. */
bool decouple_may_offer_poll(struct pt_regs *regs)
{
	unsigned long arguments[6];

	syscall_get_arguments(current, regs, arguments);
	return READ_ONCE(local_polls) && returns_at_once(syscall_get_nr(current, regs), arguments);
}

/* Reads the poll in @regs. False for a poll that can have no set. */
static bool read_question(struct decouple_question *question, struct pt_regs *regs)
{
	int number = syscall_get_nr(current, regs);
	unsigned long arguments[6];
	unsigned int i, count;

	syscall_get_arguments(current, regs, arguments);
	if (!returns_at_once(number, arguments))
		return false;
	if (number == __NR_epoll_wait || number == __NR_epoll_pwait) {
		question->kind = MK_IDLE_EPOLL;
		question->count = 1;
		question->fds[0] = (struct pollfd) { .fd = arguments[0] };
		return true;
	}
	question->kind = MK_IDLE_POLL;
	count = arguments[1];
	if (!count || count > MK_IDLE_ENTRIES || rlimit(RLIMIT_NOFILE) < MK_IDLE_ENTRIES ||
	    copy_from_user(question->fds, (void __user *)arguments[0], count * sizeof(struct pollfd)))
		return false;
	question->count = count;
	for (i = 0; i < count; i++)
		question->fds[i].revents = 0;
	return true;
}

/* Linux's memcmp() would compare single bytes. */
static bool is_same(const struct decouple_question *one, const struct decouple_question *other)
{
	unsigned int i = 0;

	if (one->kind != other->kind || one->count != other->count)
		return false;
	while (i < one->count && one->words[i] == other->words[i])
		i++;
	return i == one->count;
}

/* The place of the set for @question, or -1. */
static int find_set(struct decouple_answers *a, const struct decouple_question *question)
{
	int i;

	lockdep_assert_held(&a->lock);
	for (i = 0; i < MK_IDLE_SETS; i++)
		if (a->sets[i] && is_same(&a->sets[i]->question, question))
			return i;
	return -1;
}

static bool has_other_readers(struct decouple_idle_set *set)
{
	return set->question.kind == MK_IDLE_EPOLL && decouple_is_shared_epoll(set->polled->file);
}

/* Executes a call of current for which decouple_is_poll() is true. */
long decouple_poll(struct decouple_answers *a, struct pt_regs *regs)
{
	bool may_offer = READ_ONCE(local_polls) && read_question(&a->asked, regs);
	struct decouple_idle_set *set;
	int place = -1;
	long ready;

	if (may_offer) {
		spin_lock_irq(&a->lock);
		place = find_set(a, &a->asked);
		if (place >= 0) {
			set = a->sets[place];
			set->idle_since = atomic_read_acquire(&set->wakes);
			set->expires = has_other_readers(set);
		}
		spin_unlock_irq(&a->lock);
	}
	ready = decouple_execute_call(regs);
	/* The core must not contradict Linux about a descriptor that is in two sets. */
	if (ready)
		decouple_withdraw_polls(a);
	else if (may_offer)
		a->idle_set = place >= 0 ? place : add_set(a, &a->asked);
	return ready;
}

/* The last call of current has found the set a->idle_set idle. */
void decouple_offer_poll(struct decouple_answers *a)
{
	struct decouple_idle_set *set;

	spin_lock_irq(&a->lock);
	set = a->sets[a->idle_set];
	if (set) {
		if (!set->core_has_entries) {
			set->shared->count = set->count;
			memcpy(set->shared->entries, set->question.fds,
			       set->count * sizeof(struct pollfd));
			set->core_has_entries = true;
		}
		set->expires |= has_other_readers(set);
		/* Either this thread sees the wake, or woken() overwrites the offer. */
		smp_store_mb(set->shared->is_idle, set->question.kind);
		if (atomic_read(&set->wakes) != set->idle_since)
			WRITE_ONCE(set->shared->is_idle, false);
	}
	spin_unlock_irq(&a->lock);
	a->idle_set = -1;
}

/* ---- Looks for a missed wake */

/* Takes a reference to a file of an offered poll(). False if the set has no such entry. */
static bool borrow_file(struct decouple_answers *a, unsigned int place, unsigned int index,
			struct polled *copy)
{
	struct decouple_idle_set *set;
	bool has_entry;

	spin_lock_irq(&a->lock);
	set = a->sets[place];
	if (set && set->expires)
		WRITE_ONCE(set->shared->is_idle, false);
	has_entry = set && index < set->count && set->question.kind == MK_IDLE_POLL &&
		    READ_ONCE(set->shared->is_idle);
	copy->file = has_entry ? set->polled[index].file : NULL;
	if (copy->file) {
		get_file(copy->file);
		copy->events = set->polled[index].events;
	}
	WRITE_ONCE(a->monitor_has_file, has_entry);
	spin_unlock_irq(&a->lock);
	return has_entry;
}

/* For the monitor: withdraws offers that expire or have a ready file. Poll functions may sleep. */
void decouple_poll_again(struct decouple_answers *a)
{
	unsigned int place, index;
	poll_table table = { };
	struct polled copy;

	mutex_lock(&polling_again);
	for (place = 0; place < MK_IDLE_SETS; place++) {
		for (index = 0; borrow_file(a, place, index, &copy); index++) {
			if (!copy.file)
				continue;
			table._key = copy.events;
			if (vfs_poll(copy.file, &table) & copy.events)
				decouple_withdraw_polls(a);
			fput(copy.file);
		}
	}
	mutex_unlock(&polling_again);
}

/*
 * For the checking mode: the core has found nothing for the poll in @regs, and Linux then has. That
 * is right if a wake or a peer has come in between. A writer makes a file ready first, and wakes
 * afterwards.
 */
bool decouple_has_missed_wake(struct decouple_answers *a, struct pt_regs *regs)
{
	unsigned long end = jiffies + msecs_to_jiffies(LATEST_WAKE_MS);
	bool is_missing = read_question(&a->asked, regs);
	int place;

	while (is_missing) {
		spin_lock_irq(&a->lock);
		place = find_set(a, &a->asked);
		is_missing = place >= 0 && !a->sets[place]->expires &&
			     atomic_read(&a->sets[place]->wakes) == a->sets[place]->idle_since;
		spin_unlock_irq(&a->lock);
		if (!is_missing || time_after(jiffies, end))
			break;
		usleep_range(50, 100);
	}
	return is_missing;
}
