/*-------------------------------------------------------------------------
 *
 * analysis/datetime_input.h
 *	  Notices that the input of a date or time has looked at the clock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_DATETIME_INPUT_H
#define MLC_ANALYSIS_DATETIME_INPUT_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * Has moved since the last call in this transaction if a text such as "now" was read.  So
 * it has after current_date, localtime and their kin, and the input of a time without a date.
 */
extern uint64 mlc_datetime_input_reads(void);

/* May the value of this expression be such a text? */
extern bool mlc_datetime_input_may_name(Node *expression);

#endif							/* MLC_ANALYSIS_DATETIME_INPUT_H */
