/*-------------------------------------------------------------------------
 *
 * rule/opaque.h
 *	  What is known of functions whose bodies cannot be read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_OPAQUE_H
#define MLC_RULE_OPAQUE_H

#include "postgres.h"

#include "access/htup.h"

/* What a function depends on besides its arguments. */
typedef enum MlcOpaque
{
	MLC_OPAQUE_HARMLESS,		/* formats, or tables that the executor reads */
	MLC_OPAQUE_CLOCK,
	MLC_OPAQUE_INPUT,			/* the clock, if it makes a time from text */
	MLC_OPAQUE_GETS_SETTING,
	MLC_OPAQUE_SETS_SETTING,
	MLC_OPAQUE_SEQUENCE,
	MLC_OPAQUE_ACTS,			/* it is called for what it does */
	MLC_OPAQUE_VOLATILE,
	MLC_OPAQUE_SERVER,			/* catalogs, statistics or the session */
	MLC_OPAQUE_UNLISTED,		/* it is built in, and nobody has judged it */
	MLC_OPAQUE_UNKNOWN			/* it may open tables by itself */
} MlcOpaque;

/* Judges the row of pg_proc of a function that is built in or written in C. */
extern MlcOpaque mlc_opaque_judge(HeapTuple function);

#endif							/* MLC_RULE_OPAQUE_H */
