// SPDX-License-Identifier: GPL-2.0
/*
 * The vDSO in a process: two pages of data, and right above them the code. Usually the first
 * page contains the time, and the second one is not mapped. In a time namespace, the first page
 * contains the namespace's offsets, and the second one the time.
 */
#include <linux/err.h>
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/sched.h>
#include <linux/slab.h>
#include <linux/time_namespace.h>
#include <linux/topology.h>
#include <vdso/datapage.h>
#include <asm/elf.h>
#include <asm/vdso/vsyscall.h>
#include <asm/vdso/vvar.h>

extern char vdso_start[], vdso_end[];

#define VVAR_BYTES	(2 * PAGE_SIZE)

/* The shared data page. It is static because timekeeping writes to it from early boot on. */
static union {
	struct mk_vvar vvar;
	u8 page[PAGE_SIZE];
} time_page __page_aligned_data;
struct vdso_data *um_vdso_data = time_page.vvar.data;

static unsigned long vdso_bytes;

static vm_fault_t vvar_fault(const struct vm_special_mapping *sm,
			     struct vm_area_struct *vma, struct vm_fault *vmf)
{
	struct page *offsets = find_timens_vvar_page(vma);
	struct page *page = virt_to_page(&time_page);

	if (vmf->pgoff > (offsets ? 1 : 0))
		return VM_FAULT_SIGBUS;
	if (offsets && !vmf->pgoff)
		page = offsets;
	return vmf_insert_pfn(vma, vmf->address, page_to_pfn(page));
}

static struct vm_special_mapping vvar_mapping = {
	.name	= "[vvar]",
	.fault	= vvar_fault,
};

#ifdef CONFIG_TIME_NS
struct vdso_data *arch_get_vdso_data(void *page)
{
	return ((struct mk_vvar *)page)->data;
}

/* Unmaps the old data pages of @task's process. The next access faults, and finds the new ones. */
int vdso_join_timens(struct task_struct *task, struct time_namespace *ns)
{
	struct mm_struct *mm = task->mm;
	struct vm_area_struct *vma;
	VMA_ITERATOR(vmi, mm, 0);

	mmap_read_lock(mm);
	for_each_vma(vmi, vma)
		if (vma_is_special_mapping(vma, &vvar_mapping))
			zap_vma_pages(vma);
	mmap_read_unlock(mm);
	return 0;
}
#endif

static struct vm_special_mapping vdso_mapping = {
	.name	= "[vdso]",
};

static int __init init_vdso(void)
{
	unsigned long count = (vdso_end - vdso_start) >> PAGE_SHIFT;
	struct page **pages = kcalloc(count + 1, sizeof(*pages), GFP_KERNEL);
	unsigned int cpu;

	if (!pages)
		return -ENOMEM;
	for (unsigned long i = 0; i < count; i++)
		pages[i] = virt_to_page(vdso_start + i * PAGE_SIZE);
	for_each_possible_cpu(cpu)
		time_page.vvar.node[cpu] = cpu_to_node(cpu);
	vdso_mapping.pages = pages;
	vdso_bytes = count << PAGE_SHIFT;
	return 0;
}
subsys_initcall(init_vdso);

int arch_setup_additional_pages(struct linux_binprm *bprm, int uses_interp)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	unsigned long start;
	int err;

	if (!vdso_bytes)
		return 0;

	if (mmap_write_lock_killable(mm))
		return -EINTR;

	start = get_unmapped_area(NULL, 0, VVAR_BYTES + vdso_bytes, 0, 0);
	err = start;
	if (IS_ERR_VALUE(start))
		goto out;

	vma = _install_special_mapping(mm, start, VVAR_BYTES,
				       VM_READ | VM_MAYREAD | VM_DONTDUMP |
				       VM_PFNMAP,
				       &vvar_mapping);
	err = PTR_ERR_OR_ZERO(vma);
	if (err)
		goto out;

	vma = _install_special_mapping(mm, start + VVAR_BYTES, vdso_bytes,
				       VM_READ | VM_EXEC | VM_MAYREAD |
				       VM_MAYWRITE | VM_MAYEXEC,
				       &vdso_mapping);
	err = PTR_ERR_OR_ZERO(vma);
	if (!err)
		mm->context.vdso = start + VVAR_BYTES;
out:
	mmap_write_unlock(mm);
	return err;
}
