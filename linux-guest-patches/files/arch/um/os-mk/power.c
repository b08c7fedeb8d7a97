// SPDX-License-Identifier: GPL-2.0
/*
 * The power button. Linux's own drivers only tell a daemon of it, and a node runs none. So this
 * one starts the command of kernel.poweroff_cmd.
 */
#include <linux/acpi.h>
#include <linux/init.h>
#include <linux/reboot.h>
#include <acpi/button.h>

/* ACPI 6.5, 5.6.6 */
#define NOTIFY_PRESSED	0x80

static u32 pressed(void *unused)
{
	pr_info("The power button was pressed\n");
	orderly_poweroff(true);
	return ACPI_INTERRUPT_HANDLED;
}

static void notified(acpi_handle button, u32 event, void *unused)
{
	if (event == NOTIFY_PRESSED)
		pressed(NULL);
}

static acpi_status __init listen(acpi_handle button, u32 depth, void *unused, void **result)
{
	acpi_install_notify_handler(button, ACPI_DEVICE_NOTIFY, notified, NULL);
	return AE_OK;
}

/* A machine has its button in fixed registers, as a device of AML, or in both ways. */
static int __init power_init(void)
{
	if (acpi_disabled)
		return 0;
	if (!acpi_gbl_reduced_hardware && !(acpi_gbl_FADT.flags & ACPI_FADT_POWER_BUTTON))
		acpi_install_fixed_event_handler(ACPI_EVENT_POWER_BUTTON, pressed, NULL);
	acpi_get_devices(ACPI_BUTTON_HID_POWER, listen, NULL, NULL);
	return 0;
}
late_initcall(power_init);
