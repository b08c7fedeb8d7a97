// SPDX-License-Identifier: GPL-2.0
/* Power-off, restart and panic: Linux reports each to the root task. */

#include <linux/acpi.h>
#include <linux/export.h>
#include <linux/init.h>
#include <linux/irqflags.h>
#include <linux/kmsg_dump.h>
#include <linux/panic_notifier.h>
#include <linux/pm.h>
#include <linux/reboot.h>
#include <asm/mk.h>
#include "os-mk.h"

void (*pm_power_off)(void);
EXPORT_SYMBOL(pm_power_off);

/* The call never returns, because the root task ends this Linux. */
static void __noreturn tell_root(u64 what, u64 writes)
{
	local_irq_disable();
	mk_invoke_status(MK_LINUX_CAP_ROOT, what, writes, 0, 0, 0);
	for (;;)
		mk_resume_linux(MK_RESUME_WAIT);
}

void machine_restart(char *command)
{
	tell_root(MK_ROOT_REBOOT, 0);
}

void machine_halt(void)
{
	tell_root(MK_ROOT_POWEROFF, 0);
}

void machine_power_off(void)
{
	do_kernel_power_off();
	machine_halt();
}

/* A port and its value, in the form of MK_MACHINE_EXIT */
static u64 write_to(const struct acpi_generic_address *control, u16 value)
{
	return control->address ? (u64)value << 16 | (u16)control->address : 0;
}

/* ACPICA is about to switch off. The microkernel does that write, after it has written its log. */
static int switch_off(u8 state, u32 first, u32 second)
{
	if (acpi_gbl_FADT.xpm1a_control_block.space_id == ACPI_ADR_SPACE_SYSTEM_IO)
		tell_root(MK_ROOT_POWEROFF, write_to(&acpi_gbl_FADT.xpm1a_control_block, first) |
					    write_to(&acpi_gbl_FADT.xpm1b_control_block, second) << 32);
	return 0;
}

static int panic_event(struct notifier_block *nb, unsigned long action, void *data)
{
	kmsg_dump(KMSG_DUMP_PANIC);
	tell_root(MK_ROOT_PANIC, 0);
	return NOTIFY_DONE;
}

static struct notifier_block panic_block = {
	.notifier_call	= panic_event,
	.priority	= INT_MIN, /* the last: it does not return */
};

static int __init reboot_init(void)
{
	atomic_notifier_chain_register(&panic_notifier_list, &panic_block);
	acpi_os_set_prepare_sleep(switch_off);
	return 0;
}
early_initcall(reboot_init);
