// SPDX-License-Identifier: GPL-2.0
/*
 * Reads and writes each page of a physical range, as a driver with a wrong pointer would. The
 * module's parameters then tell how many accesses have succeeded.
 *
 *   insmod stray.ko first=0x1000 last=0x1fff
 *   insmod stray.ko code=0xffffffffc0001000	the page of this kernel address
 *   insmod stray.ko				a page of its own
 */
#include <linux/mm.h>
#include <linux/module.h>
#include <linux/uaccess.h>
#include <linux/vmalloc.h>

static unsigned long first, last, code;
module_param(first, ulong, 0444);
module_param(last, ulong, 0444);
module_param(code, ulong, 0444);

static unsigned int pages, reads, writes;
module_param(pages, uint, 0444);
module_param(reads, uint, 0444);
module_param(writes, uint, 0444);

static bool write_word(u64 *word, u64 value)
{
	__put_kernel_nofault(word, &value, u64, refused);
	return true;
refused:
	return false;
}

/* A mapping of its own gets round the rights that Linux's page tables give the page. */
static int touch(struct page *page)
{
	u64 *word = vmap(&page, 1, VM_MAP, PAGE_KERNEL);
	u64 value;

	if (!word)
		return -ENOMEM;
	pages++;
	reads += !copy_from_kernel_nofault(&value, word, sizeof(value));
	writes += write_word(word, U64_MAX);
	vunmap(word);
	return 0;
}

static int __init stray_init(void)
{
	struct page *own;
	int err = 0;

	if (code)
		return touch(vmalloc_to_page((void *)code));
	if (last) {
		for (; first < last && !err; first += PAGE_SIZE)
			err = touch(pfn_to_page(PHYS_PFN(first)));
		return err;
	}
	own = alloc_page(GFP_KERNEL);
	if (!own)
		return -ENOMEM;
	err = touch(own);
	__free_page(own);
	return err;
}
module_init(stray_init);

static void __exit stray_exit(void)
{
}
module_exit(stray_exit);

MODULE_DESCRIPTION("Stray reads and writes, for the tests of the guard");
MODULE_LICENSE("GPL");
