/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Compute cores: their places in the machine, their start, and Linux's requests to them.
 */
#ifndef __DECOUPLE_CORE_H
#define __DECOUPLE_CORE_H

#include "decouple.h"

/* link.c */
void decouple_send(u32 what, unsigned int cpu);
void decouple_kick(struct decouple_seat *seat);
void decouple_check_life(struct decouple_seat *seat);
void decouple_remind(struct decouple_seat *seat, unsigned int late_ms);
void decouple_ask(struct decouple_seat *seat, u32 requests);
void decouple_await(struct decouple_seat *seat);
bool decouple_call(struct decouple_seat *seat, u64 slot, u64 method, u64 first, u64 second);
void decouple_await_frame(struct decouple_seat *seat);
void decouple_await_ring(struct decouple_seat *seat);
void decouple_interrupt(struct decouple_seat *seat);

/* Gives the frame to the core, with MK_ANSWER_* flags. */
static inline void decouple_give_frame(struct decouple_seat *seat, u32 answer)
{
	struct mk_decoupled_frame *frame = seat->frame;

	frame->answer = answer;
	/* The core sets `sleeping` before it reads the state: one notices the other. */
	xchg(&frame->state, MK_FRAME_ANSWERED);
	if (READ_ONCE(frame->sleeping))
		decouple_kick(seat);
}

/* registers.c */

/* A series of writes, which goes to the core in one piece if the link has room. */
struct decouple_writes {
	struct decouple_seat *seat;
	unsigned int count;
	bool has_failed;
};

bool decouple_access_registers(struct decouple_seat *seat, u32 answer, unsigned int count);
void decouple_write(struct decouple_writes *writes, u32 number, u64 value);
bool decouple_finish_writes(struct decouple_writes *writes);

/* launch.c */
int decouple_launch_init(void);
int decouple_prepare_core(struct decouple_seat *seat);
void decouple_set_number(unsigned int cpu);
int decouple_launch(struct decouple_seat *seat);
void decouple_park(struct decouple_seat *seat);

/* siblings.c */
extern bool decouple_on_siblings;
int decouple_choose_siblings(struct cpumask *pool, bool named);
void decouple_note_smt_switch(void);
bool decouple_has_lost_smt(void);
int decouple_hold_smt_defences(void);
void decouple_release_smt_defences(void);

/* topology.c */

void decouple_note_topology(void);

/* bell.c */
int decouple_check_bells(void);
int decouple_add_bells(void);
void decouple_renew_bells(void);
void decouple_remove_bell(struct decouple_seat *seat);
void decouple_set_bell(struct decouple_seat *seat);
void decouple_bells_exit(void);

/* speed.c */
int decouple_speed_init(void);
int decouple_note_speed(unsigned int cpu);
void decouple_start_speed(struct decouple_seat *seat);
void decouple_renew_speed(struct decouple_seat *seat);
void decouple_set_sibling_speed(struct decouple_seat *seat, bool has_thread);
void decouple_speed_exit(void);

/* boost.c */
void decouple_note_boost(struct decouple_seat *seat);
void decouple_set_boost(struct decouple_seat *seat);

/* sleep.c */
bool decouple_has_mwait(void);
void decouple_choose_sleep(struct decouple_seat *seat);

/* lend.c */
bool decouple_lend(struct decouple_seat *seat, u32 pcid, bool tiles, u64 spec_ctrl);
void *decouple_fetch_xstate(struct decouple_seat *seat);
void decouple_end_loan(struct decouple_seat *seat);

#endif /* __DECOUPLE_CORE_H */
