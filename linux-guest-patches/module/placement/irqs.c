// SPDX-License-Identifier: GPL-2.0
/*
 * Records of interrupts that have left their CPU for a job, and their return.
 *
 * A mask that the administrator, irqbalance or a driver writes meanwhile ends the record, even if it
 * equals the present mask. Linux sets a flag at each such write. So the module clears that flag
 * when an interrupt gets a mask that nobody has asked for.
 */
#include <linux/interrupt.h>
#include <linux/irq.h>
#include <linux/irqdesc.h>
#include <linux/slab.h>
#include "placement.h"

/* Without remapping, a new mask takes effect only at the next interrupt. The lock of @desc is held. */
static const struct cpumask *newest_mask(struct irq_desc *desc)
{
	return irqd_is_setaffinity_pending(&desc->irq_data) ? desc->pending_mask :
							      desc->irq_common_data.affinity;
}

static void clear_flag(struct irq_desc *desc)
{
	ACCESS_PRIVATE(&desc->irq_common_data, state_use_accessors) &= ~IRQD_AFFINITY_SET;
}

/* Returns false if users cannot move @irq. A managed interrupt is among those. */
bool decouple_read_irq(unsigned int irq, struct decouple_irq *state)
{
	struct irq_data *data;
	bool is_movable;

	/* Linux frees a descriptor after a grace period. */
	rcu_read_lock();
	data = irq_get_irq_data(irq);
	is_movable = data && irqd_can_balance(data) && !irqd_affinity_is_managed(data) &&
		     (irqd_is_started(data) || irqd_affinity_was_set(data));
	if (is_movable) {
		struct irq_desc *desc = irq_data_to_desc(data);

		raw_spin_lock_irq(&desc->lock);
		state->is_started = irqd_is_started(data);
		state->was_set = irqd_affinity_was_set(data);
		cpumask_copy(&state->mask, newest_mask(desc));
		state->cpu = cpumask_first_and(&state->mask,
					       irq_data_get_effective_affinity_mask(data));
		if (state->cpu >= nr_cpu_ids)
			state->cpu = cpumask_first_and(&state->mask, cpu_online_mask);
		raw_spin_unlock_irq(&desc->lock);
	}
	rcu_read_unlock();
	return is_movable && state->cpu < nr_cpu_ids;
}

/* Adds a record of @irq, which has this @state. Returns NULL without memory, or if @irq has gone. */
struct decouple_moved_irq *decouple_record_irq(struct xarray *records, unsigned int irq,
					       const struct decouple_irq *state)
{
	struct decouple_moved_irq *record = kzalloc(sizeof(*record), GFP_KERNEL);
	struct irq_data *data;

	if (!record || xa_insert(records, irq, record, GFP_KERNEL)) {
		kfree(record);
		return NULL;
	}
	record->irq = irq;
	record->home = state->cpu;
	record->was_set = state->was_set;
	cpumask_copy(&record->before, &state->mask);
	rcu_read_lock();
	data = irq_get_irq_data(irq);
	if (data && kobject_get_unless_zero(&irq_data_to_desc(data)->kobj))
		record->desc = irq_data_to_desc(data);
	rcu_read_unlock();
	if (record->desc)
		return record;
	kfree(xa_erase(records, irq));
	return NULL;
}

void decouple_drop_record(struct xarray *records, struct decouple_moved_irq *record)
{
	xa_erase(records, record->irq);
	kobject_put(&record->desc->kobj);
	kfree(record);
}

/* The interrupt should have this @mask. From now on each write shows. */
void decouple_watch_for_writes(struct decouple_moved_irq *record, const struct cpumask *mask)
{
	raw_spin_lock_irq(&record->desc->lock);
	record->is_watched = true;
	if (cpumask_equal(newest_mask(record->desc), mask))
		clear_flag(record->desc);
	raw_spin_unlock_irq(&record->desc->lock);
}

/* False if the interrupt has gone, or if somebody has written its mask. A mere free_irq() is neither. */
bool decouple_is_valid_record(struct decouple_moved_irq *record)
{
	struct irq_desc *desc = record->desc;
	bool is_valid;

	raw_spin_lock_irq(&desc->lock);
	is_valid = irq_get_irq_data(record->irq) == &desc->irq_data &&
		   (!irqd_affinity_was_set(&desc->irq_data) ||
		    (!record->is_watched && cpumask_equal(newest_mask(desc), &record->before)));
	raw_spin_unlock_irq(&desc->lock);
	return is_valid;
}

/* Gives the interrupt of a valid record its former mask, and if possible its former CPU. */
void decouple_return_irq(struct decouple_moved_irq *record)
{
	struct irq_desc *desc = record->desc;

	/* Linux leaves an interrupt where it is if the new mask has that CPU. */
	if (cpu_online(record->home))
		irq_set_affinity(record->irq, cpumask_of(record->home));
	irq_set_affinity(record->irq, &record->before);
	raw_spin_lock_irq(&desc->lock);
	/* Linux may drop a pending mask at a hotplug, and keeps an older one across a free_irq(). */
	if (irqd_is_setaffinity_pending(&desc->irq_data)) {
		cpumask_copy(desc->pending_mask, &record->before);
		cpumask_copy(desc->irq_common_data.affinity, &record->before);
	}
	if (!record->was_set)
		clear_flag(desc);
	raw_spin_unlock_irq(&desc->lock);
}

/*
 * ---- Linux moves interrupts off a CPU that goes offline, and moves only the managed ones back.
 * The functions below move the others back. The pool's lock serialises all calls.
 */

static DEFINE_XARRAY(moved);
static struct decouple_irq state;

/* An interrupt whose mask has outlasted the hotplug gets its flag back, which a new request reads. */
static void end_watch_if_unchanged(struct decouple_moved_irq *record)
{
	struct irq_desc *desc = record->desc;

	raw_spin_lock_irq(&desc->lock);
	if (!irqd_affinity_was_set(&desc->irq_data) &&
	    cpumask_equal(newest_mask(desc), &record->before)) {
		record->is_watched = false;
		if (record->was_set)
			irqd_mark_affinity_was_set(&desc->irq_data);
	}
	raw_spin_unlock_irq(&desc->lock);
}

static void drop_invalid_records(void)
{
	struct decouple_moved_irq *record;
	unsigned long irq;

	xa_for_each(&moved, irq, record) {
		if (record->is_leaving)
			end_watch_if_unchanged(record);
		record->is_leaving = false;
		if (!decouple_is_valid_record(record))
			decouple_drop_record(&moved, record);
	}
}

/* To call before @cpu goes offline. Returns 0 or -ENOMEM. */
int decouple_save_irqs(unsigned int cpu)
{
	struct decouple_moved_irq *record;
	unsigned int irq;

	drop_invalid_records();
	for (irq = 0; irq < irq_get_nr_irqs(); irq++) {
		if (!decouple_read_irq(irq, &state) || state.cpu != cpu)
			continue;
		record = xa_load(&moved, irq) ?: decouple_record_irq(&moved, irq, &state);
		if (!record && irq_get_irq_data(irq))
			return -ENOMEM;
		/* The watch begins now, because somebody may write a mask during the hotplug. */
		if (record && !record->is_watched) {
			decouple_watch_for_writes(record, &record->before);
			record->is_leaving = true;
		}
	}
	return 0;
}

/* To call after a CPU has come or gone. @for_good: the module ends. */
void decouple_restore_irqs(bool for_good)
{
	struct decouple_moved_irq *record;
	unsigned long irq;

	drop_invalid_records();
	xa_for_each(&moved, irq, record) {
		if (cpu_online(record->home))
			decouple_return_irq(record);
		if (cpu_online(record->home) || for_good)
			decouple_drop_record(&moved, record);
	}
}
