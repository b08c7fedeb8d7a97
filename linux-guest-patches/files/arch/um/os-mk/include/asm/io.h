/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The microkernel maps device memory into Linux's own address space. Then Linux accesses it by
 * plain loads and stores.
 */
#ifndef __UM_MK_IO_H
#define __UM_MK_IO_H

#include <linux/types.h>

/*
 * Linux's physical addresses of RAM are offsets into Linux's memory range, and begin at 0. The
 * physical address of device memory is its machine address plus this constant. So the two can
 * never overlap.
 */
#define MK_DEVICE_PHYS	(1ULL << 52)

void __iomem *ioremap(phys_addr_t phys, size_t size);
#define ioremap ioremap
#define ioremap_cache ioremap
void __iomem *ioremap_wc(phys_addr_t phys, size_t size);
#define ioremap_wc ioremap_wc
void iounmap(volatile void __iomem *addr);
#define iounmap iounmap

/* Port I/O (ports.c). Ports that Linux may not use behave as on an empty bus. */
#define MK_PORT(size, type)						\
type mk_in##size(unsigned long port);					\
void mk_out##size(type value, unsigned long port);			\
void mk_ins##size(unsigned long port, void *buffer, unsigned int count);	\
void mk_outs##size(unsigned long port, const void *buffer,		\
		   unsigned int count)

MK_PORT(b, u8);
MK_PORT(w, u16);
MK_PORT(l, u32);
#undef MK_PORT

#define inb mk_inb
#define inw mk_inw
#define inl mk_inl
#define outb mk_outb
#define outw mk_outw
#define outl mk_outl
#define insb mk_insb
#define insw mk_insw
#define insl mk_insl
#define outsb mk_outsb
#define outsw mk_outsw
#define outsl mk_outsl

/* "Mapped" ports get unused addresses, by which ioread8() and the like recognize them. */
#define HAVE_ARCH_PIO_SIZE
#define PIO_OFFSET	0x10000UL
#define PIO_MASK	0x0ffffUL
#define PIO_RESERVED	0x40000UL

#include <asm-generic/io.h>

/* Ports have no memory that PCI could map. */
#undef PCI_IOBASE

#endif /* __UM_MK_IO_H */
