/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __DECOUPLE_BTF_H
#define __DECOUPLE_BTF_H

void decouple_read_btf(void);
void decouple_forget_btf(void);
const char *decouple_objection_to(const char *name, const char *prototype);

#endif
