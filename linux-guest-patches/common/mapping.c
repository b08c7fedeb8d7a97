// SPDX-License-Identifier: GPL-2.0
/*
 * Mappings that only the driver may make.
 *
 * Windows and XPMEM show memory of another process by its page frame numbers. Such a mapping holds
 * no reference to its pages, so it is safe only at the moment, and within the bounds, that the driver
 * has checked. But a program can reach a mapped file's mmap() again, even without a descriptor:
 * remap_file_pages() calls it with an offset of the program's choice, at any later time.
 *
 * So such a file does not know how to map its pages. The function that fills a mapping is an
 * argument of decouple_map(), and is valid for the calling thread until that call returns. The
 * file's own mmap() only looks for such a call, and refuses if there is none.
 *
 * docs/driver-files.md lists all files and mappings of the driver.
 */
#include <linux/fs.h>
#include <linux/list.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include "decouple.h"

/* A call of decouple_map() that is under way. It lives on the caller's stack. */
struct request {
	struct list_head list;
	struct task_struct *task;
	struct file *file;
	decouple_filler *fill;
};

static LIST_HEAD(requests);
static DEFINE_SPINLOCK(requests_lock);

/* The function with which current is mapping @file, or NULL. */
static decouple_filler *filler_of(struct file *file)
{
	decouple_filler *fill = NULL;
	struct request *request;

	spin_lock(&requests_lock);
	list_for_each_entry(request, &requests, list)
		if (request->task == current && request->file == file)
			fill = request->fill;
	spin_unlock(&requests_lock);
	return fill;
}

/* The operation mmap() of each file that only the driver maps. */
int decouple_fill_mapping(struct file *file, struct vm_area_struct *vma)
{
	decouple_filler *fill = filler_of(file);

	if (!fill)
		return -EINVAL;
	/* With VM_IO, MADV_DOFORK cannot hand the mapping to a child either. */
	vm_flags_set(vma, VM_IO | VM_PFNMAP | VM_DONTCOPY | VM_DONTEXPAND | VM_DONTDUMP);
	return fill(file, vma);
}

/*
 * The operation get_unmapped_area() of a file whose mapping must stay at its fixed address. Linux
 * asks here before mremap() or remap_file_pages() takes the old mapping away.
 */
unsigned long decouple_keep_address(struct file *file, unsigned long address, unsigned long size,
				    unsigned long offset, unsigned long flags)
{
	return filler_of(file) && flags & MAP_FIXED ? address : -EINVAL;
}

/**
 * decouple_map() - map a file for current, shared
 * @file: a file whose mmap() is decouple_fill_mapping()
 * @place: the address, the part of the file and the rights, as for mmap()
 * @fill: enters the pages or sets the mapping's operations
 *
 * Return: the address of the mapping, or a negative error.
 */
unsigned long decouple_map(struct file *file, const struct decouple_extent *place,
			   decouple_filler *fill)
{
	struct request request = { .task = current, .file = file, .fill = fill };
	unsigned long address;

	spin_lock(&requests_lock);
	list_add(&request.list, &requests);
	spin_unlock(&requests_lock);
	address = vm_mmap(file, place->address, place->size, place->prot, MAP_SHARED | place->flags,
			  place->offset);
	spin_lock(&requests_lock);
	list_del(&request.list);
	spin_unlock(&requests_lock);
	return address;
}
