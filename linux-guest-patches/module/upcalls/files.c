// SPDX-License-Identifier: GPL-2.0
/*
 * The files of upcalls do not keep the module loaded. The module's end closes their objects, and
 * leaves the files to Linux. Each request then fails with ENOTTY, and libdecouple uses signals.
 */
#include <linux/anon_inodes.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/slab.h>
#include <linux/srcu.h>
#include "upcalls.h"

struct open_file {
	struct list_head list;
	struct file *file;
	const struct decouple_file_kind *kind;
	void *object;
};

/* These operations belong to Linux itself, and have neither requests nor anything to release. */
#define ORPHANED	(&generic_ro_fops)

static LIST_HEAD(open_files);
/* Guards the list, and the operations of the files in it. */
static DEFINE_SPINLOCK(files_lock);
DEFINE_STATIC_SRCU(requests);

static long control(struct file *file, unsigned int request, unsigned long argument)
{
	struct open_file *open = file->private_data;
	int index = srcu_read_lock(&requests);
	long result = open->kind->control(open->object, request, argument);

	srcu_read_unlock(&requests, index);
	return result;
}

static void close_object(struct open_file *open)
{
	open->kind->close(open->object);
	kfree(open);
}

static int release(struct inode *inode, struct file *file)
{
	struct open_file *open = file->private_data;
	bool is_own;

	spin_lock(&files_lock);
	/* Linux reads the operations once more after this call, when the module may be gone. */
	is_own = xchg(&file->f_op, ORPHANED) != ORPHANED;
	if (is_own)
		list_del(&open->list);
	spin_unlock(&files_lock);
	if (is_own)
		close_object(open);
	return 0;
}

static const struct file_operations operations = {
	.unlocked_ioctl	= control,
	.release	= release,
};

static struct file *new_file(const struct decouple_file_kind *kind, void *object)
{
	struct open_file *open = kmalloc(sizeof(*open), GFP_KERNEL_ACCOUNT);
	struct file *file = open ? anon_inode_getfile(kind->name, &operations, open, 0) : ERR_PTR(-ENOMEM);

	if (IS_ERR(file)) {
		kfree(open);
		return file;
	}
	*open = (struct open_file) { .file = file, .kind = kind, .object = object };
	spin_lock(&files_lock);
	list_add(&open->list, &open_files);
	spin_unlock(&files_lock);
	return file;
}

/* Returns a new descriptor for @object. After an error @object is closed. */
int decouple_open_file(const struct decouple_file_kind *kind, void *object)
{
	int number = get_unused_fd_flags(O_CLOEXEC);
	struct file *file = number < 0 ? ERR_PTR(number) : new_file(kind, object);

	if (!IS_ERR(file)) {
		fd_install(number, file);
		return number;
	}
	if (number >= 0)
		put_unused_fd(number);
	kind->close(object);
	return PTR_ERR(file);
}

/* The module ends. decouple_remove_hooks() must follow: its grace period waits for the last calls. */
void decouple_orphan_files(void)
{
	struct open_file *open, *next;
	LIST_HEAD(orphans);

	spin_lock(&files_lock);
	/* A request that is under way can open one more file. */
	while (!list_empty(&open_files)) {
		list_for_each_entry(open, &open_files, list)
			WRITE_ONCE(open->file->f_op, ORPHANED);
		list_splice_init(&open_files, &orphans);
		spin_unlock(&files_lock);
		/* A task that has read the old operations does not sleep before srcu_read_lock(). */
		synchronize_rcu_tasks();
		synchronize_srcu(&requests);
		spin_lock(&files_lock);
	}
	spin_unlock(&files_lock);
	list_for_each_entry_safe(open, next, &orphans, list)
		close_object(open);
}
