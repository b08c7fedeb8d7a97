/* SPDX-License-Identifier: GPL-2.0 */
/* Trace events for the traps of decoupled threads. `decouple trace` shows them. */
#undef TRACE_SYSTEM
#define TRACE_SYSTEM decouple

#if !defined(__DECOUPLE_TRACE_H) || defined(TRACE_HEADER_MULTI_READ)
#define __DECOUPLE_TRACE_H

#include <linux/tracepoint.h>
#include "decouple.h"

/* The thread of core @core has trapped. @call is the number of a system call. */
TRACE_EVENT(decouple_trap,
	TP_PROTO(unsigned int core, const struct mk_trap_frame *frame, long call),
	TP_ARGS(core, frame, call),
	TP_STRUCT__entry(
		__field(unsigned int, core)
		__field(unsigned long, trap)
		__field(unsigned long, error)
		__field(unsigned long, address)
		__field(long, call)
		__field(unsigned long, ip)
		__array(unsigned long, args, 6)
	),
	TP_fast_assign(
		__entry->core = core;
		__entry->trap = frame->trapno;
		__entry->error = frame->error;
		__entry->address = frame->address;
		__entry->call = call;
		__entry->ip = frame->regs.rip;
		__entry->args[0] = frame->regs.rdi;
		__entry->args[1] = frame->regs.rsi;
		__entry->args[2] = frame->regs.rdx;
		__entry->args[3] = frame->regs.r10;
		__entry->args[4] = frame->regs.r8;
		__entry->args[5] = frame->regs.r9;
	),
	TP_printk("core=%u trap=%lu error=%lx address=%lx call=%ld ip=%lx args=%lx,%lx,%lx,%lx,%lx,%lx",
		  __entry->core, __entry->trap, __entry->error, __entry->address,
		  __entry->call, __entry->ip, __entry->args[0], __entry->args[1],
		  __entry->args[2], __entry->args[3], __entry->args[4], __entry->args[5])
);

/*
 * The thread is about to leave Linux, @ns nanoseconds after its trap. @result is the return
 * value if the trap was a system call.
 */
TRACE_EVENT(decouple_answer,
	TP_PROTO(unsigned int core, long result, u64 ns),
	TP_ARGS(core, result, ns),
	TP_STRUCT__entry(
		__field(unsigned int, core)
		__field(long, result)
		__field(u64, ns)
	),
	TP_fast_assign(
		__entry->core = core;
		__entry->result = result;
		__entry->ns = ns;
	),
	TP_printk("core=%u result=%ld ns=%llu", __entry->core, __entry->result, __entry->ns)
);

#endif

#undef TRACE_INCLUDE_PATH
#define TRACE_INCLUDE_PATH .
#undef TRACE_INCLUDE_FILE
#define TRACE_INCLUDE_FILE trace
#include <trace/define_trace.h>
