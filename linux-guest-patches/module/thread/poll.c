// SPDX-License-Identifier: GPL-2.0
/*
 * Polls that do not wait and find nothing. MPI libraries make them all the time. The core answers
 * such a poll while its set of descriptors is idle.
 *
 * The context stays in the wait queues of the set's files, as a thread in a waiting poll does, and
 * each wake withdraws the answer. A set holds its files, so it is freed before any of its
 * descriptors can be closed (peers.c).
 */
#include <linux/file.h>
#include <linux/magic.h>
#include <linux/net.h>
#include <linux/poll.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <net/sock.h>
#include "answers.h"

/* A new set costs as much as a poll. After a refusal or an eviction so many polls make none. */
#define SKIPPED_POLLS	16

#define FOR_WRITING	(EPOLLOUT | EPOLLWRNORM | EPOLLWRBAND)

struct polled {
	struct decouple_idle_set *set;
	struct file *file;
	int fd;
	__poll_t events;
	bool has_news;
	unsigned int queue_count;
	struct wait_queue_head *queues[2];
	struct wait_queue_entry entries[2];
};

struct decouple_idle_set {
	struct mk_idle_set *shared;
	u32 kind;
	bool has_news;		/* one of the files has */
	unsigned int count;
	struct pollfd wishes[MK_IDLE_ENTRIES];
	struct polled polled[];
};

static int woken(struct wait_queue_entry *entry, unsigned int mode, int sync, void *key)
{
	struct polled *polled = entry->private;

	/* A socket tells of each packet that has left it. */
	if (key && !(key_to_poll(key) & ~FOR_WRITING) && !(polled->events & FOR_WRITING))
		return 0;
	WRITE_ONCE(polled->has_news, true);
	/* See publish(). */
	smp_store_mb(polled->set->has_news, true);
	WRITE_ONCE(polled->set->shared->kind, MK_IDLE_UNKNOWN);
	return 0;
}

/* ---- Sets */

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

static bool has_descriptor(struct decouple_idle_set *set, int fd)
{
	unsigned int i;

	for (i = 0; i < set->count; i++)
		if (set->polled[i].fd == fd)
			return true;
	return false;
}

/* Withdraws the sets that have @fd, which may be DECOUPLE_ANY_FD. a->lock is held. */
void decouple_drop_polls(struct decouple_answers *a, int fd)
{
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++) {
		if (!a->sets[i] || (fd >= 0 && !has_descriptor(a->sets[i], fd)))
			continue;
		WRITE_ONCE(a->shared->sets[i].kind, MK_IDLE_UNKNOWN);
		if (!a->uses_sets) {
			free_set(a->sets[i]);
			a->sets[i] = NULL;
		}
	}
}

/* Keeps peers from freeing the sets until end_use(). A file's poll function may sleep. */
static void begin_use(struct decouple_answers *a)
{
	/* A survey during the use would hide that a peer has run. */
	decouple_watch_peers(a);
	spin_lock_irq(&a->lock);
	a->uses_sets = true;
	spin_unlock_irq(&a->lock);
}

static void publish(struct decouple_idle_set *set)
{
	if (READ_ONCE(set->has_news))
		return;
	/* Either this thread sees the news, or woken() overwrites the kind. */
	smp_store_mb(set->shared->kind, set->kind);
	if (READ_ONCE(set->has_news))
		WRITE_ONCE(set->shared->kind, MK_IDLE_UNKNOWN);
}

/* @idle has a bit for each set that current has found idle. */
static void end_use(struct decouple_answers *a, unsigned long idle)
{
	unsigned int i;

	spin_lock_irq(&a->lock);
	a->uses_sets = false;
	if (a->peers & DECOUPLE_PEERS_KEEP_FILES)
		for_each_set_bit(i, &idle, MK_IDLE_SETS)
			publish(a->sets[i]);
	else
		decouple_drop_polls(a, DECOUPLE_ANY_FD);
	spin_unlock_irq(&a->lock);
}

/* ---- New sets */

static bool is_named(struct file *file, const char *name)
{
	return file_inode(file)->i_sb->s_magic == ANON_INODE_FS_MAGIC &&
	       !strcmp(file->f_path.dentry->d_name.name, name);
}

/*
 * True for a file whose poll function only looks, and which wakes its queue at each change. The
 * poll functions of other files consume an event (perf, /proc/mounts), or drive a device (AF_XDP).
 */
static bool is_passive(struct file *file)
{
	struct socket *socket = sock_from_file(file);

	if (socket)
		return socket->sk->sk_family == AF_UNIX || socket->sk->sk_family == AF_INET ||
		       socket->sk->sk_family == AF_INET6 || socket->sk->sk_family == AF_NETLINK;
	return S_ISFIFO(file_inode(file)->i_mode) || is_named(file, "[eventfd]") ||
	       is_named(file, "[timerfd]") || is_named(file, "[signalfd]");
}

struct joiner {
	poll_table table;
	struct polled *polled;
};

static void join_queue(struct file *file, struct wait_queue_head *queue, poll_table *table)
{
	struct polled *polled = container_of(table, struct joiner, table)->polled;
	unsigned int i = polled->queue_count++;

	if (i < ARRAY_SIZE(polled->queues)) {
		init_waitqueue_func_entry(&polled->entries[i], woken);
		polled->entries[i].private = polled;
		polled->queues[i] = queue;
		add_wait_queue(queue, &polled->entries[i]);
	}
}

/* Calls the file's poll function. With @join the context enters the file's queues. */
static __poll_t ready_events(struct polled *polled, poll_queue_proc join)
{
	struct joiner joiner = { { ._qproc = join, ._key = polled->events }, polled };
	__poll_t events = vfs_poll(polled->file, &joiner.table) & polled->events;

	if (events) {
		WRITE_ONCE(polled->has_news, true);
		WRITE_ONCE(polled->set->has_news, true);
	}
	return events;
}

/* False if only Linux can answer for the descriptor. */
static bool add_descriptor(struct decouple_idle_set *set, const struct pollfd *wish)
{
	struct polled *polled = &set->polled[set->count++];

	polled->set = set;
	polled->fd = wish->fd;
	if (wish->fd < 0)
		return true;
	polled->file = fget(wish->fd);
	if (!polled->file || !(set->kind == MK_IDLE_EPOLL ? is_named(polled->file, "[eventpoll]") :
							    is_passive(polled->file)))
		return false;
	polled->events = set->kind == MK_IDLE_EPOLL ? EPOLLIN :
			 demangle_poll(wish->events) | EPOLLERR | EPOLLHUP;
	ready_events(polled, join_queue);
	return polled->queue_count && polled->queue_count <= ARRAY_SIZE(polled->queues);
}

static unsigned int free_place(struct decouple_answers *a)
{
	struct decouple_idle_set *evicted;
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		if (!a->sets[i])
			return i;
	i = a->next_set++ % MK_IDLE_SETS;
	spin_lock_irq(&a->lock);
	evicted = a->sets[i];
	a->sets[i] = NULL;
	spin_unlock_irq(&a->lock);
	WRITE_ONCE(evicted->shared->kind, MK_IDLE_UNKNOWN);
	free_set(evicted);
	a->skipped_polls = SKIPPED_POLLS;
	return i;
}

/* Returns the bit of the new set, or 0. */
static unsigned long add_set(struct decouple_answers *a, u32 kind, const struct pollfd *wishes,
			     unsigned int count)
{
	struct decouple_idle_set *set;
	unsigned int place;

	if (a->skipped_polls) {
		a->skipped_polls--;
		return 0;
	}
	if (!(READ_ONCE(a->peers) & DECOUPLE_PEERS_KEEP_FILES))
		return 0;
	set = kzalloc(struct_size(set, polled, count), GFP_KERNEL_ACCOUNT | __GFP_NOWARN);
	if (!set)
		return 0;
	place = free_place(a);
	set->shared = &a->shared->sets[place];
	set->kind = kind;
	while (set->count < count) {
		if (!add_descriptor(set, &wishes[set->count])) {
			free_set(set);
			a->skipped_polls = SKIPPED_POLLS;
			return 0;
		}
	}
	memcpy(set->wishes, wishes, count * sizeof(*wishes));
	set->shared->count = count;
	memcpy(set->shared->entries, wishes, count * sizeof(*wishes));
	/* A peer reads the set only after end_use(), or under the lock to withdraw it. */
	smp_store_release(&a->sets[place], set);
	return BIT(place);
}

/* ---- Offers */

/* False for a poll that can have no set. */
static bool copy_wishes(struct pollfd *wishes, const void __user *array, unsigned int count)
{
	unsigned int i;

	/* Another process may lower the limit, and the monitor then withdraws the sets. */
	if (count > MK_IDLE_ENTRIES || rlimit(RLIMIT_NOFILE) < MK_IDLE_ENTRIES ||
	    copy_from_user(wishes, array, count * sizeof(*wishes)))
		return false;
	for (i = 0; i < count; i++)
		wishes[i].revents = 0;
	return true;
}

/* The place of a set, or -1. */
static int find_set(struct decouple_answers *a, u32 kind, const struct pollfd *wishes,
		    unsigned int count)
{
	int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		if (a->sets[i] && a->sets[i]->kind == kind && a->sets[i]->count == count &&
		    !memcmp(a->sets[i]->wishes, wishes, count * sizeof(*wishes)))
			return i;
	return -1;
}

/* Asks only the files that have had news. */
static bool is_idle_again(struct decouple_idle_set *set)
{
	struct polled *polled;

	/* A wake after this store comes again; the files show the cause of an earlier one. */
	smp_store_mb(set->has_news, false);
	for (polled = set->polled; polled < set->polled + set->count; polled++)
		if (READ_ONCE(polled->has_news) && xchg(&polled->has_news, false) &&
		    ready_events(polled, NULL))
			return false;
	return true;
}

/**
 * decouple_poll_news() - execute a poll of current that does not wait, if its set is known
 * @a: the answers of current
 * @array: the poll's descriptors
 * @count: their number
 *
 * A file without news is not ready. So the time of this poll hardly grows with its set.
 *
 * Return: the number of ready descriptors, or -1 if Linux must execute the call.
 */
int decouple_poll_news(struct decouple_answers *a, struct pollfd __user *array, unsigned int count)
{
	struct pollfd wishes[MK_IDLE_ENTRIES];
	struct polled *polled;
	int place, ready = 0;
	unsigned int i;

	if (!READ_ONCE(a->peers) || signal_pending(current) || !copy_wishes(wishes, array, count))
		return -1;
	begin_use(a);
	place = find_set(a, MK_IDLE_POLL, wishes, count);
	for (i = 0; place >= 0 && i < count; i++) {
		polled = &a->sets[place]->polled[i];
		if (READ_ONCE(polled->has_news))
			wishes[i].revents = mangle_poll(ready_events(polled, NULL));
		ready += !!wishes[i].revents;
	}
	end_use(a, 0);
	if (place < 0 || !user_write_access_begin(array, count * sizeof(*array)))
		return -1;
	for (i = 0; i < count; i++)
		unsafe_put_user(wishes[i].revents, &array[i].revents, failed);
	user_write_access_end();
	return ready;
failed:
	user_write_access_end();
	return -1;
}

/* A poll of current has found nothing. */
void decouple_offer_poll(struct decouple_answers *a, void __user *array, unsigned int count)
{
	struct pollfd wishes[MK_IDLE_ENTRIES];
	int place;

	if (!copy_wishes(wishes, array, count))
		return;
	begin_use(a);
	place = find_set(a, MK_IDLE_POLL, wishes, count);
	if (place < 0)
		end_use(a, add_set(a, MK_IDLE_POLL, wishes, count));
	else
		end_use(a, is_idle_again(a->sets[place]) ? BIT(place) : 0);
}

/* A bit for each set whose next poll will come to Linux. */
unsigned long decouple_withdrawn_polls(struct decouple_answers *a)
{
	unsigned long withdrawn = 0;
	unsigned int i;

	for (i = 0; i < MK_IDLE_SETS; i++)
		if (READ_ONCE(a->sets[i]) && READ_ONCE(a->shared->sets[i].kind) == MK_IDLE_UNKNOWN)
			withdrawn |= BIT(i);
	return withdrawn;
}

/* current has read from a file. That may have been the only ready file of a set. */
void decouple_renew_polls(struct decouple_answers *a)
{
	unsigned long withdrawn = decouple_withdrawn_polls(a);
	unsigned int i;

	if (!withdrawn)
		return;
	begin_use(a);
	for_each_set_bit(i, &withdrawn, MK_IDLE_SETS)
		if (!a->sets[i] || a->sets[i]->kind != MK_IDLE_POLL || !is_idle_again(a->sets[i]))
			withdrawn &= ~BIT(i);
	end_use(a, withdrawn);
}

/*
 * To ask an epoll file would poll the files in it, of any kind. So the program's own call stands
 * for that question, and the news are forgotten before the call.
 */
void decouple_before_epoll(struct decouple_answers *a, int fd)
{
	int place;

	spin_lock_irq(&a->lock);
	place = find_set(a, MK_IDLE_EPOLL, &(struct pollfd){ .fd = fd }, 1);
	if (place >= 0)
		/* As in is_idle_again(). */
		smp_store_mb(a->sets[place]->has_news, false);
	spin_unlock_irq(&a->lock);
}

/* An epoll_wait() of current has found nothing. */
void decouple_offer_epoll(struct decouple_answers *a, int fd)
{
	const struct pollfd wish = { .fd = fd };
	int place;

	begin_use(a);
	place = find_set(a, MK_IDLE_EPOLL, &wish, 1);
	end_use(a, place < 0 ? add_set(a, MK_IDLE_EPOLL, &wish, 1) : BIT(place));
}
