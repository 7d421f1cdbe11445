/*-------------------------------------------------------------------------
 *
 * analysis/inlined_body.h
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
	Node	   *tree;			/* not rewritten; NULL: it is never inlined,
								 * or has failed */
	int			literals;		/* see analysis/literals.h */
	bool		failed;			/* it is polymorphic, or the role cannot
								 * analyze it */
} MlcInlined;

/* Of a row of pg_proc, under the current role and settings.  Allocates in the current context. */
extern MlcInlined mlc_inlined_body(HeapTuple function);

#endif							/* MLC_ANALYSIS_INLINED_BODY_H */
