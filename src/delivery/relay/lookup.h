/*-------------------------------------------------------------------------
 *
 * delivery/relay/lookup.h
 *	  Runs one way back in the relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_LOOKUP_H
#define MLC_RELAY_LOOKUP_H

#include "postgres.h"

#include "delivery/decode/batch.h"

/* The changed rows of one source, and what the relay remembers of it. */
typedef struct MlcLookup
{
	int32		source;			/* its rule */
	int64		secret;			/* tells that from a later one with its id */
	MlcTemplate *template;		/* of that rule */
	MlcRelayRule *document;
	MlcRuleStat *stat;			/* its counters; may be NULL */
	MlcBatch   *rows;			/* the source's keys, each once */
	bool		overflowed;		/* there were too many to keep */
	TimestampTz not_before;		/* after a failure, when it is tried again */
	TimestampTz used_at;		/* when it last had rows */
	char	   *sql;			/* NULL until it has been read */
	uint64		read_at;		/* mlc_rule_changes at that time */
	int			depth;			/* likewise: the tables that it reads */

	/* While a lock is in its way, it keeps its rows from round to round. */
	TimestampTz locked_since;	/* 0: there is none */
	TransactionId holder;		/* who probably has it, if that is known */
	bool		locked_out;		/* for so long that the document was purged */
	bool		has_news;		/* rows that Redis has had no removal for */
	XLogRecPtr	rows_after;		/* the commits of all rows come after this */

	/* Of its last run in this round; the error is in the round's context. */
	long		took;			/* ms */
	ErrorData  *error;
} MlcLookup;

typedef enum MlcLookupResult
{
	MLC_LOOKUP_DONE,
	MLC_LOOKUP_LATE,			/* more time might do */
	MLC_LOOKUP_LOCKED,			/* and so might a later round */
	MLC_LOOKUP_FAILED			/* every document must go */
} MlcLookupResult;

/*
 * Adds the documents of the rows to the batch, as a new snapshot finds them within
 * limit ms.  Called outside a transaction, with the catalogs of the present.
 */
extern MlcLookupResult mlc_lookup_run(MlcLookup *lookup, MlcBatch *batch, MlcVersion version, long limit);

/* At the end of a round, likewise: forgets the rows unless it is locked, and may tell health(). */
extern void mlc_lookup_finish(MlcLookup *lookup, bool may_report);

#endif							/* MLC_RELAY_LOOKUP_H */
