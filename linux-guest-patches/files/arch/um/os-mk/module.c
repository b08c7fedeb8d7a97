// SPDX-License-Identifier: GPL-2.0
/* The place of modules, and the functions that arch/x86/kernel/module.c needs to load their code. */

#include <linux/cache.h>
#include <linux/execmem.h>
#include <linux/export.h>
#include <linux/moduleloader.h>
#include <linux/random.h>
#include <linux/string.h>
#include <asm/alternative.h>
#include <asm/text-patching.h>
#include "os-mk.h"

struct execmem_info * __init execmem_arch_setup(void)
{
	static struct execmem_info places __ro_after_init;

	places.ranges[EXECMEM_DEFAULT] = (struct execmem_range) {
		/* The area moves with the image, so a module's address tells a part of the image's. */
		.start = MODULES_VADDR + PAGE_ALIGN(get_random_u32_below(MK_MODULE_BYTES / 2)),
		.end = MODULES_END,
		.fallback_start = MODULES_VADDR,
		.fallback_end = MODULES_END,
		.pgprot = PAGE_KERNEL,
		.alignment = 1,
	};
	return &places;
}

extern typeof(apply_relocate_add) __real_apply_relocate_add, __wrap_apply_relocate_add;

/* The relocations of a module name all its branches to thunks. */
int __wrap_apply_relocate_add(Elf_Shdr *sections, const char *names, unsigned int symbols,
			      unsigned int list, struct module *module)
{
	const Elf64_Rela *relocation = (void *)sections[list].sh_addr;
	const Elf64_Rela *end = (void *)relocation + sections[list].sh_size;
	u8 *code = (void *)sections[sections[list].sh_info].sh_addr;
	int err = __real_apply_relocate_add(sections, names, symbols, list, module);

	for (; !err && relocation < end; relocation++)
		if (ELF64_R_TYPE(relocation->r_info) == R_X86_64_PLT32)
			mk_fit_branch(code + relocation->r_offset);
	return err;
}

/* A plain copy is enough: a module is relocated before any of its code runs. */
void *text_poke(void *addr, const void *opcode, size_t len)
{
	return memcpy(addr, opcode, len);
}

#ifdef CONFIG_SMP
/* Lock prefixes are not patched out, not even with one CPU. */
void alternatives_smp_module_add(struct module *mod, char *name, void *locks,
				 void *locks_end, void *text, void *text_end)
{
}

void alternatives_smp_module_del(struct module *mod)
{
}
#endif

void text_poke_sync(void)
{
}
