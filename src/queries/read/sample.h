/*-------------------------------------------------------------------------
 *
 * queries/read/sample.h
 *	  A call of mlcache.query() with all that it takes to make it again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_SAMPLE_H
#define MLC_QUERIES_READ_SAMPLE_H

#include "postgres.h"

#include "queries/read/query.h"
#include "rule/uses.h"

typedef struct MlcSampledCall
{
	char	   *key;
	Oid			role;
	List	   *authors;		/* Oids of who owns its views, functions and
								 * domains */
	MlcQueryCall call;
	uint64		digest;			/* of its MlcUses */
	List	   *formats;		/* MlcScopeItem for the built-in settings */
	List	   *scope;			/* MlcScopeItem */
} MlcSampledCall;

/* Keeps a call that the current role has just cached under this key. */
extern void mlc_sample_keep(const char *key, const MlcQueryCall *call, const MlcUses *uses, List *scope);

/*
 * The next kept call that may read this relation, in the current context, or NULL.
 * *cursor begins at 0.
 */
extern MlcSampledCall *mlc_sample_next(int *cursor, Oid relid);

#endif							/* MLC_QUERIES_READ_SAMPLE_H */
