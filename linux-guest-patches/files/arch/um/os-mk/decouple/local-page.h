/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Offsets for local-page.S, which cannot include the definition of struct mk_answers. offer.c
 * asserts each value.
 */
#ifndef __DECOUPLE_LOCAL_PAGE_H
#define __DECOUPLE_LOCAL_PAGE_H

/* The answers follow the signal mask in the page that the program can write. */
#define LOCAL_ANSWERS		64

#define ANSWERS_IS_CHECKED	0
#define ANSWERS_NOTED		8
#define ANSWERS_SETS		48

#define SETS			4
#define SET_BYTES		904
#define SET_IS_IDLE		0
#define SET_COUNT		4
#define SET_ENTRIES		8

#endif /* __DECOUPLE_LOCAL_PAGE_H */
