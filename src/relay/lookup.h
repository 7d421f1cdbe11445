/*-------------------------------------------------------------------------
 *
 * relay/lookup.h
 *	  Runs one way back in the relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_LOOKUP_H
#define MLC_RELAY_LOOKUP_H

#include "postgres.h"

#include "decode/batch.h"

/* The changed rows of one source, and what the relay remembers of it. */
typedef struct MlcLookup
{
	int32		source;			/* its rule */
	MlcTemplate *template;		/* of that rule */
	MlcRelayRule *document;
	MlcRuleStat *stat;			/* its counters; may be NULL */
	MlcBatch   *rows;			/* the source's keys, each once */
	bool		overflowed;		/* there were too many to keep */
	TimestampTz not_before;		/* after a failure, when it is tried again */
	TimestampTz used_at;		/* when it last had rows */
	char	   *sql;			/* NULL until it has been read */
	int			depth;			/* likewise: the tables that it reads */
} MlcLookup;

/*
 * Adds the documents of the rows to the batch, as a new snapshot finds them.
 * Returns false if they could not all be named, in which case every document
 * must go.  Called outside a transaction, with the catalogs of the present.
 */
extern bool mlc_lookup_run(MlcLookup *lookup, MlcBatch *batch, MlcVersion version);

#endif							/* MLC_RELAY_LOOKUP_H */
