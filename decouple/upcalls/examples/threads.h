/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Preemptive user-level threads on one core, after Tessellation. A scheduler is four callbacks. Each runs with upcalls
 * masked, and returns the thread that runs next, or NULL to end threads_run().
 */
#include <decouple.h>

struct thread {
	void *stack_pointer;
	void (*function)(struct thread *);
	_Alignas(16) void *stack[8192];
};

struct scheduler {
	struct thread *(*enter)(void);
	struct thread *(*tick)(struct thread *interrupted);
	struct thread *(*yield)(struct thread *yielding);
	struct thread *(*done)(struct thread *ended);
};

static const struct scheduler *scheduler;
static struct thread *running;
static void *callers_stack;

/* Keeps the registers that a function must keep, with the floating-point modes. An upcall has saved all others. */
void switch_stacks(void **from, void *to);
__asm__(".pushsection .text; switch_stacks:"
	"push %rbx; push %rbp; push %r12; push %r13; push %r14; push %r15;"
	"push %rax; stmxcsr (%rsp); fnstcw 4(%rsp);"
	"mov %rsp, (%rdi); mov %rsi, %rsp;"
	"ldmxcsr (%rsp); fldcw 4(%rsp); pop %rax;"
	"pop %r15; pop %r14; pop %r13; pop %r12; pop %rbp; pop %rbx; ret; .popsection");

static void switch_to(struct thread *next)
{
	struct thread *last = running;

	running = next;
	if (next != last)
		switch_stacks(last ? &last->stack_pointer : &callers_stack, next ? next->stack_pointer : callers_stack);
}

static void thread_begins(void)
{
	decouple_unmask();
	running->function(running);
	decouple_mask();
	switch_to(scheduler->done(running));
}

static void thread_create(struct thread *thread, void (*function)(struct thread *))
{
	void **address = &thread->stack[sizeof thread->stack / sizeof(void *) - 2];

	*address = (void *)thread_begins;
	thread->stack_pointer = address - 7;
	/* A new thread has its creator's modes. */
	__asm__ volatile("stmxcsr (%0); fnstcw 4(%0)" : : "r"(thread->stack_pointer) : "memory");
	thread->function = function;
}

static void thread_yield(void)
{
	decouple_mask();
	switch_to(scheduler->yield(running));
	decouple_unmask();
}

/* The handler for ticks. */
static void threads_tick(void *unused)
{
	if (running)
		switch_to(scheduler->tick(running));
}

static void threads_run(const struct scheduler *callbacks)
{
	scheduler = callbacks;
	decouple_mask();
	switch_to(scheduler->enter());
	decouple_unmask();
}
