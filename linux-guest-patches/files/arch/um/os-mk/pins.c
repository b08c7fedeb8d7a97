// SPDX-License-Identifier: GPL-2.0
/*
 * Interrupts by the pins of the IOAPICs: ACPI's own, and those of devices without MSI. They all
 * interrupt CPU 0, which is always online. The microkernel has only MK_PINS vectors for them, so
 * a pin gets one when a driver first asks for its interrupt.
 *
 * The microkernel masks a level triggered pin at each interrupt, until MK_IRQ_ACK.
 */
#include <linux/acpi.h>
#include <linux/export.h>
#include <linux/irq.h>
#include <linux/irqdomain.h>
#include <linux/mutex.h>
#include "os-mk.h"

/* Drivers of ISA devices know their interrupts by these numbers. */
#define ISA_IRQS	16

/* A pin that has a vector. It is the chip data of its interrupt. */
static struct pin {
	unsigned int irq;
	int signal;	/* slot of the badged capability of vCPU 0 */
} pins[MK_PINS];
static unsigned int pins_used;
static DEFINE_MUTEX(pins_lock);

static struct irq_domain *domain;

enum acpi_irq_model_id acpi_irq_model = ACPI_IRQ_MODEL_IOAPIC;

static void pin_arrived(unsigned int bit)
{
	generic_handle_irq(pins[bit - MK_PENDING_PIN_BIT].irq);
}

static int open_pin(struct irq_data *data)
{
	unsigned int type = irqd_get_trigger_type(data), bit = MK_PENDING_PIN_BIT + pins_used;
	u64 flags = (type & IRQ_TYPE_LEVEL_MASK ? MK_IRQ_LEVEL : 0) |
		    (type & (IRQ_TYPE_LEVEL_LOW | IRQ_TYPE_EDGE_FALLING) ? MK_IRQ_LOW : 0);
	struct pin *pin = &pins[pins_used];
	int err;

	if (pins_used == MK_PINS)
		return -ENOSPC;
	if (!pin->signal) {
		err = mk_make_signal(0, bit);
		if (err < 0)
			return err;
		pin->signal = err;
	}
	err = mk_errno(mk_ask_root(MK_ROOT_PIN, pins_used, data->hwirq, flags, 0));
	if (err)
		return err;
	pin->irq = data->irq;
	data->chip_data = pin;
	mk_bit_handler(bit, pin_arrived);
	return mk_invoke(MK_LINUX_CAP_PIN + pins_used++, MK_IRQ_BIND, pin->signal, 0, 0, 0);
}

static int pin_request(struct irq_data *data)
{
	guard(mutex)(&pins_lock);
	return data->chip_data ? 0 : open_pin(data);
}

/* Nothing to do: an interrupt that comes now is not handled, and masks its pin. */
static void pin_mask(struct irq_data *data)
{
}

static void pin_unmask(struct irq_data *data)
{
	struct pin *pin = data->chip_data;

	mk_invoke(MK_LINUX_CAP_PIN + (pin - pins), MK_IRQ_ACK, 0, 0, 0, 0);
}

static int pin_retrigger(struct irq_data *data)
{
	struct pin *pin = data->chip_data;

	mk_signal(pin->signal);
	return true;
}

/* The first driver of a pin fixes its type for ever. */
static int pin_set_type(struct irq_data *data, unsigned int type)
{
	if (data->chip_data && type != irqd_get_trigger_type(data))
		return -EBUSY;
	irq_set_handler_locked(data, type & IRQ_TYPE_LEVEL_MASK ? handle_level_irq : handle_edge_irq);
	return IRQ_SET_MASK_OK;
}

static struct irq_chip pin_chip = {
	.name			= "MK-pin",
	.irq_request_resources	= pin_request,
	.irq_ack		= pin_mask,
	.irq_mask		= pin_mask,
	.irq_unmask		= pin_unmask,
	.irq_retrigger		= pin_retrigger,
	.irq_set_type		= pin_set_type,
};

static int pin_map(struct irq_domain *domain, unsigned int irq, irq_hw_number_t gsi)
{
	irq_set_chip(irq, &pin_chip);
	/* This is ISA's type. */
	return irq_set_irq_type(irq, IRQ_TYPE_EDGE_RISING);
}

static const struct irq_domain_ops pin_ops = {
	.map	= pin_map,
};

int acpi_register_gsi(struct device *dev, u32 gsi, int trigger, int polarity)
{
	unsigned int irq = irq_create_mapping(domain, gsi);

	if (!irq)
		return -ENOMEM;
	return irq_set_irq_type(irq, acpi_dev_get_irq_type(trigger, polarity)) ?: irq;
}
EXPORT_SYMBOL_GPL(acpi_register_gsi);

/* Other devices may share the pin, so it stays. */
void acpi_unregister_gsi(u32 gsi)
{
}
EXPORT_SYMBOL_GPL(acpi_unregister_gsi);

int acpi_gsi_to_irq(u32 gsi, unsigned int *irq)
{
	*irq = irq_create_mapping(domain, gsi);
	return *irq ? 0 : -ENOMEM;
}
EXPORT_SYMBOL_GPL(acpi_gsi_to_irq);

/* Each ISA interrupt as the MADT describes it (ACPI 6.5, 5.2.12.5), and one more for an SCI above them. */
static struct acpi_madt_interrupt_override wiring[ISA_IRQS + 1] __initdata;

static int __init read_override(union acpi_subtable_headers *header, const unsigned long end)
{
	struct acpi_madt_interrupt_override *entry = (void *)header;

	if (!BAD_MADT_ENTRY(entry, end) &&
	    (entry->source_irq < ISA_IRQS || entry->source_irq == acpi_gbl_FADT.sci_interrupt))
		wiring[min_t(u8, entry->source_irq, ISA_IRQS)] = *entry;
	return 0;
}

/* Where the MADT is silent, ACPI's own interrupt is a low level, and each other one a rising edge. */
static void __init wire(const struct acpi_madt_interrupt_override *entry, bool is_sci)
{
	u16 trigger = entry->inti_flags & ACPI_MADT_TRIGGER_MASK;
	u16 polarity = entry->inti_flags & ACPI_MADT_POLARITY_MASK;
	bool is_level = trigger ? trigger == ACPI_MADT_TRIGGER_LEVEL : is_sci;
	bool is_low = polarity ? polarity == ACPI_MADT_POLARITY_ACTIVE_LOW : is_sci;

	trigger = is_level ? ACPI_LEVEL_SENSITIVE : ACPI_EDGE_SENSITIVE;
	polarity = is_low ? ACPI_ACTIVE_LOW : ACPI_ACTIVE_HIGH;
	acpi_register_gsi(NULL, entry->global_irq, trigger, polarity);
	if (is_sci) {
		acpi_penalize_sci_irq(entry->global_irq, trigger, polarity);
		acpi_gbl_FADT.sci_interrupt = entry->global_irq;
	}
}

void __init mk_pins_init(void)
{
	unsigned int irq, sci = acpi_gbl_FADT.sci_interrupt;

	domain = irq_domain_create_tree(irq_domain_alloc_named_fwnode("mk-pins"), &pin_ops, NULL);
	if (!domain || irq_alloc_descs(1, 1, ISA_IRQS - 1, NUMA_NO_NODE) < 0)
		panic("no memory for the interrupts of pins");

	for (irq = 0; irq <= ISA_IRQS; irq++)
		wiring[irq].global_irq = irq < ISA_IRQS ? irq : sci;
	acpi_table_parse_madt(ACPI_MADT_TYPE_INTERRUPT_OVERRIDE, read_override, 0);
	for (irq = 1; irq < ISA_IRQS; irq++) {
		if (irq_find_mapping(domain, wiring[irq].global_irq))
			continue;
		irq_domain_associate(domain, irq, wiring[irq].global_irq);
		wire(&wiring[irq], false);
	}
	if (!acpi_gbl_reduced_hardware)
		wire(&wiring[min(sci, ISA_IRQS)], true);
}
