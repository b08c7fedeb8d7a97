// SPDX-License-Identifier: GPL-2.0
/*
 * A hook takes a function's arguments from registers, and no compiler checks that. So the module
 * compares the prototypes that it expects with the kernel's own description of its types (BTF).
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/mount.h>
#include <linux/slab.h>
#include <linux/string.h>
#include <linux/version.h>
#include "btf.h"
#include "prototype.h"
#include "warnings.h"

static struct btf_header *content;
static struct described_types types;

static void read_types(struct file *file)
{
	size_t size = i_size_read(file_inode(file));
	loff_t at = 0;

	content = kvmalloc(size, GFP_KERNEL);
	while (content && at < size && kernel_read(file, (char *)content + at, size - at, &at) > 0)
		continue;
	if (at < max(size, sizeof(*content)) || content->magic != BTF_MAGIC)
		return;
	types.by_id = kvmalloc_array(most_types(content), sizeof(*types.by_id), GFP_KERNEL);
	if (types.by_id)
		index_types(&types, content);
}

/* Reads the description, which takes some megabytes until decouple_forget_btf(). */
void decouple_read_btf(void)
{
	/* An initramfs may not have mounted sysfs. That file system is built in, and needs no reference. */
	struct vfsmount *mount = vfs_kern_mount(get_fs_type("sysfs"), SB_KERNMOUNT, "sysfs", NULL);
	struct file *file;

	if (IS_ERR(mount))
		return;
	file = file_open_root_mnt(mount, "kernel/btf/vmlinux", O_RDONLY, 0);
	if (!IS_ERR(file)) {
		read_types(file);
		fput(file);
	}
	mntput(mount);
}

void decouple_forget_btf(void)
{
	types.count = 0;
	kvfree(types.by_id);
	kvfree(content);
}

/* Words for the log if the function @name lacks this prototype; otherwise NULL. */
const char *decouple_objection_to(const char *name, const char *prototype)
{
	const struct btf_type *found = find_prototype(&types, name);

	if (!types.count && IS_ENABLED(CONFIG_DEBUG_INFO_BTF))
		decouple_warn_once("the kernel's BTF cannot be read, so no prototype is checked\n");
	/* Without a description, only the series whose sources were read are trusted. */
	if (!found)
		return LINUX_VERSION_MAJOR == 6 && LINUX_VERSION_PATCHLEVEL <= 12 ? NULL :
		       " (BTF does not describe it)";
	return fits_prototype(&types, found, prototype) ? NULL : " (it has another prototype)";
}
