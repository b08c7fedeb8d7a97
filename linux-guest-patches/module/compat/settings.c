// SPDX-License-Identifier: GPL-2.0
/*
 * Settings that Linux tells only by files. The caller may be in a container, so each path begins at
 * the root of the machine's first process.
 */
#include <linux/cpu.h>
#include <linux/file.h>
#include <linux/fs_struct.h>
#include <linux/pid_namespace.h>
#include <linux/sched/task.h>
#include "settings.h"

/*
 * Returns the file or an error pointer. The caller must not hold the lock of CPU hotplug, because
 * readers of such files take that lock inside of the file's own locks.
 */
struct file *decouple_open_in_root(const char *path, int flags)
{
	struct task_struct *first = init_pid_ns.child_reaper;
	struct path root = { };
	struct file *file;

	/* So lockdep finds a wrong caller on any machine, and not only beside resctrl. */
	if (IS_ENABLED(CONFIG_LOCKDEP)) {
		cpus_read_lock();
		cpus_read_unlock();
	}
	task_lock(first);
	if (first->fs)
		get_fs_root(first->fs, &root);
	task_unlock(first);
	if (!root.mnt)
		return ERR_PTR(-ENOENT);
	file = file_open_root(&root, path, flags, 0);
	path_put(&root);
	return file;
}

bool decouple_has_setting(const char *path)
{
	struct file *file = decouple_open_in_root(path, O_RDONLY);

	if (!IS_ERR(file))
		fput(file);
	return !IS_ERR(file);
}

/* Reads the beginning of the file at @path as a string. Returns false after an error. */
bool decouple_read_setting(const char *path, char *text, size_t size)
{
	struct file *file = decouple_open_in_root(path, O_RDONLY);
	ssize_t length;
	loff_t at = 0;

	if (IS_ERR(file))
		return false;
	length = kernel_read(file, text, size - 1, &at);
	fput(file);
	text[max_t(ssize_t, length, 0)] = 0;
	return length > 0;
}

/* True if the short file at @path can be read, and contains @text. */
bool decouple_setting_has(const char *path, const char *text)
{
	char content[16];

	return decouple_read_setting(path, content, sizeof(content)) && strstr(content, text);
}
