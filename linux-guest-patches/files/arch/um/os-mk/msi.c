// SPDX-License-Identifier: GPL-2.0
/*
 * Message-signalled interrupts. The root task gave Linux a number of IrqHandlers. Handler i
 * sets bit i % MSI_BITS of `pending` in the vCPU that the interrupt's affinity names, and that CPU
 * asks its handlers of this bit whether they were meant.
 *
 * The device's message goes to a service core, whichever CPU handles it. Handlers whose numbers
 * agree modulo MK_MSI_VECTORS have the same vector of the processor, so their messages go to
 * different cores. If there are too few cores for that, they get each other's interrupts.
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
#include <linux/slab.h>
#include <linux/topology.h>
#include <asm/mk.h>
#include "os-mk.h"

/* Number of bits of `pending` for MSIs. The higher bits have other uses. */
#define MSI_BITS	40
/* Queues that a disk may have on any machine. More are given only one for each service core. */
#define DISK_QUEUES	16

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
	bool surplus;		/* beyond the share of its device */
	struct requester requester;
	struct msi_msg message;
};

static struct msi_vector *vectors;
static DECLARE_BITMAP(vectors_used, MK_MAX_MSI);
static unsigned int surplus_used;
/* The number of vectors that each CPU handles */
static atomic_t load[NR_CPUS];
static DEFINE_MUTEX(vectors_lock);
static struct irq_domain *vector_domain;

/*
 * Set by the root task on the command line if an IOMMU checks interrupts. Then a device's
 * message contains an index into a table of the root task, and not a vector. The table says
 * which device may send the message, and which core it interrupts.
 */
enum { NOT_REMAPPED, REMAPPED_BY_INTEL, REMAPPED_BY_AMD };
static int remapped;
/* Set if that table can name cores whose APIC ids have more than 8 bits. */
static bool wide;
#undef MODULE_PARAM_PREFIX
#define MODULE_PARAM_PREFIX "mk."
module_param_named(msi_remapped, remapped, int, 0);
module_param_named(msi_wide, wide, bool, 0);

/* Visits the vectors in use whose numbers agree with @i modulo @step. */
#define for_each_alike(other, i, step)							\
	for ((other) = (i) % (step); (other) < mk_boot->msi_count; (other) += (step))	\
		if (!test_bit(other, vectors_used)) {} else

static bool is_reachable(unsigned int core)
{
	return wide || mk_boot->apic_id[core] < 0xff;
}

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
		*message = (struct msi_msg) { .address_lo = 0xfee00000,
					      .data = i % MK_MSI_VECTORS };
	return mk_errno(mk_ask_root(MK_ROOT_DMA_INTERRUPT, i, requester->id,
				    requester->whole_bus, cpu));
}

/* Whether interrupt @i has come since the last call. */
static bool has_come(unsigned int i)
{
	u64 come;

	return !mk_invoke_out(MK_LINUX_CAP_MSI + i, MK_IRQ_ACK, 0, 0, &come, NULL) && come;
}

static void msi_arrived(unsigned int bit)
{
	unsigned int i;

	for_each_alike(i, bit, MSI_BITS)
		if (READ_ONCE(vectors[i].cpu) == smp_processor_id() && has_come(i))
			generic_handle_domain_irq(vector_domain, i);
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
 * The service core for the messages of vector @i: one on which no other interrupt has the same
 * vector of the processor, and among these @cpu itself, or else one of its node.
 */
static unsigned int vector_core(unsigned int i, unsigned int cpu)
{
	unsigned int core, other, cost, best = 0, least = UINT_MAX;

	for_each_cpu(core, &mk_service_cpus) {
		cost = (core != cpu) + (early_cpu_to_node(core) != early_cpu_to_node(cpu));
		for_each_alike(other, i, MK_MSI_VECTORS)
			cost += other != i && READ_ONCE(vectors[other].core) == core ? 3 : 0;
		/* Spread the vectors over cores of equal cost. */
		cost = cost * MK_MAX_CORES + (core ^ i) % MK_MAX_CORES;
		if (is_reachable(core) && cost < least) {
			least = cost;
			best = core;
		}
	}
	return best;
}

static int expect_on(unsigned int i, unsigned int core)
{
	return mk_invoke(MK_LINUX_CAP_MSI + i, MK_IRQ_CORE, MK_LINUX_CAP_CPU + core, 0, 0, 0);
}

/*
 * Has vector @i interrupt @cpu, and computes its message. If a message to the previous core is
 * still on its way, the microkernel forwards the interrupt to @cpu.
 */
static int vector_bind(unsigned int i, unsigned int cpu)
{
	int slot = mk_slot_alloc(), old = vectors[i].signal, unused = slot;
	unsigned int core = vector_core(i, cpu);
	struct msi_msg message;
	long err;

	if (slot < 0)
		return slot;

	err = mk_invoke(MK_LINUX_CAP_CSPACE, MK_CSPACE_COPY, MK_LINUX_CAP_VCPU + cpu, slot,
			MK_RIGHT_WRITE, BIT_ULL(i % MSI_BITS));
	if (err)
		goto out;

	/* An IOMMU sends the messages to the new core at once, so the handler must be ready. */
	err = expect_on(i, core) ?: vector_message(i, core, &message) ?:
	      mk_invoke(MK_LINUX_CAP_MSI + i, MK_IRQ_BIND, slot, 0, 0, 0);
	if (err) {
		expect_on(i, vectors[i].core);
	} else {
		vectors[i].signal = slot;
		WRITE_ONCE(vectors[i].cpu, cpu);
		WRITE_ONCE(vectors[i].core, core);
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

static int vector_move(unsigned int i, unsigned int cpu)
{
	unsigned int from = vectors[i].cpu;
	int err = vector_bind(i, cpu);

	if (err)
		return err;
	atomic_dec(&load[from]);
	atomic_inc(&load[cpu]);
	/* The previous CPU no longer asks for an interrupt that has just come. */
	mk_signal(vectors[i].signal);
	return 0;
}

/*
 * The online CPU of @mask with the fewest vectors, if possible that of a service core; or nr_cpu_ids
 * if none is online.
 */
static unsigned int least_interrupted(const struct cpumask *mask)
{
	unsigned int cpu, best = nr_cpu_ids, fewest = UINT_MAX;

	for_each_cpu_and(cpu, mask, cpu_online_mask) {
		unsigned int count = cpumask_test_cpu(cpu, &mk_service_cpus) ? 0 : MK_MAX_MSI + 1;

		count += atomic_read(&load[cpu]);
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
		err = vector_move(data->hwirq, cpu);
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

	/* A vector_bind() that has still chosen @cpu runs with interrupts off. */
	synchronize_rcu();
	/* Linux frees an interrupt's descriptor under this lock. */
	irq_lock_sparse();
	for_each_set_bit(i, vectors_used, MK_MAX_MSI) {
		irq = READ_ONCE(vectors[i].core) == cpu ? irq_find_mapping(vector_domain, i) : 0;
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

/* AMD's table of a device's interrupts has one entry for each vector of the processor. */
static bool fits(unsigned int i, struct requester requester)
{
	unsigned int other;

	/* The IOMMUs' own interrupt has this vector, on every core. */
	if (i % MK_MSI_VECTORS == 0)
		return false;
	if (remapped != REMAPPED_BY_AMD)
		return true;
	for_each_alike(other, i, MK_MSI_VECTORS) {
		struct requester has = vectors[other].requester;

		if (!((has.id ^ requester.id) >> (has.whole_bus || requester.whole_bus ? 8 : 0)))
			return false;
	}
	return true;
}

/*
 * Half of the vectors are kept in equal shares for the functions with MSI-X, whether they have a
 * driver yet or not, and one for each function with MSI. Returns the share, and in *@surplus the
 * number of the other vectors, which go to the first drivers that ask.
 */
static unsigned int count_share(unsigned int *surplus)
{
	unsigned int many = 0, single = 0, count = mk_boot->msi_count, share;
	struct pci_dev *pdev = NULL;

	for_each_pci_dev(pdev) {
		many += !!pdev->msix_cap;
		single += !pdev->msix_cap && pdev->msi_cap;
	}
	share = max(count / 2 / max(many, 1U), 2U);
	*surplus = count - min(count, share * many + single);
	return share;
}

/* Takes a vector, and binds it to the least interrupted CPU. Returns its number, or an error. */
static int vector_take(struct msi_desc *desc)
{
	struct pci_dev *pdev = msi_desc_to_pci_dev(desc);
	struct requester requester = { .id = pci_dev_id(pdev) };
	unsigned int i, surplus, share = count_share(&surplus);
	unsigned int queues = max_t(unsigned int, cpumask_weight(&mk_service_cpus), DISK_QUEUES);
	int err;

	pci_for_each_dma_alias(pdev, remember, &requester);
	guard(mutex)(&vectors_lock);
	/* Drivers ask for a vector for each possible CPU, but work with fewer. */
	if (desc->affinity && desc->msi_index > queues)
		return -ENOSPC;
	if (desc->msi_index >= share && surplus_used >= surplus)
		return -ENOSPC;
	for_each_clear_bit(i, vectors_used, mk_boot->msi_count)
		if (fits(i, requester))
			break;
	if (i >= mk_boot->msi_count) {
		if (!desc->msi_index)
			pci_warn(pdev, "all %llu message interrupts are in use: unbind another driver\n",
				 mk_boot->msi_count);
		return -ENOSPC;
	}

	vectors[i].requester = requester;
	vectors[i].surplus = desc->msi_index >= share;
	has_come(i); /* forgets an interrupt of the previous device */
	err = vector_bind(i, least_interrupted(cpu_online_mask));
	if (err)
		return err;
	atomic_inc(&load[vectors[i].cpu]);
	surplus_used += vectors[i].surplus;
	set_bit(i, vectors_used);
	return i;
}

static int vector_alloc(struct irq_domain *domain, unsigned int virq,
			unsigned int count, void *arg)
{
	msi_alloc_info_t *info = arg;
	int i = count == 1 ? vector_take(info->desc) : -EINVAL;

	if (i < 0)
		return i;
	irq_domain_set_info(domain, virq, i, &vector_chip, NULL,
			    handle_edge_irq, NULL, NULL);
	/* Linux must not switch off an interrupt that mostly gets those of another device. */
	if (mk_boot->msi_count > MK_MSI_VECTORS)
		irq_set_status_flags(virq, IRQ_IS_POLLED);
	return 0;
}

static void vector_free(struct irq_domain *domain, unsigned int virq,
			unsigned int count)
{
	struct irq_data *data = irq_domain_get_irq_data(domain, virq);

	mutex_lock(&vectors_lock);
	clear_bit(data->hwirq, vectors_used);
	atomic_dec(&load[vectors[data->hwirq].cpu]);
	surplus_used -= vectors[data->hwirq].surplus;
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
	unsigned int bit;

	vectors = kvcalloc(mk_boot->msi_count, sizeof(*vectors), GFP_KERNEL);
	if (!mk_boot->msi_count || !vectors)
		return NULL;
	for (bit = 0; bit < MSI_BITS; bit++)
		mk_bit_handler(bit, msi_arrived);

	fwnode = irq_domain_alloc_named_fwnode("mk-msi");
	if (!fwnode)
		return NULL;

	vector_domain = irq_domain_create_linear(fwnode, mk_boot->msi_count,
						 &vector_ops, NULL);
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
