/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/text_estimate.h
 *	  Estimates what a statement would read, by its text alone.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_TEXT_ESTIMATE_H
#define MLC_JUDGE_TEXT_ESTIMATE_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* Lists of Oids.  A table that is mentioned several times may be in several. */
typedef struct MlcEstimate
{
	List	   *by_value;		/* a column equals a value */
	List	   *by_join;		/* joined, or read by a function */
	List	   *whole;			/* read without an equality */
	bool		needs_ttl;		/* the statement may read the clock */
} MlcEstimate;

/*
 * Fills *estimate for the text of one SELECT, in the current context.  Needs a
 * transaction.  Raises 0A000 with the reason if the result would not be cached, and
 * passes on the errors of the parser.
 */
extern void mlc_estimate_statement(const char *text, MlcEstimate *estimate);

#endif							/* MLC_JUDGE_TEXT_ESTIMATE_H */
