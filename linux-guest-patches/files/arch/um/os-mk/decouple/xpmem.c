// SPDX-License-Identifier: GPL-2.0
/*
 * /dev/xpmem: a process maps memory of another process, so that MPI libraries copy and
 * compute there without Linux. uapi/linux/xpmem.h describes the requests.
 */
#include <linux/capability.h>
#include <linux/cred.h>
#include <linux/err.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/init.h>
#include <linux/miscdevice.h>
#include <linux/mm.h>
#include <linux/random.h>
#include <linux/rbtree.h>
#include <linux/sched/mm.h>
#include <linux/slab.h>
#include <linux/uaccess.h>
#include <uapi/linux/xpmem.h>
#include "decouple.h"
#include "xpmem.h"

/* An open file of the device. Only the process that opened it can use it. */
struct client {
	struct mm_struct *mm;
	struct list_head handles;
};

/* A segment, or a permit to map one. Programs name it by its number. */
struct handle {
	struct rb_node node;
	s64 number;
	struct client *client;
	struct list_head list;	/* in client->handles */
	struct file *memory;
	bool permit;
	/* Access rights of a segment, like those of a file. */
	umode_t mode;
	kuid_t uid;
	kgid_t gid;
};

/* Guards the table and the clients' lists. */
static DEFINE_MUTEX(handles_lock);
static struct rb_root handles = RB_ROOT;

static int compare(s64 number, const struct rb_node *node)
{
	s64 other = rb_entry(node, struct handle, node)->number;

	return number < other ? -1 : number > other;
}

static int compare_nodes(struct rb_node *node, const struct rb_node *other)
{
	return compare(rb_entry(node, struct handle, node)->number, other);
}

static int compare_key(const void *number, const struct rb_node *node)
{
	return compare(*(const s64 *)number, node);
}

/*
 * MPI libraries share all of a process's memory with mode 0666, and tell the segment's
 * number only to their own processes. So the number is a secret. It is random: nobody can
 * guess it, and the number of a segment that has ended names nothing.
 */
static void add_number(struct handle *handle)
{
	lockdep_assert_held(&handles_lock);
	do {
		handle->number = (get_random_u64() >> 2) + 1;
	} while (rb_find_add(&handle->node, &handles, compare_nodes));
}

/*
 * Gives @handle its memory and a number, and returns the number. If @memory is an error
 * pointer, frees @handle and returns the error.
 */
static s64 add(struct client *client, struct handle *handle, struct file *memory)
{
	s64 number;

	if (IS_ERR(memory)) {
		kfree(handle);
		return PTR_ERR(memory);
	}
	handle->memory = memory;
	handle->client = client;
	mutex_lock(&handles_lock);
	add_number(handle);
	list_add(&handle->list, &client->handles);
	number = handle->number;
	mutex_unlock(&handles_lock);
	return number;
}

/* Finds a handle of @client, or of any client if that is NULL. handles_lock is held. */
static struct handle *find(s64 number, bool permit, struct client *client)
{
	struct rb_node *node = rb_find(&number, &handles, compare_key);
	struct handle *handle = rb_entry_safe(node, struct handle, node);

	return handle && handle->permit == permit && (!client || handle->client == client) ?
	       handle : NULL;
}

/* Ends a segment or permit of @client. */
static int drop(struct client *client, s64 number, bool permit)
{
	struct handle *handle;

	mutex_lock(&handles_lock);
	handle = find(number, permit, client);
	if (handle) {
		rb_erase(&handle->node, &handles);
		list_del(&handle->list);
	}
	mutex_unlock(&handles_lock);
	if (!handle)
		return -EINVAL;
	if (!permit)
		xpmem_revoke(handle->memory);
	else if (current->mm == client->mm)
		xpmem_unmap_file(handle->memory);
	fput(handle->memory);
	kfree(handle);
	return 0;
}

static long make(struct client *client, struct xpmem_make __user *user)
{
	struct xpmem_make request;
	struct handle *segment;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (request.address >= TASK_SIZE)
		return -EINVAL;
	if (request.size == ~0ULL)
		request.size = TASK_SIZE - request.address;
	if ((request.address | request.size) & ~PAGE_MASK || !request.size ||
	    request.size > TASK_SIZE - request.address ||
	    request.permit_type != XPMEM_BY_MODE || request.permit_value & ~0777ULL)
		return -EINVAL;

	segment = kzalloc(sizeof(*segment), GFP_KERNEL_ACCOUNT);
	if (!segment)
		return -ENOMEM;
	segment->mode = request.permit_value;
	current_euid_egid(&segment->uid, &segment->gid);
	request.segment = add(client, segment, xpmem_share(request.address, request.size));
	if (request.segment < 0)
		return request.segment;
	if (put_user(request.segment, &user->segment)) {
		drop(client, request.segment, false);
		return -EFAULT;
	}
	return 0;
}

/* Checks the caller's rights to a segment as for a file with the segment's mode. */
static bool may_use(const struct handle *segment, bool write)
{
	unsigned int wanted = write ? 06 : 04, mode = segment->mode;

	if (uid_eq(current_euid(), segment->uid))
		mode >>= 6;
	else if (in_egroup_p(segment->gid))
		mode >>= 3;
	return (mode & wanted) == wanted || capable(CAP_IPC_OWNER);
}

/* Opens the memory of a segment for the caller, if the caller has the right. */
static struct file *open_segment(s64 number, bool write)
{
	struct file *memory = ERR_PTR(-EINVAL);
	struct handle *segment;

	mutex_lock(&handles_lock);
	segment = find(number, false, NULL);
	if (segment)
		memory = may_use(segment, write) ? xpmem_reopen(segment->memory, write) :
						   ERR_PTR(-EACCES);
	mutex_unlock(&handles_lock);
	return memory;
}

static long get(struct client *client, struct xpmem_get __user *user)
{
	struct xpmem_get request;
	struct handle *permit;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	/* As with the original driver, 0 asks for reading. */
	if ((request.flags && request.flags != XPMEM_READ && request.flags != XPMEM_WRITE) ||
	    request.permit_type != XPMEM_BY_MODE)
		return -EINVAL;
	permit = kzalloc(sizeof(*permit), GFP_KERNEL_ACCOUNT);
	if (!permit)
		return -ENOMEM;
	permit->permit = true;
	request.permit = add(client, permit,
			     open_segment(request.segment, request.flags == XPMEM_WRITE));
	if (request.permit < 0)
		return request.permit;
	if (put_user(request.permit, &user->permit)) {
		drop(client, request.permit, true);
		return -EFAULT;
	}
	return 0;
}

static long attach(struct client *client, struct xpmem_attach __user *user)
{
	struct xpmem_attach request;
	struct file *memory = NULL;
	unsigned long address;
	struct handle *permit;

	if (copy_from_user(&request, user, sizeof(request)))
		return -EFAULT;
	if (!request.size || request.size > TASK_SIZE || request.offset < 0 ||
	    (request.offset | request.address) & ~PAGE_MASK)
		return -EINVAL;
	request.size = PAGE_ALIGN(request.size);

	mutex_lock(&handles_lock);
	permit = find(request.permit, true, client);
	if (permit)
		memory = get_file(permit->memory);
	mutex_unlock(&handles_lock);
	if (!memory)
		return -EINVAL;
	address = xpmem_map(memory, request.offset, request.size, request.address);
	fput(memory);
	if (IS_ERR_VALUE(address))
		return address;
	if (put_user(address, &user->address)) {
		vm_munmap(address, request.size);
		return -EFAULT;
	}
	return 0;
}

static long xpmem_ioctl(struct file *file, unsigned int cmd, unsigned long arg)
{
	struct client *client = file->private_data;
	void __user *user = (void __user *)arg;
	s64 number;

	if (cmd == XPMEM_VERSION)
		return XPMEM_SPEAKS;
	/* The caller is a child that inherited the file. */
	if (client->mm != current->mm)
		return -XPMEM_OTHER_PROCESS;
	switch (cmd) {
	case XPMEM_MAKE:
		return make(client, user);
	case XPMEM_GET:
		return get(client, user);
	case XPMEM_ATTACH:
		return attach(client, user);
	case XPMEM_REMOVE:
	case XPMEM_RELEASE:
	case XPMEM_DETACH:
		if (get_user(number, (s64 __user *)user))
			return -EFAULT;
		return cmd == XPMEM_DETACH ? xpmem_unmap(number) :
					     drop(client, number, cmd == XPMEM_RELEASE);
	default:
		return -ENOTTY;
	}
}

static int xpmem_open(struct inode *inode, struct file *file)
{
	struct client *client;
	int err;

	if (!decouple_admits_current())
		return -EACCES;
	err = xpmem_prepare(current->mm);
	if (err)
		return err;
	client = kzalloc(sizeof(*client), GFP_KERNEL_ACCOUNT);
	if (!client)
		return -ENOMEM;
	INIT_LIST_HEAD(&client->handles);
	client->mm = current->mm;
	mmgrab(client->mm);
	file->private_data = client;
	return 0;
}

static int xpmem_close(struct inode *inode, struct file *file)
{
	struct client *client = file->private_data;
	struct handle *handle, *next;

	/* The file is closed, so no other thread can add or end a handle. */
	list_for_each_entry_safe(handle, next, &client->handles, list)
		drop(client, handle->number, handle->permit);
	mmdrop(client->mm);
	kfree(client);
	return 0;
}

static const struct file_operations xpmem_fops = {
	.owner		= THIS_MODULE,
	.open		= xpmem_open,
	.release	= xpmem_close,
	.unlocked_ioctl	= xpmem_ioctl,
	.llseek		= noop_llseek,
};

static struct miscdevice xpmem_device = {
	.minor	= MISC_DYNAMIC_MINOR,
	.name	= "xpmem",
	.fops	= &xpmem_fops,
	.mode	= 0666,
};

static int __init xpmem_init(void)
{
	return misc_register(&xpmem_device);
}
device_initcall(xpmem_init);
