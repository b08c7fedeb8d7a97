// SPDX-License-Identifier: GPL-2.0
/*
 * Starts the microkernel on a core that Linux has left. This takes INIT and SIPI, as at the start
 * of the machine. Linux takes the core back in the same way.
 */
#include <linux/delay.h>
#include <linux/mm.h>
#include <linux/smp.h>
#include <asm/apic.h>
#include <asm/desc.h>
#include <asm/fpu/xcr.h>
#include <asm/msr.h>
#include "core.h"
#include "own.h"
#include "start.h"

#define WRITABLE	(_PAGE_PRESENT | _PAGE_RW)

/* The microkernel's image is a whole chunk of own.c. */
struct image {
	u8 chunk[PAGE_SIZE];
	/* The tables with which a core starts: the top level, and three below it for each page. */
	u64 tables[1 + 2 * 3][PTRS_PER_PTE];
	struct mk_late_boot boot[MK_MAX_CORES];
	u8 code[MK_LATE_IMAGE_BYTES - MK_LATE_ENTRY] __aligned(MK_LATE_ENTRY);
};

static_assert(sizeof(struct image) == DECOUPLE_CHUNK_BYTES);

static struct image *image;
/* The content of LAUNCH_PAGE while a core starts. Linux might keep its own start code there. */
static char saved_page[PAGE_SIZE];

/* Maps 2 MiB for the start, by the tables from number @next on. */
static void map_large_page(u64 virtual, u64 physical, unsigned int next)
{
	u64 *table = image->tables[0];
	unsigned int shift;

	for (shift = PGDIR_SHIFT; shift > PMD_SHIFT; shift -= 9) {
		table[(virtual >> shift) % PTRS_PER_PTE] = __pa(image->tables[next]) | WRITABLE;
		table = image->tables[next++];
	}
	table[pmd_index(virtual)] = physical | WRITABLE | _PAGE_PSE;
}

/* Loads the image. To call before any other allocation of the module's own memory. */
int decouple_launch_init(void)
{
	void *pages;

	if (!page_is_ram(PHYS_PFN(LAUNCH_PAGE))) {
		pr_err("decouple: not started: the firmware keeps the page %#x, in which cores start\n",
		       LAUNCH_PAGE);
		return -ENODEV;
	}
	if (xgetbv(XCR_XFEATURE_ENABLED_MASK) & ~MK_LATE_XCR0) {
		pr_err("decouple: not started: this processor has registers that the microkernel does not know\n");
		return -ENODEV;
	}
	pages = decouple_own_pages(sizeof(*image) - sizeof(image->chunk));
	if (!pages)
		return -ENOMEM;
	image = pages - sizeof(image->chunk);
	memcpy(image->code, microkernel, microkernel_end - microkernel);
	map_large_page(0, 0, 1);
	map_large_page(MK_LATE_IMAGE, __pa(image), 4);
	return 0;
}

/**
 * decouple_prepare_core() - give a core its memory, and write its boot information
 * @seat: the core's seat, which gets the shared pages. All pages live as long as the module.
 *
 * Return: 0 or -ENOMEM.
 */
int decouple_prepare_core(struct decouple_seat *seat)
{
	unsigned int cpu = seat->core->number;
	struct mk_late_boot *boot = &image->boot[cpu];
	void *memory = decouple_own_pages(MK_LATE_CORE_BYTES);

	boot->xcr0 = xgetbv(XCR_XFEATURE_ENABLED_MASK);
	seat->shared_bytes = MK_LINK_BYTES + PAGE_SIZE;
	if (boot->xcr0 & XFEATURE_MASK_XTILE_DATA)
		seat->shared_bytes += PAGE_ALIGN(MK_TILES_AREA);
	seat->link = memory ? decouple_own_pages(seat->shared_bytes) : NULL;
	if (!seat->link)
		return -ENOMEM;
	seat->frame = (void *)seat->link + MK_LINK_BYTES;

	boot->image = __pa(image);
	boot->core = cpu;
	boot->memory = __pa(memory);
	boot->shared = __pa(seat->link);
	boot->shared_bytes = seat->shared_bytes;
	rdmsrq(MSR_EFER, boot->efer);
	rdmsrq(MSR_IA32_CR_PAT, boot->pat);
	return 0;
}

static void send_init(unsigned int cpu)
{
	decouple_send(APIC_INT_LEVELTRIG | APIC_INT_ASSERT | APIC_DM_INIT, cpu);
	decouple_send(APIC_INT_LEVELTRIG | APIC_DM_INIT, cpu);
}

/* No core acknowledges an INIT, so wait for the time that the SDM gives. */
static void stop(unsigned int cpu)
{
	send_init(cpu);
	fsleep(10 * USEC_PER_MSEC);
}

static void fill_word(char *page, const char *word, u64 value)
{
	*(u64 *)(page + (word - launch_page)) = value;
}

/* Sets the CPU number that RDTSCP, RDPID and the vDSO tell on a core. The guard hides it later. */
void decouple_set_number(unsigned int cpu)
{
	struct decouple_place *place = &decouple_places[cpu];
	struct mk_late_boot *boot = &image->boot[cpu];

	boot->tsc_aux = vdso_encode_cpunode(place->linux_cpu, place->node);
	memcpy(&boot->number_segment, &get_cpu_gdt_ro(place->linux_cpu)[GDT_ENTRY_CPUNODE],
	       sizeof(boot->number_segment));
}

/*
 * True if NMIs reach a core that has just started. A hypervisor might not deliver them to an APIC
 * that is disabled, and all later waits for the core have no time limit. One test suffices.
 */
static bool hears_nmis(struct decouple_seat *seat)
{
	struct mk_link *link = seat->link;
	static bool has_heard;
	unsigned int tries;

	for (tries = 0; !has_heard && tries < 1000; tries++) {
		/* The core may serve the first request on its way to the halt. */
		has_heard = READ_ONCE(link->served) == 2;
		if (!has_heard) {
			WRITE_ONCE(link->asked, min(READ_ONCE(link->served) + 1, 2U));
			decouple_kick(seat);
			fsleep(100 + 10 * tries);
		}
	}
	if (!has_heard)
		strscpy((char *)link->text, ": NMIs do not reach it", sizeof(link->text));
	return has_heard;
}

/**
 * decouple_launch() - start the microkernel on a core that Linux has left
 * @seat: the core's seat
 *
 * One core starts at a time, and no CPU of Linux starts meanwhile: the caller holds the locks.
 *
 * Return: 0, or -EIO: the core did not start.
 */
int decouple_launch(struct decouple_seat *seat)
{
	unsigned int cpu = seat->core->number;
	struct mk_link *link = seat->link;
	char *page = __va(LAUNCH_PAGE);
	int i, tries;

	memcpy(saved_page, page, PAGE_SIZE);
	memcpy(page, launch_page, launch_page_end - launch_page);
	/* Without MCE, a machine check that goes to all cores would shut the machine down. */
	fill_word(page, launch_cr4,
		  X86_CR4_PAE | X86_CR4_MCE | (pgtable_l5_enabled() ? X86_CR4_LA57 : 0));
	fill_word(page, launch_cr3, __pa(image->tables[0]));
	fill_word(page, launch_boot, MK_LATE_IMAGE + offsetof(struct image, boot[cpu]));
	fill_word(page, launch_entry, MK_LATE_IMAGE + MK_LATE_ENTRY);
	/* The microkernel does not run on the core now, so nothing has to wait for the INIT. */
	send_init(cpu);
	memset(link, 0, seat->shared_bytes);
	decouple_choose_sleep(seat);
	seat->tiles = false;
	/* A core misses a SIPI until its INIT is complete. All tries take some seconds. */
	for (tries = 0; tries < 15 && !READ_ONCE(link->life); tries++) {
		decouple_send(APIC_DM_STARTUP | LAUNCH_PAGE >> 12, cpu);
		for (i = 0; i < 1 << tries && !READ_ONCE(link->life); i++)
			usleep_range(200, 400);
	}
	/* A microkernel that fails writes its text before this value. */
	seat->alive = smp_load_acquire(&link->life) == MK_LINK_ALIVE && hears_nmis(seat);
	if (!seat->alive) {
		/* The core must not start later, when the page has its old content. */
		stop(cpu);
		pr_err("decouple: core %u does not start%s\n", cpu, link->text);
	}
	memcpy(page, saved_page, PAGE_SIZE);
	if (seat->alive)
		decouple_start_speed(seat);
	return seat->alive ? 0 : -EIO;
}

/* Stops a core without a thread, until this module or Linux starts it again. */
void decouple_park(struct decouple_seat *seat)
{
	if (seat->alive)
		stop(seat->core->number);
	seat->alive = false;
}
