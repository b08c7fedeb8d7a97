// SPDX-License-Identifier: GPL-2.0
/*
 * A compute core gets a copy of its process's local descriptor table.
 */
#include <asm/mmu_context.h>
#include "thread.h"

/* In the type of a descriptor. */
#define IS_CODE	8

/**
 * decouple_copy_ldt() - check the table of a process, and copy it
 * @mm: the process's address space
 * @link: the link of a core that waits for an answer, or NULL for the check alone
 *
 * Return: false for a table that is too long, or has a segment for 16-bit or 32-bit code.
 */
bool decouple_copy_ldt(struct mm_struct *mm, struct mk_link *link)
{
	bool fits = true;
#ifdef CONFIG_MODIFY_LDT_SYSCALL
	unsigned int i, entries;
	struct ldt_struct *ldt;

	if (!READ_ONCE(mm->context.ldt) && !(link && link->ldt_entries))
		return true;
	down_read(&mm->context.ldt_usr_sem);
	ldt = mm->context.ldt;
	entries = ldt ? ldt->nr_entries : 0;
	for (i = 0; fits && i < entries; i++)
		fits = i < ARRAY_SIZE(link->ldt) && !(ldt->entries[i].type & IS_CODE);
	if (fits && link) {
		memset(link->ldt, 0, sizeof(link->ldt));
		if (ldt)
			memcpy(link->ldt, ldt->entries, entries * LDT_ENTRY_SIZE);
		link->ldt_entries = entries;
	}
	up_read(&mm->context.ldt_usr_sem);
#endif
	return fits;
}
