/* SPDX-License-Identifier: GPL-2.0 */
#ifndef __UM_MK_PCI_H
#define __UM_MK_PCI_H

#include <linux/types.h>
#include <asm/io.h>

/* The firmware has numbered the busses and assigned the BARs. */
#define pcibios_assign_all_busses()	0

/* A prefetchable BAR has a second file in sysfs, whose mappings combine writes. */
#define arch_can_pci_mmap_wc()		1

#include <asm-generic/pci.h>

struct irq_domain;

struct irq_domain *mk_msi_domain(void);

struct pci_bus;

int mk_pci_node(const struct pci_bus *bus);

#ifdef CONFIG_NUMA
#define pcibus_to_node(bus)	mk_pci_node(bus)
#define cpumask_of_pcibus(bus)	cpumask_of_node(pcibus_to_node(bus))
#endif

#endif /* __UM_MK_PCI_H */
