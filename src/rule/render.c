/*-------------------------------------------------------------------------
 *
 * rule/render.c
 *	  Rendering the key or value of a row without letting an error escape.
 *
 * An error during decoding ends the relay, and ends the next one at the same
 * row.  So errors are caught here.  Functions of extensions and users may hold
 * anything when they fail, and get a subtransaction.  The output functions of
 * built-in types hold only memory, so most rows are spared that cost.
 *
 * Nothing tells whether a function in C runs queries: PostGIS does for some
 * values only.  A query is unsafe under a historic snapshot, so it is stopped
 * before it is planned or run, and the row is left to a loader.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/subxact.h"
#include "rule/payload.h"
#include "rule/render.h"
#include "rule/types.h"
#include "shm/uncached.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"

static bool no_queries = false;
static bool wanted_query = false;

pg_attribute_hot void
mlc_render_check_query(void)
{
	if (!no_queries)
		return;
	wanted_query = true;
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot run a query while changes are decoded")));
}

static void
render_key(void *arg)
{
	MlcRendering *job = arg;

	job->key = mlc_bind_render(job->binding, job->tuple, job->desc, job->out);
}

static void
render_row(void *arg)
{
	MlcRendering *job = arg;

	if (!mlc_payload_render(job->binding, job->tuple, job->desc, job->room, job->out))
		job->failure = MLC_FAILURE_NOT_HERE;
}

/* Returns MLC_FAILURE_NONE for an error that must be raised again. */
static MlcFailure
classify(int code, bool isolated)
{
	int			category = ERRCODE_TO_CATEGORY(code);

	if (category == ERRCODE_OPERATOR_INTERVENTION ||
		category == ERRCODE_TRANSACTION_ROLLBACK)
		return MLC_FAILURE_NONE;
	if (wanted_query)
		return MLC_FAILURE_NOT_HERE;
	if (category == ERRCODE_DATA_EXCEPTION || code == ERRCODE_PROGRAM_LIMIT_EXCEEDED)
		return MLC_FAILURE_DATA;

	/* An allocation of more than 1 GB counts as an internal error. */
	if (isolated || code == ERRCODE_OUT_OF_MEMORY ||
		code == ERRCODE_STATEMENT_TOO_COMPLEX || code == ERRCODE_INTERNAL_ERROR)
		return MLC_FAILURE_OTHER;
	return MLC_FAILURE_NONE;
}

static bool
attempt(void (*render) (void *), MlcRendering *job, bool isolated)
{
	ErrorData  *error;

	wanted_query = false;
	no_queries = isolated && HistoricSnapshotActive();
	error = isolated ? mlc_subxact_catch(render, job) : mlc_subxact_try_pure(render, job);
	no_queries = false;
	if (unlikely(error != NULL))
	{
		job->failure = classify(error->sqlerrcode, isolated);
		if (job->failure == MLC_FAILURE_NONE)
			ReThrowError(error);
		job->reason = mlc_uncached_explain(error);
	}
	return job->failure == MLC_FAILURE_NONE;
}

/*
 * PostgreSQL locks a table or composite type to print a value of it.  Decoding must not
 * wait for a migration, so it takes these locks first, and gives up if one is not free.
 */
static bool
lock_row_types(MlcRendering *job, const AttrNumber *attnums, int count)
{
	ListCell   *lc;

	if (!job->binding->disguise || !HistoricSnapshotActive())
		return true;
	for (int i = 0; i < count; i++)
	{
		foreach(lc, mlc_type_parts(TupleDescAttr(job->desc, attnums[i] - 1)->atttypid).relations)
		{
			if (ConditionalLockRelationOid(lfirst_oid(lc), AccessShareLock))
				continue;
			job->failure = MLC_FAILURE_NOT_HERE;
			job->reason = "the type of a column was locked";
			return false;
		}
	}
	return true;
}

bool
mlc_render_key(MlcRendering *job)
{
	if (!lock_row_types(job, job->binding->attnums, job->binding->rule->template->ncolumns))
		return false;
	return attempt(render_key, job, job->binding->pin_format && job->binding->disguise);
}

bool
mlc_render_row(MlcRendering *job)
{
	bool		interpreted;

	if (!lock_row_types(job, job->binding->payload_attnums, job->binding->npayload))
		return false;
	interpreted = mlc_payload_runs_functions(job->binding);
	if (interpreted && HistoricSnapshotActive())
	{
		job->failure = MLC_FAILURE_NOT_HERE;
		return false;
	}
	return attempt(render_row, job, interpreted || job->binding->disguise);
}
