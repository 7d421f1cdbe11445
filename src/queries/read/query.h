/*-------------------------------------------------------------------------
 *
 * queries/read/query.h
 *	  Queries that mlcache.fetch() and mlcache.query() are given: prepared, checked, run.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_QUERY_H
#define MLC_QUERIES_READ_QUERY_H

#include "postgres.h"

#include "queries/shared/queries.h"
#include "rule/uses.h"

typedef struct MlcQuery MlcQuery;

/* The arguments of mlcache.query() that its key holds. */
typedef struct MlcQueryCall
{
	const char *text;
	int			nparams;
	char	  **params;			/* NULL: SQL NULL */
	int64		ttl;			/* ms; 0: none */
} MlcQueryCall;

/*
 * Opens a query for the current role: prepares it where this session has not
 * done so before, and checks the role's rights on what it reads and calls, as
 * running it with these parameters would.  Raises what parsing and planning
 * raise, 42501, 0A000 for what is not one SELECT or locks rows.
 * mlc_query_close() must follow, also after an error.
 */
extern MlcQuery *mlc_query_open(const char *text, int nparams, char **params);

/*
 * The same for a query whose reads will be recorded; call mlc_inval_catch_up()
 * first.  It may lock rows or write, which alone makes it uncacheable here.  Its
 * tables need not be locked on return.
 */
extern MlcQuery *mlc_query_open_recorded(const char *text, int nparams, char **params);

/*
 * Why its result must not be cached, NULL where it may: what it
 * shows depends on more than the role, the text and the parameters.
 */
extern const MlcReason *mlc_query_uncacheable(MlcQuery *query);

/* Remembers the verdict on a load of mlcache.fetch().  The first refusal in a row is a notice. */
extern void mlc_query_judged(MlcQuery *query, const MlcReason *refusal);
extern bool mlc_query_was_refused(MlcQuery *query);

/*
 * What it uses now; good until the next call.  The digest changes with the query's
 * meaning, and with the role's rights on what its functions use.
 */
extern const MlcUses *mlc_query_uses(MlcQuery *query);

/* The MLC_DIGEST_BYTES that stand for its text in a key. */
extern const uint8 *mlc_query_text_digest(MlcQuery *query);

/* What its calls are counted under. */
extern const MlcQueryName *mlc_query_name(MlcQuery *query);

/*
 * Runs it as the current role, with the active snapshot.  params: texts, NULL
 * for SQL NULL.  Returns a JSON array of one object a row, in the current context.
 * Raises 22xxx for a parameter that is none of its type.
 */
extern text * mlc_query_run(MlcQuery *query, char **params);

/* The same, for a caller connected to SPI: leaves up to limit rows (0: all) in SPI_tuptable. */
extern void mlc_query_execute(MlcQuery *query, char **params, long limit);

extern void mlc_query_close(MlcQuery *query);

/* From the relcache callback.  InvalidOid stands for all relations. */
extern void mlc_query_invalidated(Oid relid);

/* For a query that is cached: may two runs differ although no row has changed? */
extern bool mlc_query_is_undetermined(MlcQuery *query, bool has_ttl);

#endif							/* MLC_QUERIES_READ_QUERY_H */
