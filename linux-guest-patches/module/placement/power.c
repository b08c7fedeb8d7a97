// SPDX-License-Identifier: GPL-2.0
/*
 * Suspend, hibernation, restart, kexec and power-off. Linux stops only its own CPUs for these. A
 * compute core would lose its state in a sleep, and after kexec it would execute the memory of
 * the next kernel. The guard withdraws when the cores have stopped.
 */
#include <linux/delay.h>
#include <linux/reboot.h>
#include <linux/suspend.h>
#include "guard/trust.h"
#include "placement.h"

/* The end of the machine waits so many milliseconds for threads to leave their cores. */
#define TIMEOUT_MS	5000

static int on_sleep(struct notifier_block *block, unsigned long event, void *unused)
{
	unsigned int busy;

	switch (event) {
	case PM_SUSPEND_PREPARE:
	case PM_HIBERNATION_PREPARE:
	case PM_RESTORE_PREPARE:
		busy = decouple_close_pool(false);
		if (!busy) {
			decouple_guard_withdraw();
			/*
			 * Linux 7.3 spreads a virtio disk's interrupts wrongly if a CPU is offline
			 * during a sleep. The disk stands still at a later move of a core then.
			 */
			decouple_give_all_back();
			return NOTIFY_OK;
		}
		pr_err("decouple: the machine cannot sleep while a thread is decoupled on core %u: use recouple or tacet off --force\n",
		       busy);
		return notifier_from_errno(-EBUSY);
	default:
		/* No thread is decoupled at a lower level of trust than was asked for. */
		if (decouple_guard_launch())
			pr_err("decouple: no core starts without the guard: use tacet off, and tacet on\n");
		else
			decouple_open_pool();
		return NOTIFY_OK;
	}
}

static void send_threads_back(void)
{
	struct decouple_seat *seat;
	struct decouple_core *core;

	spin_lock(&decouple_lock);
	for_each_decouple_seat(seat, core)
		if (seat->task)
			decouple_send_back(seat);
	spin_unlock(&decouple_lock);
}

static int on_end(struct notifier_block *block, unsigned long event, void *unused)
{
	unsigned long end = jiffies + msecs_to_jiffies(TIMEOUT_MS);
	bool had_threads = !cpumask_empty(&decouple_occupied);
	unsigned int busy;

	while ((busy = decouple_close_pool(true))) {
		if (time_after(jiffies, end)) {
			pr_err("decouple: a thread does not leave core %u\n", busy);
			break;
		}
		send_threads_back();
		msleep(20);
	}
	decouple_guard_withdraw();
	if (!busy && had_threads)
		pr_warn("decouple: all compute cores are stopped; their threads are back on Linux\n");
	return NOTIFY_OK;
}

/* Linux's own notifier, with priority 0, switches CPU hotplug off. */
static struct notifier_block sleep_notifier = { .notifier_call = on_sleep, .priority = 1 };
static struct notifier_block end_notifier = { .notifier_call = on_end };

/* A registration fails only for a notifier that is registered already. */
void decouple_power_init(void)
{
	register_pm_notifier(&sleep_notifier);
	register_reboot_notifier(&end_notifier);
}

void decouple_power_exit(void)
{
	unregister_reboot_notifier(&end_notifier);
	unregister_pm_notifier(&sleep_notifier);
}
