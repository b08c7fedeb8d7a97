/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __DECOUPLE_SETTINGS_H
#define __DECOUPLE_SETTINGS_H

#include <linux/fs.h>

struct file *decouple_open_in_root(const char *path, int flags);
bool decouple_has_setting(const char *path);
bool decouple_read_setting(const char *path, char *text, size_t size);
bool decouple_setting_has(const char *path, const char *text);

#endif /* __DECOUPLE_SETTINGS_H */
