// SPDX-License-Identifier: GPL-2.0
/*
 * A module for the tests of protect.c and of the stacks' defences: `modprobe harm by=WAY` commits
 * one fault, and Linux must panic. If the module loads, the defence is missing. Only `by=nothing`
 * and `by=canary` are to load.
 */
#include <linux/auxvec.h>
#include <linux/filter.h>
#include <linux/mm.h>
#include <linux/module.h>
#include <linux/sched/task_stack.h>
#include <linux/slab.h>
#include <linux/string.h>
#include <linux/vmalloc.h>

#define RETURN	0xc3

static char *by = "";
module_param(by, charp, 0);

static u8 datum = RETURN;
static const u8 constant = 1;

/* Writes the byte that is there already. */
static void rewrite(const void *place)
{
	u8 *byte = (u8 *)place;

	OPTIMIZER_HIDE_VAR(byte);
	WRITE_ONCE(*byte, READ_ONCE(*byte));
}

static void execute(u8 *place)
{
	void (*code)(void) = (void *)place;

	WRITE_ONCE(*place, RETURN);
	OPTIMIZER_HIDE_VAR(code);
	code();
}

/* Takes @depth frames of the stack. */
static noinline int descend(int depth)
{
	u8 frame[512], *used = frame;

	OPTIMIZER_HIDE_VAR(used);
	*used = depth;
	return depth ? descend(depth - 1) + READ_ONCE(*used) : 0;
}

/* Changes the word behind an array on the stack, which is the canary. */
static noinline void overrun(void)
{
	unsigned long words[1], *behind = words;

	OPTIMIZER_HIDE_VAR(behind);
	WRITE_ONCE(behind[1], ~behind[1]);
}

static struct bpf_prog *new_filter(void)
{
	struct sock_filter code = BPF_STMT(BPF_RET | BPF_K, 0);
	struct bpf_prog *filter = NULL;

	bpf_prog_create(&filter, &(struct sock_fprog_kern){ .len = 1, .filter = &code });
	return filter;
}

/* The filter may get the freed page. */
static void rewrite_freed(void)
{
	void *freed = vmalloc(1);

	rewrite(freed);
	vfree(freed);
	new_filter();
	rewrite(freed);
}

static void *vdso_code(void)
{
	unsigned long *pair = current->mm->saved_auxv;
	struct page *page;

	while (*pair && *pair != AT_SYSINFO_EHDR)
		pair += 2;
	return get_user_pages_fast(pair[1], 1, 0, &page) == 1 ? page_address(page) : NULL;
}

/* True if the code checks a secret of the current task's own. */
static bool has_own_canary(void)
{
	unsigned long canary;

	asm volatile("movq %%gs:%c1, %0" : "=r" (canary) : "i" (MK_CANARY));
	return canary == current->stack_canary && canary != init_task.stack_canary && init_task.stack_canary;
}

static int __init harm_init(void)
{
	u8 local;

	if (!strcmp(by, "code"))
		rewrite(schedule);
	else if (!strcmp(by, "constant"))
		rewrite(hex_asc);
	else if (!strcmp(by, "module-code"))
		rewrite(descend);
	else if (!strcmp(by, "module-constant"))
		rewrite(&constant);
	else if (!strcmp(by, "alias"))
		rewrite(page_address(vmalloc_to_page(descend)));
	else if (!strcmp(by, "freed-alias"))
		rewrite_freed();
	else if (!strcmp(by, "late-constant"))
		rewrite(kmalloc_caches);
	else if (!strcmp(by, "filter"))
		rewrite(new_filter());
	else if (!strcmp(by, "vdso"))
		rewrite(vdso_code());
	else if (!strcmp(by, "stack"))
		execute(&local);
	else if (!strcmp(by, "data"))
		execute((u8 *)init_task.comm + TASK_COMM_LEN - 2);
	else if (!strcmp(by, "heap"))
		execute(kmalloc(1, GFP_KERNEL | __GFP_NOFAIL));
	else if (!strcmp(by, "module-data"))
		execute(&datum);
	else if (!strcmp(by, "depth"))
		descend(THREAD_SIZE / 512);
	else if (!strcmp(by, "overrun"))
		overrun();
	else if (!strcmp(by, "canary"))
		return has_own_canary() ? 0 : -ENOKEY;
	else if (strcmp(by, "nothing"))
		return -EINVAL;
	return 0;
}
module_init(harm_init);

static void __exit harm_exit(void)
{
}
module_exit(harm_exit);

MODULE_DESCRIPTION("Commits a fault that must end in a panic");
MODULE_LICENSE("GPL");
