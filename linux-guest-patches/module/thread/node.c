// SPDX-License-Identifier: GPL-2.0
/*
 * Programs place their memory by touching it first, and Linux then takes pages from the NUMA node
 * of the CPU that handles the fault. For a decoupled thread that CPU is a service core. So the
 * thread's memory policy names the node of its compute core while its context answers for it.
 * Calls that read, replace or copy the policy run natively, and see the thread's own policy.
 */
#include <linux/mempolicy.h>
#include <linux/sched/task.h>
#include <linux/slab.h>
#include <asm/unistd.h>
#include "core/core.h"
#include "thread.h"

/*
 * Returns a policy to stand in for current, which has none; or NULL. Linux must allocate it, because
 * a reader of /proc/PID/numa_maps may hold it last, and free it. So current asks for a policy as a
 * program would, and takes it away from itself again.
 */
static struct mempolicy *new_policy(void)
{
	struct pt_regs call = { .di = MPOL_LOCAL };
	struct mempolicy *policy;

	if (!has_hidden(x64_sys_call) || call_hidden(x64_sys_call)(&call, __NR_set_mempolicy))
		return NULL;
	task_lock(current);
	policy = current->mempolicy;
	current->mempolicy = NULL;
	policy->mode = MPOL_PREFERRED;
	task_unlock(current);
	return policy;
}

/* kfree() takes the objects of any cache. Only the policies of mappings need a grace period. */
static void put_policy(struct mempolicy *policy)
{
	if (atomic_dec_and_test(&policy->refcnt))
		kfree(policy);
}

void decouple_free_policy(struct decouple_thread *t)
{
	if (t->policy)
		put_policy(t->policy);
}

/* Makes the node of its core the local node of current. No task shares its policy with another. */
void decouple_prefer_node(struct decouple_thread *t)
{
	int node = decouple_places[t->seat->core->number].node;
	struct mempolicy *own = current->mempolicy;

	if (nr_node_ids == 1)
		return;
	if (!own && !t->policy)
		t->policy = new_policy();
	if (!own && !t->policy)
		return;
	task_lock(current);
	t->was_local = own && own->mode == MPOL_LOCAL;
	if (!own) {
		t->policy->nodes = nodemask_of_node(node);
		mpol_get(t->policy);
		current->mempolicy = t->policy;
	} else if (t->was_local) {
		own->nodes = nodemask_of_node(node);
		own->mode = MPOL_PREFERRED;
	} else {
		/* Of several allowed nodes Linux takes the nearest to this one. */
		own->home_node = node;
	}
	task_unlock(current);
}

/* Undoes decouple_prefer_node(). */
void decouple_restore_policy(struct decouple_thread *t)
{
	struct mempolicy *now = current->mempolicy;

	if (nr_node_ids == 1 || !now)
		return;
	task_lock(current);
	if (now == t->policy) {
		current->mempolicy = NULL;
	} else if (t->was_local) {
		now->mode = MPOL_LOCAL;
		nodes_clear(now->nodes);
	} else {
		/* Programs can give a home node only to the policies of mappings. */
		now->home_node = NUMA_NO_NODE;
	}
	task_unlock(current);
	if (now == t->policy)
		put_policy(now);
}
