/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/inlined_body.h
 *	  The body of a function in SQL that the planner may put in the place of its call.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_INLINED_BODY_H
#define MLC_ANALYSIS_INLINED_BODY_H

#include "postgres.h"

#include "access/htup.h"
#include "nodes/nodes.h"

typedef struct MlcInlined
{
	Node	   *tree;			/* not rewritten; NULL if the function is
								 * never inlined, or on failure */
	int			literals;		/* MLC_LITERAL_ bits */
	bool		failed;			/* analysis has failed, as for a polymorphic
								 * function or a missing privilege */
} MlcInlined;

/*
 * Returns the body of a row of pg_proc, analyzed under the current role and
 * settings, in the current context.  Needs a transaction.
 */
extern MlcInlined mlc_inlined_body(HeapTuple function);

#endif							/* MLC_ANALYSIS_INLINED_BODY_H */
