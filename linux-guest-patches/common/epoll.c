// SPDX-License-Identifier: GPL-2.0
/*
 * The wait queue of an epoll file, for the sets of poll.c. Linux wakes that queue whenever it puts
 * an entry on the file's list of ready ones, and epoll_wait() looks at no other entry.
 *
 * The file's poll function would tell the queue. But it also polls the ready entries, and that
 * consumes an event of perf or of /proc/mounts. So the driver polls one empty epoll file of its own
 * when it starts, and notes where the queue lies.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <asm/unistd.h>
#include "answers.h"

/* Linux's struct eventpoll has 200 to 600 bytes, and the queue is one of its first members. */
#define FARTHEST_QUEUE	512

static const struct file_operations *epoll_operations;
static unsigned long queue_offset;

static void __init note_queue(struct file *file, struct wait_queue_head *queue, poll_table *table)
{
	queue_offset = (void *)queue - file->private_data;
	epoll_operations = queue_offset <= FARTHEST_QUEUE ? file->f_op : NULL;
}

void __init decouple_epoll_init(void)
{
	long fd = decouple_make_call(__NR_epoll_create1, O_CLOEXEC);
	struct file *file = fd < 0 ? NULL : fget(fd);
	poll_table table;

	if (file) {
		init_poll_funcptr(&table, note_queue);
		vfs_poll(file, &table);
		fput(file);
		decouple_make_call(__NR_close, fd);
	}
	if (!epoll_operations)
		pr_info("decouple: each epoll_wait goes to Linux: an epoll file has an unknown form\n");
}

/* NULL if @file is no epoll file. */
struct wait_queue_head *decouple_queue_of_epoll(struct file *file)
{
	return file->f_op == epoll_operations ? file->private_data + queue_offset : NULL;
}

/*
 * False if only one descriptor and one set have the epoll @file, and it is in no other epoll file.
 * Otherwise another process may be going through the ready entries. An epoll_wait() that does not
 * wait can then overlook an entry, and no wake follows.
 */
bool decouple_is_shared_epoll(struct file *file)
{
	/* The caller looks before and after Linux's call, so a moment's error does no harm. */
	bool is_watched = !data_race(list_is_singular(&decouple_queue_of_epoll(file)->head));

	return is_watched || file_count(file) != 2;
}
