/*-------------------------------------------------------------------------
 *
 * judge/text_estimate.h
 *	  What a statement would read, judged by its text alone.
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
	List	   *by_join;		/* or another column; or a function reads it */
	List	   *whole;
	bool		needs_ttl;
} MlcEstimate;

/* Runs no code of users.  Raises 0A000 with the reason if the result would not be cached. */
extern void mlc_estimate_statement(const char *text, MlcEstimate *estimate);

#endif							/* MLC_JUDGE_TEXT_ESTIMATE_H */
