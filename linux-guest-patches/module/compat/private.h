/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The functions of Linux that the module uses although Linux does not export them.
 */
#ifndef __DECOUPLE_PRIVATE_H
#define __DECOUPLE_PRIVATE_H

#include <linux/types.h>

struct decouple_private {
	const char *name;
	enum { SPEED, CORRECTNESS } need;	/* a loss of SPEED makes things slower, or fail openly */
	const char *prototype;	/* see prototype.h; NULL if a header of Linux declares the function */
	const char *purpose;
	const char *loss;	/* what happens without the function, for the log */
	const char *other_name;	/* under other kernels */
	bool is_dispensable;	/* some kernels lack the function, and the log does not say so */
};

const struct decouple_private *decouple_private_row(const char *name);
void decouple_note_loss(const struct decouple_private *row, const char *reason);
const char *decouple_fault(void);

#endif /* __DECOUPLE_PRIVATE_H */
