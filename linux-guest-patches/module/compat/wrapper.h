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
	/* A breakpoint also meets the wrapper's own call, and knows it by its return address. */
	wrapped_function *pass;
	unsigned long passed_from;
	void (*set_calls)(void *wrapped, void *body);
	struct list_head list;
};

#define DEFINE_WRAPPER(name, type, symbol)				\
	static type name;						\
	DEFINE_STATIC_CALL_NULL(wrapped_##name, name);			\
	DEFINE_STATIC_CALL_NULL(body_##name, wrapped_function);		\
	static long pass_##name(long a, long b, long c, long d, long e)	\
	{								\
		long result = static_call(body_##name)(a, b, c, d, e);	\
									\
		prevent_tail_call_optimization();			\
		return result;						\
	}								\
	static void set_calls_##name(void *wrapped, void *body)		\
	{								\
		static_call_update(body_##name, body);			\
		static_call_update(wrapped_##name, wrapped);		\
	}								\
	static struct decouple_wrapper wrapper_##name = {		\
		.probe.symbol_name = symbol,				\
		.function = (void *)name,				\
		.pass = pass_##name,					\
		.set_calls = set_calls_##name,				\
	}

#define call_wrapped(name)	static_call(wrapped_##name)
#define wrap(name, loss)	decouple_wrap(&wrapper_##name, loss)

void decouple_wrap(struct decouple_wrapper *wrapper, const char *loss);
void decouple_unwrap_all(void);

#endif /* __DECOUPLE_WRAPPER_H */
