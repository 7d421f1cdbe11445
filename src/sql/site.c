/*-------------------------------------------------------------------------
 *
 * sql/site.c
 *	  The functions of sites that are written in C.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/compat.h"
#include "catalog/pg_inherits.h"
#include "writeback/merge/flush.h"
#include "miscadmin.h"
#include "writeback/site/outbox.h"
#include "writeback/site/seal.h"
#include "writeback/site/setup.h"
#include "writeback/site/table.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(mlc_sql_site_place);
PG_FUNCTION_INFO_V1(mlc_sql_site_lock);
PG_FUNCTION_INFO_V1(mlc_sql_site_disown);
PG_FUNCTION_INFO_V1(mlc_sql_site_capture);
PG_FUNCTION_INFO_V1(mlc_sql_site_send);
PG_FUNCTION_INFO_V1(mlc_sql_site_refit);

Datum
mlc_sql_site_place(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT64(mlc_site_place());
}

Datum
mlc_sql_site_lock(PG_FUNCTION_ARGS)
{
	mlc_segment_require();
	PreventCommandIfReadOnly("a change of sites");
	if (IsolationUsesXactSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("sites can be changed only at the isolation level READ COMMITTED")));
	mlc_site_lock();
	mlc_flush_want();
	PG_RETURN_VOID();
}

Datum
mlc_sql_site_disown(PG_FUNCTION_ARGS)
{
	SPI_connect();
	mlc_site_table_close_all();
	mlc_seal_disown();
	SPI_finish();
	PG_RETURN_VOID();
}

Datum
mlc_sql_site_capture(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) ||
		!(TRIGGER_FIRED_BY_TRUNCATE(trigger->tg_event) ||
		  (TRIGGER_FIRED_AFTER(trigger->tg_event) && TRIGGER_FIRED_FOR_ROW(trigger->tg_event))))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("site_capture() must be fired after each row, or by TRUNCATE")));
	mlc_outbox_trigger(trigger, fcinfo->flinfo);
	return PointerGetDatum(NULL);
}

Datum
mlc_sql_site_send(PG_FUNCTION_ARGS)
{
	Oid			relid = PG_GETARG_OID(0);
	int64		count = 0;
	ListCell   *lc;

	PreventCommandIfReadOnly("site_send()");
	if (!mlc_is_table_owner(relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(relid));
	if (!mlc_site_exists() || mlc_merge_table_of_relation(relid) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the table is not shared with other sites"),
				 errhint("Attach it with merge rules, and name this site with mlcache.site().")));
	mlc_outbox_require_member();
	LockRelationOid(relid, AccessShareLock);
	foreach(lc, find_all_inheritors(relid, AccessShareLock, NULL))
	{
		Relation	relation = table_open(lfirst_oid(lc), NoLock);

		count += mlc_outbox_note_all(relation, MLC_OUTBOX_SEND);
		table_close(relation, NoLock);
	}
	PG_RETURN_INT64(count);
}

Datum
mlc_sql_site_refit(PG_FUNCTION_ARGS)
{
	mlc_site_refit();
	PG_RETURN_VOID();
}
