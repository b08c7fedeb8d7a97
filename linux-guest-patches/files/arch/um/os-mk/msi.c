// SPDX-License-Identifier: GPL-2.0
/*
 * Message-signalled interrupts. The root task gave Linux a number of IrqHandlers. Handler i
 * sets bit i of `pending` in the vCPU that the interrupt's affinity names, no matter which
 * core received the interrupt. That is never a compute core.
 */
#include <linux/bitmap.h>
#include <linux/cpumask.h>
#include <linux/init.h>
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdomain.h>
#include <linux/moduleparam.h>
#include <linux/msi.h>
#include <linux/mutex.h>
#include <linux/pci.h>
#include <asm/mk.h>
#include "os-mk.h"

/* Number of bits of `pending` for MSIs. The higher bits have other uses. */
#define MSI_BITS	40

/* The requester id with which a device's messages arrive at the IOMMU */
struct requester {
	u16 id;
	/* A bridge may use any id of its bus for the messages that it forwards. */
	bool whole_bus;
};

struct msi_vector {
	int signal;		/* slot of the badged vCPU capability, or 0 */
	unsigned int cpu;	/* number of that vCPU */
	unsigned int core;	/* to which the device sends its message */
	struct requester requester;
	struct msi_msg message;
};

static struct msi_vector vectors[MSI_BITS];
static DECLARE_BITMAP(vectors_used, MSI_BITS);
static DEFINE_MUTEX(vectors_lock);
static struct irq_domain *vector_domain;

/*
 * Set by the root task on the command line if an IOMMU checks interrupts. Then a device's
 * message contains an index into a table of the root task, and not a vector. The table says
 * which device may send the message, and which core it interrupts.
 */
enum { NOT_REMAPPED, REMAPPED_BY_INTEL, REMAPPED_BY_AMD };
static int remapped;
#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "mk."
module_param_named(msi_remapped, remapped, int, 0);

/* Computes the message by which the device of vector @i interrupts @cpu. */
static int vector_message(unsigned int i, unsigned int cpu, struct msi_msg *message)
{
	struct requester *requester = &vectors[i].requester;
	u64 address, data;
	int err;

	if (remapped == NOT_REMAPPED) {
		err = mk_invoke_out(MK_LINUX_CAP_MSI + i, MK_IRQ_MSI,
				    MK_LINUX_CAP_CPU + cpu, 0, &address, &data);
		*message = (struct msi_msg) {
			.address_lo = lower_32_bits(address),
			.address_hi = upper_32_bits(address),
			.data = data,
		};
		return err;
	}
	/* VT-d specification, revision 4.1, 5.1.2.2; AMD's 48882, revision 3.10, 2.2.5.1 */
	if (remapped == REMAPPED_BY_INTEL)
		*message = (struct msi_msg) { .address_lo = 0xfee00010 | i << 5 };
	else
		*message = (struct msi_msg) { .address_lo = 0xfee00000, .data = i };
	return mk_errno(mk_ask_root(MK_ROOT_DMA_INTERRUPT, i, requester->id,
				    requester->whole_bus, cpu));
}

static void msi_arrived(unsigned int bit)
{
	generic_handle_domain_irq(vector_domain, bit);
}

static void vector_compose(struct irq_data *data, struct msi_msg *msg)
{
	*msg = vectors[data->hwirq].message;
}

/* Nothing to do: the microkernel has already acknowledged the interrupt at the local APIC. */
static void vector_ack(struct irq_data *data)
{
}

/*
 * Has vector @i interrupt @cpu, and computes the message for that core. If a message to the
 * previous core is still on its way, the microkernel forwards the interrupt to @cpu.
 */
static int vector_bind(unsigned int i, unsigned int cpu)
{
	int slot = mk_slot_alloc(), old = vectors[i].signal, unused = slot;
	unsigned int core = cpumask_test_cpu(cpu, &mk_service_cpus) ? cpu : 0;
	struct msi_msg message;
	long err;

	if (slot < 0)
		return slot;

	err = vector_message(i, core, &message);
	if (err)
		goto out;

	err = mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_COPY,
			MK_LINUX_CAP_VCPU + cpu, slot, MK_RIGHT_WRITE, 1ULL << i);
	if (err)
		goto out;

	err = mk_invoke(MK_LINUX_CAP_MSI + i, MK_IRQ_BIND, slot, 0, 0, 0);
	if (!err) {
		vectors[i].signal = slot;
		vectors[i].cpu = cpu;
		vectors[i].core = core;
		vectors[i].message = message;
		unused = old;
	}
	if (unused)
		mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_DELETE, unused, 0, 0, 0);
out:
	if (unused)
		mk_slot_free(unused);
	return err;
}

void mk_msi_resend(u64 bits)
{
	unsigned int i;

	for (i = 0; i < MSI_BITS; i++)
		if (bits & BIT_ULL(i) && vectors[i].signal)
			mk_signal(vectors[i].signal);
}

/*
 * The online CPU of @mask with the fewest vectors, if possible that of a service core; or nr_cpu_ids
 * if none is online.
 */
static unsigned int least_interrupted(const struct cpumask *mask)
{
	unsigned int cpu, i, best = nr_cpu_ids, fewest = UINT_MAX;

	for_each_cpu_and(cpu, mask, cpu_online_mask) {
		unsigned int count = cpumask_test_cpu(cpu, &mk_service_cpus) ? 0 : MSI_BITS + 1;

		for_each_set_bit(i, vectors_used, MSI_BITS)
			count += vectors[i].cpu == cpu;
		if (count < fewest) {
			fewest = count;
			best = cpu;
		}
	}
	return best;
}

static int vector_set_affinity(struct irq_data *data, const struct cpumask *mask,
			       bool force)
{
	unsigned int cpu = vectors[data->hwirq].cpu;
	int err;

	if (!cpumask_test_cpu(cpu, mask) || !cpu_online(cpu) ||
	    !cpumask_test_cpu(cpu, &mk_service_cpus) || vectors[data->hwirq].core != cpu) {
		cpu = least_interrupted(mask);
		if (cpu >= nr_cpu_ids)
			return -EINVAL;
		err = vector_bind(data->hwirq, cpu);
		if (err)
			return err;
	}
	irq_data_update_effective_affinity(data, cpumask_of(cpu));
	/* Generic code must now write the new message to the device. */
	return IRQ_SET_MASK_OK;
}

void mk_msi_leave(unsigned int cpu)
{
	unsigned int i, irq;

	/* Linux frees an interrupt's descriptor under this lock. */
	irq_lock_sparse();
	for_each_set_bit(i, vectors_used, MSI_BITS) {
		irq = vectors[i].core == cpu ? irq_find_mapping(vector_domain, i) : 0;
		if (irq)
			irq_set_affinity(irq, irq_get_affinity_mask(irq));
	}
	irq_unlock_sparse();
}

static struct irq_chip vector_chip = {
	.name			= "MK-vector",
	.irq_ack		= vector_ack,
	.irq_compose_msi_msg	= vector_compose,
	.irq_set_affinity	= vector_set_affinity,
};

/* Finds a bridge's id. Aliases on the device's own bus are used for DMA, not for messages. */
static int remember(struct pci_dev *pdev, u16 alias, void *found)
{
	if (PCI_BUS_NUM(alias) != pdev->bus->number)
		*(struct requester *)found = (struct requester) { alias, true };
	return 0;
}

/* Binds a new vector to the least interrupted CPU, until an affinity is set. */
static int vector_prepare(unsigned int i, struct pci_dev *pdev)
{
	vectors[i].requester = (struct requester) { .id = pci_dev_id(pdev) };
	pci_for_each_dma_alias(pdev, remember, &vectors[i].requester);
	mk_bit_handler(i, msi_arrived);
	return vector_bind(i, least_interrupted(cpu_online_mask));
}

static int vector_alloc(struct irq_domain *domain, unsigned int virq,
			unsigned int count, void *arg)
{
	unsigned long limit = min_t(u64, mk_boot->msi_count, MSI_BITS);
	msi_alloc_info_t *info = arg;
	unsigned long i;
	int err;

	if (count != 1)
		return -EINVAL;

	mutex_lock(&vectors_lock);
	i = find_first_zero_bit(vectors_used, limit);
	/*
	 * Disk drivers ask for a vector for each possible CPU, but work with fewer.
	 * So keep half of all vectors for later devices, such as network cards.
	 */
	if (info->desc->affinity && info->desc->msi_index > cpumask_weight(&mk_service_cpus) &&
	    bitmap_weight(vectors_used, limit) >= limit / 2)
		i = limit;
	err = i < limit ? vector_prepare(i, msi_desc_to_pci_dev(info->desc)) : -ENOSPC;
	if (!err)
		__set_bit(i, vectors_used);
	mutex_unlock(&vectors_lock);
	if (err)
		return err;

	irq_domain_set_info(domain, virq, i, &vector_chip, NULL,
			    handle_edge_irq, NULL, NULL);
	return 0;
}

static void vector_free(struct irq_domain *domain, unsigned int virq,
			unsigned int count)
{
	struct irq_data *data = irq_domain_get_irq_data(domain, virq);

	mutex_lock(&vectors_lock);
	__clear_bit(data->hwirq, vectors_used);
	mutex_unlock(&vectors_lock);
	irq_domain_reset_irq_data(data);
}

static const struct irq_domain_ops vector_ops = {
	.alloc	= vector_alloc,
	.free	= vector_free,
};

static struct irq_chip msi_chip = {
	.name		= "MK-PCI-MSI",
	.irq_ack	= irq_chip_ack_parent,
	.irq_mask	= pci_msi_mask_irq,
	.irq_unmask	= pci_msi_unmask_irq,
};

static struct msi_domain_info msi_info = {
	.flags	= MSI_FLAG_USE_DEF_DOM_OPS | MSI_FLAG_USE_DEF_CHIP_OPS |
		  MSI_FLAG_PCI_MSIX,
	.chip	= &msi_chip,
};

/**
 * mk_msi_domain() - the interrupt domain of PCI's MSI and MSI-X
 *
 * Return: the domain, or NULL if the root task gave Linux no IrqHandlers, or on an error.
 */
struct irq_domain * __init mk_msi_domain(void)
{
	struct fwnode_handle *fwnode;
	struct irq_domain *domain;

	if (!mk_boot->msi_count)
		return NULL;

	fwnode = irq_domain_alloc_named_fwnode("mk-msi");
	if (!fwnode)
		return NULL;

	vector_domain = irq_domain_create_linear(fwnode, MSI_BITS, &vector_ops,
						 NULL);
	if (!vector_domain)
		goto out_fwnode;
	if (remapped != NOT_REMAPPED)
		vector_domain->flags |= IRQ_DOMAIN_FLAG_ISOLATED_MSI;

	domain = pci_msi_create_irq_domain(fwnode, &msi_info, vector_domain);
	if (!domain)
		goto out_domain;
	return domain;

out_domain:
	irq_domain_remove(vector_domain);
	vector_domain = NULL;
out_fwnode:
	irq_domain_free_fwnode(fwnode);
	return NULL;
}
