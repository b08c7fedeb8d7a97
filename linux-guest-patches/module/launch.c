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

#define STACK_ORDER	2
/* Index of a word near the end of the stack's page, at an address that is a multiple of 16 */
#define NMI_STACK_TOP	(PAGE_SIZE / 8 - 2)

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

static u64 *own_page(void)
{
	return (u64 *)get_zeroed_page(GFP_KERNEL);
}

static u64 *linux_top(void)
{
	return __va(__read_cr3() & CR3_ADDR_MASK);
}

/* Maps the first 2 MiB, by the first entry of each level. */
static int map_start(void)
{
	unsigned int levels = pgtable_l5_enabled() ? 3 : 2;
	u64 *table = start_top;

	while (levels--) {
		u64 *next = own_page();

		if (!next)
			return -ENOMEM;
		table[0] = __pa(next) | _PAGE_PRESENT | _PAGE_RW;
		table = next;
	}
	table[0] = _PAGE_PRESENT | _PAGE_RW | _PAGE_PSE;
	return 0;
}

static void unmap_start(void)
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

/* @stack: 0, or the number of a stack in the TSS */
static void set_vector(unsigned int vector, u64 entry, unsigned int stack)
{
	vectors[vector] = (gate_desc) {
		.offset_low = entry,
		.segment = __KERNEL_CS,
		.bits = { .ist = stack, .type = GATE_INTERRUPT, .p = 1 },
		.offset_middle = entry >> 16,
		.offset_high = entry >> 32,
	};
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
	vectors = (gate_desc *)own_page();
	if (start_top && vectors) {
		memcpy(start_top + 256, linux_top() + 256, PAGE_SIZE / 2);
		err = map_start();
	}
	if (err) {
		decouple_launch_exit();
		return err;
	}
	for (i = 0; i < 256; i++)
		set_vector(i, (u64)resident_vectors + 16 * i, 0);
	set_vector(X86_TRAP_NMI, (u64)resident_nmi, 1);
	return 0;
}

void decouple_launch_exit(void)
{
	unmap_start();
	free_page((unsigned long)vectors);
	vectors = NULL;
}

/* The TSS contains the addresses at which the processor pushes registers when the thread stops. */
static void make_tss(struct resident *r)
{
	struct x86_hw_tss *tss = (void *)r->tss;
	u64 base = (u64)tss;

	tss->sp0 = (u64)(&r->regs + 1);
	/* The word at the top of the NMI's stack leads resident_nmi to struct resident. */
	r->nmi_stack[NMI_STACK_TOP] = (u64)r;
	tss->ist[0] = (u64)&r->nmi_stack[NMI_STACK_TOP];
	tss->io_bitmap_base = sizeof(*tss);
	r->gdt[GDT_ENTRY_TSS] = 0x0000890000000000 | (sizeof(*tss) - 1) |
				(base & 0xffffff) << 16 | (base >> 24 & 0xff) << 56;
	r->gdt[GDT_ENTRY_TSS + 1] = base >> 32;
}

/**
 * decouple_init_core() - allocate the tables and stacks of a compute core
 * @r: the core's structure, zeroed
 * @cpu: the core's number
 *
 * Return: 0 or -ENOMEM. Call decouple_free_core() in both cases.
 */
int decouple_init_core(struct resident *r, unsigned int cpu)
{
	u64 *kernel = own_page();

	r->kernel_cr3 = kernel ? __pa(kernel) : 0;
	r->gdt = own_page();
	r->tss = (u8 *)own_page();
	r->stack = __get_free_pages(GFP_KERNEL | __GFP_ZERO, STACK_ORDER);
	r->nmi_stack = own_page();
	if (!kernel || !r->gdt || !r->tss || !r->stack || !r->nmi_stack)
		return -ENOMEM;
	memcpy(kernel + 256, linux_top() + 256, PAGE_SIZE / 2);
	memcpy(r->gdt, get_cpu_gdt_ro(cpu), GDT_ENTRIES * sizeof(*r->gdt));
	r->idt.limit = PAGE_SIZE - 1;
	r->idt.base = (u64)vectors;
	r->x2apic = x2apic_enabled();

	r->cr0 = read_cr0();
	r->cr4 = __read_cr4() & CR4_TAKEN;
	rdmsrl(MSR_EFER, r->efer);
	rdmsrl(MSR_IA32_CR_PAT, r->pat);
	r->xcr0 = xgetbv(XCR_XFEATURE_ENABLED_MASK);
	/* PKRU travels with each trap, because system calls obey it. */
	r->xstate_mask = r->xcr0 & ~XFEATURE_MASK_PKRU;
	r->tsc_aux = vdso_encode_cpunode(cpu, cpu_to_node(cpu));
	r->has_pkru = r->cr4 & X86_CR4_PKE;
	r->has_xfd = boot_cpu_has(X86_FEATURE_XFD);
	r->has_spec_ctrl = boot_cpu_has(X86_FEATURE_MSR_SPEC_CTRL);
	r->has_ibpb = boot_cpu_has(X86_FEATURE_IBPB);
	return 0;
}

void decouple_free_core(struct resident *r)
{
	if (r->kernel_cr3)
		free_page((unsigned long)__va(r->kernel_cr3));
	free_page((unsigned long)r->gdt);
	free_page((unsigned long)r->tss);
	free_page((unsigned long)r->nmi_stack);
	free_pages(r->stack, STACK_ORDER);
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

	/* Write the TSS descriptor anew: an earlier start of the core has marked it as busy. */
	make_tss(r);
	r->state = RESIDENT_IDLE;
	r->halted = 0;
	r->table = 0;
	r->holds_xstate = 0;
	r->stop = 0;

	memcpy(saved_page, page, PAGE_SIZE);
	memcpy(page, launch_page, launch_page_end - launch_page);
	fill_word(page, launch_cr4, X86_CR4_PAE | (r->cr4 & X86_CR4_LA57));
	fill_word(page, launch_cr3, __pa(start_top));
	fill_word(page, launch_core, (u64)r);
	fill_word(page, launch_stack, r->stack + (PAGE_SIZE << STACK_ORDER));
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
