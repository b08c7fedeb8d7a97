// SPDX-License-Identifier: GPL-2.0
/*
 * Reads and writes model-specific registers of a core whose thread is in Linux. The core polls for
 * the thread's frame then, so it needs no interrupt.
 */
#include "core.h"

/* Has the core access the first @count registers of its link. False: it has refused one. */
bool decouple_access_registers(struct decouple_seat *seat, u32 answer, unsigned int count)
{
	if (!count)
		return true;
	if (READ_ONCE(seat->frame->state) != MK_FRAME_TRAPPED)
		return false;
	seat->link->register_count = count;
	decouple_give_frame(seat, answer);
	decouple_await_frame(seat);
	return !seat->link->status;
}

/* Executes the collected writes. False: the core has refused one of the series. */
bool decouple_finish_writes(struct decouple_writes *writes)
{
	if (!decouple_access_registers(writes->seat, MK_LATE_ANSWER_WRITE, writes->count))
		writes->has_failed = true;
	writes->count = 0;
	return !writes->has_failed;
}

void decouple_write(struct decouple_writes *writes, u32 number, u64 value)
{
	struct mk_link *link = writes->seat->link;

	if (writes->count == MK_LINK_REGISTERS)
		decouple_finish_writes(writes);
	link->registers[writes->count] = number;
	link->register_values[writes->count++] = value;
}
