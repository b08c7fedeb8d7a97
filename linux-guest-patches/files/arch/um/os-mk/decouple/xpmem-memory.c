// SPDX-License-Identifier: GPL-2.0
/*
 * The memory behind /dev/xpmem: a file that is mapped by other processes and shows the
 * owner's memory. Each fault maps the owner's present pages, without pinning them. Before
 * the owner gives up a page, the page is removed from all these mappings, and their next
 * access faults again.
 */
#include <linux/anon_inodes.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/lockdep.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/mmu_notifier.h>
#include <linux/refcount.h>
#include <linux/sched/mm.h>
#include <linux/slab.h>
#include "decouple.h"
#include "xpmem.h"

/* Most pages that one fault maps. */
#define AROUND	16UL

struct segment {
	struct mmu_interval_notifier notifier;	/* the owner and its memory */
	refcount_t files;
	struct address_space *places;	/* all mappings; NULL while there can be none */
	spinlock_t lock;	/* orders new page table entries against the owner's changes */
	bool gone;
};

/*
 * Removes pages from all mappings of a segment. This calls the MMU notifiers of the mapping
 * processes, and so owner_changes() for segments that they own. These segments need no
 * change: get_pages() never takes pages from a mapping of another segment. And processes
 * may map each other's memory in a circle, so the calls might never end. Therefore
 * owner_changes() returns at once while unmaps_places is set.
 */
static void unmap_places(struct segment *segment, unsigned long offset, unsigned long size)
{
	struct address_space *places = READ_ONCE(segment->places);

	if (!places)
		return;
	/*
	 * lockdep treats the locks of all files' mappings as one, and would report a deadlock.
	 * xpmem_prepare() rules it out.
	 */
	lockdep_off();
	current->thread.unmaps_places = true;
	unmap_mapping_range(places, offset, size, 0);
	current->thread.unmaps_places = false;
	lockdep_on();
}

static bool owner_changes(struct mmu_interval_notifier *notifier,
			  const struct mmu_notifier_range *range, unsigned long seq)
{
	struct segment *segment = container_of(notifier, struct segment, notifier);
	unsigned long start = notifier->interval_tree.start;
	unsigned long first = max(range->start, start);
	unsigned long last = min(range->end - 1, notifier->interval_tree.last);

	if (current->thread.unmaps_places)
		return true;
	if (!mmu_notifier_range_blockable(range))
		return false;
	spin_lock(&segment->lock);
	mmu_interval_set_seq(notifier, seq);
	if (range->event == MMU_NOTIFY_RELEASE)
		segment->gone = true;
	spin_unlock(&segment->lock);
	unmap_places(segment, first - start, last - first + 1);
	return true;
}

static const struct mmu_interval_notifier_ops notifier_ops = {
	.invalidate = owner_changes,
};

void xpmem_revoke(struct file *memory)
{
	struct segment *segment = memory->private_data;

	spin_lock(&segment->lock);
	segment->gone = true;
	spin_unlock(&segment->lock);
	unmap_places(segment, 0, 0);
}

/* A fault also maps pages before its address, because memcpy() often reads backwards. */
static unsigned long first_around(struct vm_fault *vmf)
{
	return max(ALIGN_DOWN(vmf->address, AROUND * PAGE_SIZE), vmf->vma->vm_start);
}

/* Number of pages that a fault maps from the address @first on. All lie in one page table. */
static unsigned long count_from(struct vm_fault *vmf, unsigned long first)
{
	unsigned long end = min(ALIGN(first + 1, AROUND * PAGE_SIZE), vmf->vma->vm_end);

	return (end - first) >> PAGE_SHIFT;
}

/*
 * Brings in the owner's page at @wanted, and gets up to @count pages that the owner has from
 * @address on. Two processes that fault in each other's memory must not deadlock. So if the owner's
 * mmap lock is taken, the function first releases the lock of the faulting process, waits for the
 * owner's, and has the fault repeated (-EAGAIN).
 */
static long get_pages(struct vm_fault *vmf, struct mm_struct *mm, unsigned long wanted,
		      unsigned long address, unsigned long count, struct page **pages)
{
	unsigned int write = vmf->flags & FAULT_FLAG_WRITE ? FOLL_WRITE : 0;
	long n;

	if (!mmap_read_trylock(mm)) {
		if (!fault_flag_allow_retry_first(vmf->flags))
			return 0;
		release_fault_lock(vmf);
		if (!mmap_read_lock_killable(mm))
			mmap_read_unlock(mm);
		return -EAGAIN;
	}
	/* Linux would warn of an address below a stack. */
	n = -EFAULT;
	if (vma_lookup(mm, wanted))
		n = get_user_pages_remote(mm, wanted, 1, write, pages, NULL);
	if (n > 0) {
		put_page(pages[0]);
		/* A fault on a neighbour would give the owner pages that nobody has asked for. */
		n = !vma_lookup(mm, address) ? 0 :
		    get_user_pages_remote(mm, address, count, write | FOLL_NOFAULT, pages, NULL);
		n = max(n, 0L);
	}
	mmap_read_unlock(mm);
	return n;
}

static vm_fault_t enter_pages(struct vm_fault *vmf, unsigned long first, struct page **pages,
			      long n)
{
	/* vm_page_prot would not do: it is read-only while first writes must be noticed. */
	unsigned long prot = pgprot_val(vm_get_page_prot(vmf->vma->vm_flags));
	vm_fault_t ret = VM_FAULT_NOPAGE;
	long i;

	/* The first write must fault: until then the page may be shared (copy on write). */
	prot = vmf->flags & FAULT_FLAG_WRITE ? prot | _PAGE_DIRTY : prot & ~_PAGE_RW;
	for (i = 0; i < n && ret == VM_FAULT_NOPAGE; i++)
		ret = vmf_insert_pfn_prot(vmf->vma, first + (i << PAGE_SHIFT),
					  page_to_pfn(pages[i]), __pgprot(prot));
	return ret;
}

static vm_fault_t fault_in(struct vm_fault *vmf, struct segment *segment, struct mm_struct *mm)
{
	unsigned long address = segment->notifier.interval_tree.start +
				(vmf->pgoff << PAGE_SHIFT);
	unsigned long seq = mmu_interval_read_begin(&segment->notifier);
	unsigned long first = first_around(vmf), before = vmf->address - first;
	vm_fault_t ret = VM_FAULT_NOPAGE;
	struct page *pages[AROUND];
	long n;

	/* Allocate the page table now: it cannot be done under the spinlock below. */
	if (pte_alloc(vmf->vma->vm_mm, vmf->pmd))
		return VM_FAULT_OOM;
	n = get_pages(vmf, mm, address, address - before, count_from(vmf, first), pages);
	/* The owner may lack an earlier page, or the right to write there. */
	if (before && n >= 0 && n <= (long)(before >> PAGE_SHIFT)) {
		release_pages(pages, n);
		first = vmf->address;
		n = get_pages(vmf, mm, address, address, count_from(vmf, first), pages);
	}
	if (n == -EAGAIN)
		return VM_FAULT_RETRY;
	if (n < 0)
		return n == -ENOMEM ? VM_FAULT_OOM : VM_FAULT_SIGBUS;
	spin_lock(&segment->lock);
	if (segment->gone)
		ret = VM_FAULT_SIGBUS;
	else if (!mmu_interval_read_retry(&segment->notifier, seq))
		ret = enter_pages(vmf, first, pages, n);
	spin_unlock(&segment->lock);
	release_pages(pages, n);
	return ret;
}

static vm_fault_t memory_fault(struct vm_fault *vmf)
{
	struct segment *segment = vmf->vma->vm_file->private_data;
	struct mm_struct *mm = segment->notifier.mm;
	vm_fault_t ret;

	if (!mmget_not_zero(mm))
		return VM_FAULT_SIGBUS;
	ret = fault_in(vmf, segment, mm);
	/* The last mmput() takes locks that are held here, so leave it to a worker. */
	mmput_async(mm);
	return ret;
}

/*
 * Called at the first write to a page that was only read so far. It maps the pages for
 * writing at once. If it only removed the old ones, an instruction that reads before it
 * writes would map them read-only again, and fault for ever.
 */
static vm_fault_t memory_written(struct vm_fault *vmf)
{
	unsigned long first = first_around(vmf);

	zap_vma_ptes(vmf->vma, first, count_from(vmf, first) << PAGE_SHIFT);
	/* The caller of pfn_mkwrite() cannot repeat the fault. */
	vmf->flags &= ~FAULT_FLAG_ALLOW_RETRY;
	return memory_fault(vmf);
}

static const struct vm_operations_struct memory_ops = {
	.fault		= memory_fault,
	.pfn_mkwrite	= memory_written,
};

/* xpmem_map() has checked that the mapping lies within the segment. */
static int attach_memory(struct file *file, struct vm_area_struct *vma)
{
	vma->vm_ops = &memory_ops;
	return 0;
}

static void put_segment(struct segment *segment)
{
	if (!refcount_dec_and_test(&segment->files))
		return;
	mmu_interval_notifier_remove(&segment->notifier);
	kfree(segment);
}

static int memory_release(struct inode *inode, struct file *file)
{
	put_segment(file->private_data);
	return 0;
}

static const struct file_operations memory_fops = {
	.owner		= THIS_MODULE,
	.mmap		= decouple_fill_mapping,
	.release	= memory_release,
	.llseek		= noop_llseek,
};

struct file *xpmem_share(unsigned long start, unsigned long size)
{
	struct segment *segment = kzalloc(sizeof(*segment), GFP_KERNEL_ACCOUNT);
	struct file *file;
	int err;

	if (!segment)
		return ERR_PTR(-ENOMEM);
	refcount_set(&segment->files, 1);
	spin_lock_init(&segment->lock);
	err = mmu_interval_notifier_insert(&segment->notifier, current->mm, start, size,
					   &notifier_ops);
	if (err) {
		kfree(segment);
		return ERR_PTR(err);
	}
	/* The file needs its own inode, so that f_mapping has the mappings of this segment only. */
	file = anon_inode_create_getfile("[xpmem]", &memory_fops, segment, O_RDWR, NULL);
	if (IS_ERR(file))
		put_segment(segment);
	else
		WRITE_ONCE(segment->places, file->f_mapping);
	return file;
}

struct file *xpmem_reopen(struct file *memory, bool write)
{
	struct segment *segment = memory->private_data;
	struct file *file = alloc_file_clone(memory, write ? O_RDWR : O_RDONLY, &memory_fops);

	if (!IS_ERR(file)) {
		refcount_inc(&segment->files);
		file->private_data = segment;
	}
	return file;
}

int xpmem_prepare(struct mm_struct *mm)
{
	int err = 0;

	mmap_write_lock(mm);
	if (!mm->notifier_subscriptions)
		err = __mmu_notifier_register(NULL, mm);
	mmap_write_unlock(mm);
	return err == -EINTR ? -ERESTARTSYS : err;
}

unsigned long xpmem_map(struct file *memory, unsigned long offset, unsigned long size,
			unsigned long address)
{
	struct segment *segment = memory->private_data;
	struct decouple_extent place = {
		.address = address, .offset = offset, .size = size, .flags = address ? MAP_FIXED : 0,
		.prot = PROT_READ | (memory->f_mode & FMODE_WRITE ? PROT_WRITE : 0),
	};
	unsigned long length = segment->notifier.interval_tree.last + 1 -
			       segment->notifier.interval_tree.start;

	if (size > length || offset > length - size)
		return -EINVAL;
	if (READ_ONCE(segment->gone))
		return -ESRCH;
	if (address)
		return decouple_map(memory, &place, attach_memory);
	address = decouple_map_aside(memory, place, attach_memory);
	/* A segment with all of a process's memory may be too large for the driver's area. */
	return address == -ENOMEM ? decouple_map(memory, &place, attach_memory) : address;
}

/*
 * Finds the caller's first mapping of @memory, or of any segment if that is NULL, that ends
 * above @address.
 */
static bool find_area(unsigned long address, struct file *memory, unsigned long *start,
		      unsigned long *end)
{
	struct mm_struct *mm = current->mm;
	VMA_ITERATOR(vmi, mm, address);
	struct vm_area_struct *vma;
	bool found = false;

	mmap_read_lock(mm);
	for_each_vma(vmi, vma) {
		found = vma->vm_ops == &memory_ops && (!memory || vma->vm_file == memory);
		if (found) {
			*start = vma->vm_start;
			*end = vma->vm_end;
			break;
		}
	}
	mmap_read_unlock(mm);
	return found;
}

int xpmem_unmap(unsigned long address)
{
	unsigned long start, end;

	/* As with the original driver, a second detach is no error. */
	if (!find_area(address, NULL, &start, &end) || address < start)
		return 0;
	return vm_munmap(start, end - start);
}

void xpmem_unmap_file(struct file *memory)
{
	unsigned long start, end = 0;

	while (find_area(end, memory, &start, &end))
		vm_munmap(start, end - start);
}
