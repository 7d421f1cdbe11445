/*-------------------------------------------------------------------------
 *
 * rule/render.h
 *	  Rendering the key or value of a row without letting an error escape.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_RENDER_H
#define MLC_RULE_RENDER_H

#include "postgres.h"

#include "rule/rule.h"


typedef enum MlcFailure
{
	MLC_FAILURE_NONE,
	MLC_FAILURE_NOT_HERE,		/* it takes the table or a query, as a loader
								 * has */
	MLC_FAILURE_DATA,			/* nobody can render this row */
	MLC_FAILURE_OTHER			/* somebody else might succeed */
} MlcFailure;

typedef struct MlcRendering
{
	/* given by the caller */
	MlcBinding *binding;
	HeapTuple	tuple;
	TupleDesc	desc;
	Size		room;			/* for a row's JSON; 0: any */
	StringInfo	out;

	/* results */
	MlcFailure	failure;
	MlcRender	key;			/* of a key, without a failure */
	const char *reason;			/* of an error, for health(); or NULL */
} MlcRendering;

/*
 * As mlc_bind_render() and mlc_payload_render(); false on a failure.  Cancels
 * and errors of the server itself are still raised.  In a transaction.
 */
extern bool mlc_render_key(MlcRendering *job);
extern bool mlc_render_row(MlcRendering *job);

/* Before a query is planned or started: ERROR if a decoded row is being rendered. */
extern void mlc_render_check_query(void);

#endif							/* MLC_RULE_RENDER_H */
