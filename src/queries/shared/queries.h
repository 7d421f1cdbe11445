/*-------------------------------------------------------------------------
 *
 * queries/shared/queries.h
 *	  Counters for each query of mlcache.query(), and each named recording.
 *
 * Nothing here throws.  The relay's two functions take no lock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_QUERIES_H
#define MLC_QUERIES_SHARED_QUERIES_H

#include "postgres.h"

#define MLC_QUERY_TEXT 1024		/* bytes kept of a text, with the terminator */
#define MLC_QUERY_REASON 256
#define MLC_QUERY_TABLES 16

typedef enum MlcQueryCounter
{
	MLC_QUERY_HITS_L1,
	MLC_QUERY_HITS_L2,
	MLC_QUERY_MISSES,			/* the cache was asked in vain */
	MLC_QUERY_FILLS,
	MLC_QUERY_NOT_CACHED,		/* by mlc_queries_not_cached() */
	MLC_QUERY_REMOVED,			/* by mlc_queries_removed() */
	MLC_QUERY_EVICTED			/* by mlc_queries_evicted() */
} MlcQueryCounter;

#define MLC_QUERY_COUNTERS (MLC_QUERY_EVICTED + 1)

/* What is counted for: a text, as one role of one database uses it. */
typedef struct MlcQueryName
{
	uint32		hash;			/* never 0 */
	Oid			role;
	bool		is_recording;	/* the text names a kind of recording */
	const char *text;			/* the caller's */
} MlcQueryName;

typedef struct MlcQueryStat
{
	Oid			role;
	bool		is_recording;
	char		text[MLC_QUERY_TEXT];
	char		reason[MLC_QUERY_REASON];	/* the last one, or "" */
	uint64		counters[MLC_QUERY_COUNTERS];
	int			ntables;
	Oid			tables[MLC_QUERY_TABLES];
	uint64		removed_by[MLC_QUERY_TABLES];
} MlcQueryStat;

/* From _PG_init only. */
extern void mlc_queries_init(void);

/* The name of a text for the current role and database. */
extern MlcQueryName mlc_queries_name(const char *text, bool is_recording);

/* May the current role see the texts of this one? */
extern bool mlc_queries_may_see(Oid role);

extern void mlc_queries_count(const MlcQueryName *name, MlcQueryCounter counter);

/* A result was returned and not cached.  reason is a sentence without values of rows. */
extern void mlc_queries_not_cached(const MlcQueryName *name, const char *reason);

/* Notes whether the last recording of the query could be followed, and tells that. */
extern void mlc_queries_set_refused(const MlcQueryName *name, bool refused);
extern bool mlc_queries_was_refused(const MlcQueryName *name);

/* The number by which the directory knows the query; never 0. */
extern uint16 mlc_queries_number(const MlcQueryName *name);

/* A change of this table, or of an entry (InvalidOid), has removed an entry of the query. */
extern void mlc_queries_removed(uint16 number, Oid relid);

/* The directory has evicted one. */
extern void mlc_queries_evicted(uint16 number);

/* Copies the next query of this database; *cursor begins at 0.  False at the end. */
extern bool mlc_queries_next(int *cursor, MlcQueryStat *stat);

/* Zeroes the counters of this database, which hides its queries until they count again. */
extern void mlc_queries_reset(void);

#endif							/* MLC_QUERIES_SHARED_QUERIES_H */
