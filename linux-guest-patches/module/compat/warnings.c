// SPDX-License-Identifier: GPL-2.0
/*
 * The warnings of features that are off and of cores that may be slow. They last as long as the
 * module, and the log may wrap, so /sys/module/decouple/parameters/warnings keeps them, too.
 */
#include <linux/moduleparam.h>
#include <linux/printk.h>
#include <linux/spinlock.h>
#include <linux/sysfs.h>
#include "warnings.h"

static char text[PAGE_SIZE - 1];
static size_t length;
static DEFINE_SPINLOCK(text_lock);

/* Logs and keeps a warning. @format ends with a newline. */
void decouple_warn(const char *format, ...)
{
	struct va_format message = { .fmt = format };
	unsigned long flags;
	va_list arguments;

	va_start(arguments, format);
	message.va = &arguments;
	pr_warn("decouple: warning: %pV", &message);
	spin_lock_irqsave(&text_lock, flags);
	length += scnprintf(text + length, sizeof(text) - length, "%pV", &message);
	spin_unlock_irqrestore(&text_lock, flags);
	va_end(arguments);
}

static int show(char *buffer, const struct kernel_param *parameter)
{
	int written;

	spin_lock_irq(&text_lock);
	written = sysfs_emit(buffer, "%s", text);
	spin_unlock_irq(&text_lock);
	return written;
}

static int refuse(const char *value, const struct kernel_param *parameter)
{
	return -EPERM;
}

static const struct kernel_param_ops operations = { .get = show, .set = refuse };
module_param_cb(warnings, &operations, NULL, 0444);
MODULE_PARM_DESC(warnings, "Only for reading: the warnings so far, one in each line");
