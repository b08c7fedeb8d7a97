// SPDX-License-Identifier: GPL-2.0
/*
 * Leaves an interrupt in service on CPU 1, as if QEMU had lost its EOI. That CPU then gets no
 * interrupt from its timer or from a device.
 */
#include <linux/module.h>
#include <linux/objtool.h>
#include <asm/apic.h>
#include <asm/desc.h>

/* In the timer's priority class, and above the vectors that a small machine gives to devices. */
#define VECTOR	0xe0

static gate_desc gates[IDT_ENTRIES];

static void notrace __attribute__((naked)) return_without_eoi(void)
{
	asm("iretq");
}
STACK_FRAME_NON_STANDARD(return_without_eoi);

static int lose_eoi(void *unused)
{
	struct desc_ptr idt, own = { sizeof(gates) - 1, (unsigned long)gates };

	store_idt(&idt);
	memcpy(gates, (void *)idt.address, sizeof(gates));
	pack_gate(&gates[VECTOR], GATE_INTERRUPT, (unsigned long)return_without_eoi, 0, 0,
		  __KERNEL_CS);
	native_load_idt(&own);
	apic->send_IPI_self(VECTOR);
	while (!(apic->read(APIC_ISR + VECTOR / 32 * 0x10) & BIT(VECTOR % 32)))
		cpu_relax();
	native_load_idt(&idt);
	return 0;
}

static int __init deaf_init(void)
{
	return smp_call_on_cpu(1, lose_eoi, NULL, false);
}
module_init(deaf_init);

MODULE_DESCRIPTION("Loses the EOI of an interrupt, for a test");
MODULE_LICENSE("GPL");
