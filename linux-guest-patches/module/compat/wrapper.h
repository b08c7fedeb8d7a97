/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A wrapper runs in the place of a function of Linux, with the same arguments, and may sleep. It
 * calls Linux's function by call_wrapped(). The function may have five arguments at most.
 */
#ifndef __DECOUPLE_WRAPPER_H
#define __DECOUPLE_WRAPPER_H

#include <linux/kprobes.h>
#include <linux/static_call.h>

/* Arguments and results are integers and pointers, so this type stands for all of them. */
typedef long wrapped_function(long a, long b, long c, long d, long e);

struct decouple_wrapper {
	struct kprobe probe;
	wrapped_function *function;
	bool never_sleeps;	/* a grace period waits for such a wrapper, so no count must */
	void (*set_wrapped)(void *address);
	struct list_head list;
};

#define DEFINE_WRAPPER(name, type, symbol)				\
	static type name;						\
	DEFINE_STATIC_CALL_NULL(wrapped_##name, name);			\
	static void set_wrapped_##name(void *address)			\
	{								\
		static_call_update(wrapped_##name, address);		\
	}								\
	static struct decouple_wrapper wrapper_##name = {		\
		.probe.symbol_name = symbol,				\
		.function = (void *)name,				\
		.set_wrapped = set_wrapped_##name,			\
	}

#define call_wrapped(name)	static_call(wrapped_##name)
#define wrap(name, loss)	decouple_wrap(&wrapper_##name, loss)

void decouple_wrap(struct decouple_wrapper *wrapper, const char *loss);
void decouple_unwrap_all(void);

#endif /* __DECOUPLE_WRAPPER_H */
