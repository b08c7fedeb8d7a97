// SPDX-License-Identifier: GPL-2.0
/*
 * Port I/O. The root task executes it, and keeps a few ports back. Each access is a call to the root
 * task, so drivers should prefer a device's memory.
 */
#include <linux/export.h>
#include <linux/io.h>
#include <linux/pci.h>
#include <linux/printk.h>
#include <asm/mk.h>

/* MK_ROOT_PORT's second word: twice the logarithm of the width, and 1 to write. */
enum { BYTE = 0, WORD = 2, LONG = 4, TO_WRITE = 1 };

/* Accesses a port. If Linux may not use it, a read returns all ones, as on an empty bus. */
static u32 access(unsigned long port, unsigned int how, u32 value)
{
	long answer = mk_ask_root(MK_ROOT_PORT, port, how, value, 0);

	if (answer >= 0)
		return answer;
	pr_warn_ratelimited("port %#lx was not %s: the root task keeps it\n",
			    port, how & TO_WRITE ? "written" : "read");
	return ~0;
}

#define MK_PORT(size, type, width)					\
type mk_in##size(unsigned long port)					\
{									\
	return access(port, width, 0);					\
}									\
EXPORT_SYMBOL(mk_in##size);						\
									\
void mk_out##size(type value, unsigned long port)			\
{									\
	access(port, width | TO_WRITE, value);				\
}									\
EXPORT_SYMBOL(mk_out##size);						\
									\
void mk_ins##size(unsigned long port, void *buffer, unsigned int count)	\
{									\
	type *to = buffer;						\
									\
	while (count--)							\
		*to++ = mk_in##size(port);				\
}									\
EXPORT_SYMBOL(mk_ins##size);						\
									\
void mk_outs##size(unsigned long port, const void *buffer,		\
		   unsigned int count)					\
{									\
	const type *from = buffer;					\
									\
	while (count--)							\
		mk_out##size(*from++, port);				\
}									\
EXPORT_SYMBOL(mk_outs##size)

MK_PORT(b, u8, BYTE);
MK_PORT(w, u16, WORD);
MK_PORT(l, u32, LONG);

void __iomem *__pci_ioport_map(struct pci_dev *dev, unsigned long port,
			       unsigned int size)
{
	return (void __iomem *)(port + PIO_OFFSET);
}
