/*-------------------------------------------------------------------------
 *
 * commit/handover.h
 *	  Keys that pass from one row to another within a transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_HANDOVER_H
#define MLC_COMMIT_HANDOVER_H

#include "postgres.h"

#include "rule/rule.h"
#include "utils/hsearch.h"

/* Of one decoded transaction: which row came last to each key. */
typedef struct MlcArrivals
{
	MemoryContext context;
	HTAB	   *table;			/* NULL until it is needed */
	bool		incomplete;		/* some arrivals are not in the table */
	bool		altered;		/* the transaction may have changed columns */
} MlcArrivals;

/* Under WAL capture, a row was inserted or updated with this key. */
extern void mlc_handover_arrive(MlcArrivals *arrivals, MlcBinding *binding,
								Relation relation, HeapTuple tuple, StringInfo key);

/* A row gave the key up.  Returns false if there is no event, else sets *op. */
extern bool mlc_handover_leave(MlcArrivals *arrivals, MlcBinding *binding,
							   Relation relation, HeapTuple tuple, StringInfo key,
							   MlcOp *op);

/*
 * The same for the row trigger, where *op comes in as the usual event of the
 * old or the new row.  It may become MLC_OP_REFRESH under any action.
 */
extern bool mlc_handover_trigger(MlcBinding *binding, Relation relation,
								 HeapTuple tuple, bool is_new, StringInfo key,
								 MlcOp *op);

/* Has the transaction changed this version again before its trigger fired? */
extern bool mlc_handover_is_superseded(HeapTuple tuple);

#endif							/* MLC_COMMIT_HANDOVER_H */
