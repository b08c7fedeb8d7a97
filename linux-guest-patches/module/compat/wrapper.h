/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A wrapper runs in the place of a function of Linux, with the same arguments, and may sleep. It
 * calls Linux's function by call_wrapped(). The function may have five arguments at most.
 */
#ifndef __DECOUPLE_WRAPPER_H
#define __DECOUPLE_WRAPPER_H

#include <linux/static_call.h>
#include "hook.h"

/* Arguments and results are integers and pointers, so this type stands for all of them. */
typedef long wrapped_function(long a, long b, long c, long d, long e);

struct decouple_wrapper {
	struct decouple_hook hook;
	wrapped_function *function;
	/* Calls `function` by decouple_run_counted(). NULL for a wrapper that never sleeps. */
	wrapped_function *counted;
	/* A breakpoint also meets the wrapper's own call, and knows it by its return address. */
	wrapped_function *pass;
	unsigned long passed_from;
	void (*set_calls)(void *wrapped, void *body);
};

#define DEFINE_WRAPPER(own, type, symbol)				\
	static type own;						\
	static struct decouple_wrapper wrapper_##own;			\
	DEFINE_STATIC_CALL_NULL(wrapped_##own, own);			\
	DEFINE_STATIC_CALL_NULL(body_##own, wrapped_function);		\
	static long counted_##own(long a, long b, long c, long d, long e) \
	{								\
		return decouple_run_counted(a, b, c, d, e, &wrapper_##own); \
	}								\
	static long pass_##own(long a, long b, long c, long d, long e)	\
	{								\
		long result = static_call(body_##own)(a, b, c, d, e);	\
									\
		prevent_tail_call_optimization();			\
		return result;						\
	}								\
	static void set_calls_##own(void *wrapped, void *body)		\
	{								\
		static_call_update(body_##own, body);			\
		static_call_update(wrapped_##own, wrapped);		\
	}								\
	static struct decouple_wrapper wrapper_##own = {		\
		.hook.name = symbol,					\
		.function = (void *)own,				\
		.counted = counted_##own,				\
		.pass = pass_##own,					\
		.set_calls = set_calls_##own,				\
	}

#define call_wrapped(own)	static_call(wrapped_##own)
#define wrap(own)		decouple_wrap(&wrapper_##own, true)
/* A grace period waits for a wrapper that never sleeps, so no count must. */
#define wrap_without_sleep(own)	decouple_wrap(&wrapper_##own, false)
/* The answer is final after decouple_start_diverting(). */
#define is_wrapped(own)		(wrapper_##own.hook.is_enabled)

long decouple_run_counted(long a, long b, long c, long d, long e, struct decouple_wrapper *wrapper);
bool decouple_wrap(struct decouple_wrapper *wrapper, bool may_sleep);
void decouple_unwrap_all(void);

#endif /* __DECOUPLE_WRAPPER_H */
