// SPDX-License-Identifier: GPL-2.0
/*
 * A probe takes a function's arguments from registers, and no compiler checks that. So the module
 * compares the arguments that it expects with the kernel's own description of its types (BTF).
 */
#include <linux/bpf.h>
#include <linux/btf.h>
#include <linux/version.h>
#include "hidden.h"

#define MAX_ARGUMENTS	6
/* An expected argument is one of these, or the name of the structure to which it points. */
#define ANY	"any"
#define INTEGER	"integer"
#define POINTER	"pointer"

/* The first arguments of each function whose name begins so. */
static const struct {
	const char *name, *arguments[MAX_ARGUMENTS];
} expected[] = {
	{ "__x64_sys_", { "pt_regs" } },
	{ "x64_sys_call", { "pt_regs", INTEGER } },
	{ "get_futex_key", { POINTER, INTEGER, "futex_key" } },
	{ "select_task_rq_", { "task_struct", INTEGER, INTEGER } },
	{ "sched_balance_newidle", { "rq", "rq_flags" } },
	{ "newidle_balance", { "rq", "rq_flags" } },
	{ "sched_balance_rq", { INTEGER, "rq", "sched_domain", INTEGER, POINTER } },
	{ "load_balance", { INTEGER, "rq", "sched_domain", INTEGER, POINTER } },
	{ "nohz_balance_enter_idle", { INTEGER } },
	{ "nohz_balance_exit_idle", { "rq" } },
	{ "migrate_task_to", { "task_struct", INTEGER } },
	{ "perf_read", { "file", POINTER, INTEGER, POINTER } },
	{ "perf_ioctl", { "file", INTEGER, INTEGER } },
	{ "show_stat", { "seq_file", POINTER } },
	{ "sysfs_kf_bin_read", { "kernfs_open_file", POINTER, INTEGER, INTEGER } },
	{ "write_enabled_file_bool", { "file", POINTER, INTEGER } },
	{ "try_to_unmap_one", { "folio", "vm_area_struct", INTEGER, POINTER } },
	{ "try_to_migrate_one", { "folio", "vm_area_struct", INTEGER, POINTER } },
	{ "hpage_collapse_scan_pmd", { ANY, "vm_area_struct" } },
	{ "collapse_single_pmd", { ANY, "vm_area_struct" } },
	{ "change_prot_numa", { "vm_area_struct" } },
	{ "pmdp_clear_flush_young", { "vm_area_struct" } },
#ifdef VMPRESSURE_TAKES_ORDER
	{ "vmpressure", { INTEGER, INTEGER, "mem_cgroup", INTEGER, INTEGER, INTEGER } },
#else
	{ "vmpressure", { INTEGER, "mem_cgroup", INTEGER, INTEGER, INTEGER } },
#endif
	{ "vma_thp_gfp_mask", { "vm_area_struct" } },
	{ "clear_huge_page", { "page" } },
	{ "folio_zero_user", { "folio" } },
};

DEFINE_STATIC_CALL_NULL(hidden_bpf_get_btf_vmlinux, bpf_get_btf_vmlinux);
DEFINE_STATIC_CALL_NULL(hidden_btf_find_by_name_kind, btf_find_by_name_kind);
DEFINE_STATIC_CALL_NULL(hidden_btf_type_skip_modifiers, btf_type_skip_modifiers);
DEFINE_STATIC_CALL_NULL(hidden_btf_name_by_offset, btf_name_by_offset);

static const struct btf *btf;

void decouple_find_btf(void)
{
	const char *loss = "the arguments of functions cannot be checked";

	if (!IS_ENABLED(CONFIG_DEBUG_INFO_BTF))
		return;
	find_hidden(bpf_get_btf_vmlinux, loss);
	find_hidden(btf_find_by_name_kind, loss);
	find_hidden(btf_type_skip_modifiers, loss);
	find_hidden(btf_name_by_offset, loss);
	if (has_hidden(bpf_get_btf_vmlinux) && has_hidden(btf_find_by_name_kind) &&
	    has_hidden(btf_type_skip_modifiers) && has_hidden(btf_name_by_offset))
		btf = call_hidden(bpf_get_btf_vmlinux)();
}

static const struct btf_type *type_of(u32 id)
{
	return call_hidden(btf_type_skip_modifiers)(btf, id, NULL);
}

static bool matches(const struct btf_type *type, const char *wanted)
{
	if (!strcmp(wanted, ANY))
		return true;
	if (!strcmp(wanted, INTEGER))
		return btf_type_is_int(type) || btf_type_is_enum(type);
	return btf_type_is_ptr(type) &&
	       (!strcmp(wanted, POINTER) ||
		!strcmp(wanted, call_hidden(btf_name_by_offset)(btf, type_of(type->type)->name_off)));
}

static const char *compare(const char *name, const char *const *arguments)
{
	s32 id = IS_ERR_OR_NULL(btf) ? -ENOENT :
		 call_hidden(btf_find_by_name_kind)(btf, name, BTF_KIND_FUNC);
	const struct btf_type *prototype;
	const struct btf_param *found;
	unsigned int i;

	/* Without a description, only the series whose sources were read are trusted. */
	if (id < 0)
		return LINUX_VERSION_MAJOR == 6 && LINUX_VERSION_PATCHLEVEL <= 12 ? NULL :
		       " (BTF does not describe it)";
	prototype = type_of(type_of(id)->type);
	found = (const struct btf_param *)(prototype + 1);
	for (i = 0; i < MAX_ARGUMENTS && arguments[i]; i++)
		if (i >= btf_type_vlen(prototype) || !matches(type_of(found[i].type), arguments[i]))
			return " (it has other arguments)";
	return NULL;
}

/* Words for the log if the module must not use this function; otherwise NULL. */
const char *decouple_objection_to(const char *name)
{
	unsigned int i;

	for (i = 0; i < ARRAY_SIZE(expected); i++)
		if (str_has_prefix(name, expected[i].name))
			return compare(name, expected[i].arguments);
	return NULL;
}
