// SPDX-License-Identifier: GPL-2.0
/*
 * Starts a core that Linux has left as a compute core. This takes INIT and SIPI, as at the start of
 * the machine. Linux takes the core back in the same way.
 */
#include <linux/delay.h>
#include <linux/gfp.h>
#include <linux/mm.h>
#include <linux/smp.h>
#include <asm/apic.h>
#include <asm/desc.h>
#include <asm/fpu/xcr.h>
#include <asm/msr.h>
#include <asm/trapnr.h>
#include "decouple.h"
#include "own.h"

/*
 * The bits of Linux's CR4 that a compute core takes over. Others need what its code lacks, such as
 * ENDBR for CET, or belong to the thread that happens to start the core.
 */
#define CR4_TAKEN	(X86_CR4_DE | X86_CR4_PSE | X86_CR4_PAE | X86_CR4_MCE | X86_CR4_OSFXSR | \
			 X86_CR4_OSXMMEXCPT | X86_CR4_UMIP | X86_CR4_LA57 | X86_CR4_FSGSBASE | \
			 X86_CR4_OSXSAVE | X86_CR4_SMEP | X86_CR4_SMAP | X86_CR4_PKE)

/* The top-level page table for the start: Linux's kernel half, and the first 2 MiB, mapped 1:1. */
static u64 *start_top;
static gate_desc *vectors;
/* The content of LAUNCH_PAGE while a core starts. Linux might keep its own start code there. */
static char saved_page[PAGE_SIZE];

/* Maps the first 2 MiB, by the first entry of each level. */
static int map_start(void)
{
	unsigned int levels = pgtable_l5_enabled() ? 3 : 2;
	u64 *table = start_top;

	while (levels--) {
		u64 *next = (u64 *)get_zeroed_page(GFP_KERNEL);

		if (!next)
			return -ENOMEM;
		table[0] = __pa(next) | _PAGE_PRESENT | _PAGE_RW;
		table = next;
	}
	table[0] = _PAGE_PRESENT | _PAGE_RW | _PAGE_PSE;
	return 0;
}

void decouple_launch_exit(void)
{
	unsigned int levels = pgtable_l5_enabled() ? 4 : 3;
	u64 *table = start_top;

	while (table && levels--) {
		u64 entry = table[0];

		free_page((unsigned long)table);
		table = entry & _PAGE_PRESENT && !(entry & _PAGE_PSE) ? __va(entry & PTE_PFN_MASK) : NULL;
	}
	start_top = NULL;
}

int decouple_launch_init(void)
{
	unsigned int i;
	int err = -ENOMEM;

	if (!page_is_ram(PHYS_PFN(LAUNCH_PAGE))) {
		pr_err("decouple: not started: the firmware keeps the page %#x, in which cores start\n",
		       LAUNCH_PAGE);
		return -ENODEV;
	}
	/* A core loads this table while it is still in 32-bit mode. */
	start_top = (u64 *)get_zeroed_page(GFP_KERNEL | GFP_DMA32);
	vectors = decouple_own_pages(PAGE_SIZE);
	if (start_top && vectors) {
		decouple_copy_kernel_half(start_top);
		err = map_start();
	}
	if (err) {
		decouple_launch_exit();
		return err;
	}
	for (i = 0; i < 256; i++)
		pack_gate(&vectors[i], GATE_INTERRUPT, (u64)resident_vectors + 16 * i, 0, 0,
			  __KERNEL_CS);
	/* The NMI has the first stack of the TSS. */
	pack_gate(&vectors[X86_TRAP_NMI], GATE_INTERRUPT, (u64)resident_nmi, 0, 1, __KERNEL_CS);
	return 0;
}

/* The TSS contains the addresses at which the processor pushes registers when the thread stops. */
static void make_tss(struct resident *r)
{
	struct resident_own *own = &r->own;
	u64 base = (u64)&own->tss;

	own->tss.sp0 = (u64)(&r->regs + 1);
	own->self = r;
	own->tss.ist[0] = (u64)&own->self;
	own->tss.io_bitmap_base = sizeof(own->tss);
	own->gdt[GDT_ENTRY_TSS] = 0x0000890000000000 | (sizeof(own->tss) - 1) |
				  (base & 0xffffff) << 16 | (base >> 24 & 0xff) << 56;
	own->gdt[GDT_ENTRY_TSS + 1] = base >> 32;
}

/**
 * decouple_make_resident() - make the structure of a compute core, with its tables and stacks
 * @cpu: the core's number
 *
 * Return: the structure, which lives as long as the module; or NULL.
 */
struct resident *decouple_make_resident(unsigned int cpu)
{
	struct resident *r = decouple_own_pages(sizeof(*r));

	if (!r)
		return NULL;
	r->own.kernel_cr3 = decouple_own_table();
	if (!r->own.kernel_cr3)
		return NULL;
	memcpy(r->own.gdt, get_cpu_gdt_ro(cpu), sizeof(r->own.gdt));
	make_tss(r);
	r->own.idt = (struct desc_ptr) { PAGE_SIZE - 1, (u64)vectors };
	r->x2apic = x2apic_enabled();

	r->own.cr0 = read_cr0();
	r->own.cr4 = __read_cr4() & CR4_TAKEN;
	rdmsrl(MSR_EFER, r->own.efer);
	rdmsrl(MSR_IA32_CR_PAT, r->own.pat);
	r->own.xcr0 = xgetbv(XCR_XFEATURE_ENABLED_MASK);
	/* PKRU travels with each trap, because system calls obey it. */
	r->xstate_mask = r->own.xcr0 & ~XFEATURE_MASK_PKRU;
	r->own.tsc_aux = vdso_encode_cpunode(cpu, cpu_to_node(cpu));
	r->has_pkru = r->own.cr4 & X86_CR4_PKE;
	r->has_xfd = boot_cpu_has(X86_FEATURE_XFD);
	r->has_spec_ctrl = boot_cpu_has(X86_FEATURE_MSR_SPEC_CTRL);
	r->has_ibpb = boot_cpu_has(X86_FEATURE_IBPB);
	return r;
}

/**
 * decouple_send() - send an interrupt to a core
 * @what: the lower half of the APIC's command register
 * @cpu: the core's number
 */
void decouple_send(u32 what, unsigned int cpu)
{
	unsigned long flags;

	/* Interrupt handlers must not send between the wait and the command. */
	local_irq_save(flags);
	/* The x2APIC's command does not wait for earlier stores, which the core must see. */
	weak_wrmsr_fence();
	if (apic->wait_icr_idle)
		apic->wait_icr_idle();
	apic->icr_write(what, per_cpu(x86_cpu_to_apicid, cpu));
	local_irq_restore(flags);
}

static void send_init(unsigned int cpu)
{
	decouple_send(APIC_INT_LEVELTRIG | APIC_INT_ASSERT | APIC_DM_INIT, cpu);
	msleep(10);
	decouple_send(APIC_INT_LEVELTRIG | APIC_DM_INIT, cpu);
}

static void fill_word(char *page, const char *word, u64 value)
{
	*(u64 *)(page + (word - launch_page)) = value;
}

/**
 * decouple_launch() - start a core that Linux has left
 * @r: the core's structure
 * @cpu: the core's number
 *
 * One core starts at a time, and no CPU of Linux starts meanwhile: the caller holds the locks.
 *
 * Return: 0, or -EIO: the core did not start.
 */
int decouple_launch(struct resident *r, unsigned int cpu)
{
	char *page = __va(LAUNCH_PAGE);
	int i, tries;

	r->state = RESIDENT_IDLE;
	r->halted = 0;
	r->table = 0;
	r->holds_xstate = 0;
	r->stop = 0;

	memcpy(saved_page, page, PAGE_SIZE);
	memcpy(page, launch_page, launch_page_end - launch_page);
	fill_word(page, launch_cr4, X86_CR4_PAE | (pgtable_l5_enabled() ? X86_CR4_LA57 : 0));
	fill_word(page, launch_cr3, __pa(start_top));
	fill_word(page, launch_core, (u64)r);
	fill_word(page, launch_stack, (u64)r->own.stack + sizeof(r->own.stack));
	send_init(cpu);
	/* Further SIPIs are for processors that missed the first one, and for slow hosts. */
	for (tries = 0; tries < 25 && !READ_ONCE(r->alive); tries++) {
		decouple_send(APIC_DM_STARTUP | LAUNCH_PAGE >> 12, cpu);
		for (i = 0; i < 1000 && !READ_ONCE(r->alive); i++)
			usleep_range(200, 400);
	}
	if (!READ_ONCE(r->alive)) {
		/* The core must not start later, when the page has its old content. */
		send_init(cpu);
		r->alive = 0;
		pr_err("decouple: core %u does not start\n", cpu);
	}
	memcpy(page, saved_page, PAGE_SIZE);
	return READ_ONCE(r->alive) ? 0 : -EIO;
}

/* Stops the core until this module or Linux starts it again. */
void decouple_park(struct resident *r, unsigned int cpu)
{
	if (!r->alive)
		return;
	send_init(cpu);
	r->table = 0;
	r->holds_xstate = 0;
	r->alive = 0;
}
