/*-------------------------------------------------------------------------
 *
 * sql/merge.c
 *	  SQL: merge, flush, retry, undo, and the triggers of write-back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "funcapi.h"
#include "sql/arguments.h"
#include "writeback/merge/rights.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/trigger.h"
#include "writeback/merge/wait.h"
#include "writeback/merge/write.h"
#include "miscadmin.h"
#include "rule/objects.h"
#include "writeback/site/outbox.h"
#include "writeback/site/patch.h"
#include "sql/attach.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

#define FLUSH_PATIENCE 10000	/* ms */

PG_FUNCTION_INFO_V1(mlc_sql_merge);
PG_FUNCTION_INFO_V1(mlc_sql_flush);
PG_FUNCTION_INFO_V1(mlc_sql_retry);
PG_FUNCTION_INFO_V1(mlc_sql_undo);
PG_FUNCTION_INFO_V1(mlc_sql_stamp_write);
PG_FUNCTION_INFO_V1(mlc_sql_merge_stored);
PG_FUNCTION_INFO_V1(mlc_sql_fit_rights);
PG_FUNCTION_INFO_V1(mlc_stat_get_writers);

/* mlcache.merge(key, changes) */
Datum
mlc_sql_merge(PG_FUNCTION_ARGS)
{
	char	   *key = mlc_arg_required(fcinfo, 0, "key");

	PreventCommandIfReadOnly("mlcache.merge()");
	mlc_segment_require();
	mlc_outbox_require_member();
	mlc_write_merge(key, DatumGetJsonbP(mlc_arg_datum(fcinfo, 1, "changes")));
	PG_RETURN_VOID();
}

/* mlcache.flush(relation) */
Datum
mlc_sql_flush(PG_FUNCTION_ARGS)
{
	Datum		relation = mlc_arg_datum(fcinfo, 0, "relation");
	MlcMergeTable *table = mlc_merge_table_of_relation(DatumGetObjectId(relation));

	PreventCommandIfReadOnly("mlcache.flush()");
	if (table == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("table %s has no merge rules", DatumGetCString(DirectFunctionCall1(regclassout, relation)))));
	if (pg_class_aclcheck(table->rule->relid, GetUserId(), ACL_UPDATE) != ACLCHECK_OK &&
		pg_attribute_aclcheck_all(table->rule->relid, GetUserId(), ACL_UPDATE, ACLMASK_ANY) != ACLCHECK_OK &&
		!has_privs_of_role(GetUserId(), get_role_oid("mlcache_admin", true)))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(table->rule->relid));
	if (!mlc_flush_await(FLUSH_PATIENCE))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not flush all changes of table %s", mlc_merge_table_name(table)),
				 errdetail("Either a Redis that may hold changes is unreachable, or writing the changes fails, or the worker that writes them is not running."),
				 errhint("SELECT * FROM mlcache.health();")));

	/* The flusher has left the locked rows, and cannot see our own changes. */
	mlc_write_flush(table);
	PG_RETURN_VOID();
}

static void
retry(void *arg)
{
	FunctionCallInfo fcinfo = arg;
	int64		id = DatumGetInt64(mlc_arg_datum(fcinfo, 0, "id"));

	if (!mlc_patch_retry(id, !PG_ARGISNULL(1)))
		mlc_write_retry(id, PG_ARGISNULL(1) ? NULL : PG_GETARG_JSONB_P(1));
}

/* mlcache.retry(id, changes) */
Datum
mlc_sql_retry(PG_FUNCTION_ARGS)
{
	mlc_wait_yielding(retry, fcinfo);
	PG_RETURN_VOID();
}

static void
undo(void *arg)
{
	FunctionCallInfo fcinfo = arg;
	int64		id = DatumGetInt64(mlc_arg_datum(fcinfo, 0, "id"));

	if (!mlc_patch_undo(id))
		mlc_write_undo(id);
}

/* mlcache.undo(id) */
Datum
mlc_sql_undo(PG_FUNCTION_ARGS)
{
	mlc_wait_yielding(undo, fcinfo);
	PG_RETURN_VOID();
}

/* The trigger on tables with merge rules. */
Datum
mlc_sql_stamp_write(PG_FUNCTION_ARGS)
{
	TriggerData *data = (TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_AFTER(data->tg_event) || !TRIGGER_FIRED_FOR_ROW(data->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("stamp_write() must be called as a trigger after each row")));
	mlc_merge_trigger_fire(data);
	PG_RETURN_POINTER(NULL);
}

/* The trigger on mlcache.merge_queue, merge_column and merge_update_only. */
Datum
mlc_sql_merge_stored(PG_FUNCTION_ARGS)
{
	TriggerData *data = (TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_FOR_ROW(data->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("merge_stored() must be called as a trigger for each row")));
	if (RelationGetRelid(data->tg_relation) == mlc_merge_relid("merge_queue"))
		PG_RETURN_POINTER(mlc_queue_restore(data->tg_trigtuple, RelationGetDescr(data->tg_relation)));
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
	if (mlc_shared)
		mlc_flush_want();
	if (mlc_objects_are_current())
		(void) mlc_rights_fit();
	PG_RETURN_POINTER(NULL);
}

/* mlcache.site_fit_rights() */
Datum
mlc_sql_fit_rights(PG_FUNCTION_ARGS)
{
	(void) mlc_rights_fit();
	PG_RETURN_VOID();
}

/* What writers other than the queue have pending. */
Datum
mlc_stat_get_writers(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcFlushPending *pending = mlc_flush_pending();

	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < MLC_FLUSH_WRITERS; i++)
	{
		Datum		values[] = {CStringGetTextDatum(pending[i].writer), Int64GetDatum(pending[i].keys), Int64GetDatum(pending[i].oldest)};
		bool		nulls[] = {false, false, pending[i].oldest == 0};

		if (pending[i].writer[0])
			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	PG_RETURN_VOID();
}
