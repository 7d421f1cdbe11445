/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/datetime_input.h
 *	  Notices that the input of a date or time has looked at the clock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_DATETIME_INPUT_H
#define MLC_ANALYSIS_DATETIME_INPUT_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * Returns a counter, to be compared with an earlier value of this transaction.  The
 * counter has moved if a text such as "now" was read in between.  It also moves
 * after current_date, localtime and their kin, and after the input of a time
 * without a date.
 */
extern uint64 mlc_datetime_input_reads(void);

/* Leaves the reads since the last mlc_datetime_input_reads() uncounted. */
extern void mlc_datetime_input_forget(void);

/* Has the reads of parallel workers counted too, for the rest of this transaction. */
extern void mlc_datetime_input_watch_workers(void);

/* Call in a parallel worker before it starts its plan.  Returns whether it is watched. */
extern bool mlc_datetime_input_begin_worker(void);

/* Call in a parallel worker that has run its plan. */
extern void mlc_datetime_input_end_worker(void);

/* May the value of this expression, as a text, be "now", "today" or the like? */
extern bool mlc_datetime_input_may_be_now(Node *expression);

#endif							/* MLC_ANALYSIS_DATETIME_INPUT_H */
