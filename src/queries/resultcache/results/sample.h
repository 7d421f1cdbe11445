/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/sample.h
 *	  A cached statement with all that an audit needs to run it again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_SAMPLE_H
#define MLC_RESULTS_SAMPLE_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "queries/resultcache/store/entry.h"

typedef struct MlcStatementSample
{
	Oid			role;			/* the load's current user */
	Oid			login;			/* and its session user */
	MlcHash128	key;			/* without the custom settings */
	const char *text;
	List	   *settings;		/* MlcScopeItems */
	ParamListInfo params;
} MlcStatementSample;

/*
 * Keeps a sample of a stored load that has read these relations, unless the
 * statement is too large.  Allocates in the current context.
 */
extern void mlc_statement_sample_keep(const MlcEntryLoad *load, const QueryDesc *query,
									  List *relids);

/* The next sample of this database that reads the relation, or NULL.  *cursor begins at 0. */
extern MlcStatementSample *mlc_statement_sample_next(int *cursor, Oid relid);

#endif							/* MLC_RESULTS_SAMPLE_H */
