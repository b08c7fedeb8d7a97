/* SPDX-License-Identifier: GPL-2.0 */
/* ACPI includes this file and needs nothing of it. That of x86 does not fit here. */
