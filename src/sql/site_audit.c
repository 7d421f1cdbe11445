/*-------------------------------------------------------------------------
 *
 * sql/site_audit.c
 *	  SQL: site_audit.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/guc.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "writeback/site/compare_worker.h"
#include "writeback/site/state.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_site_audit);

#define RESULT_COLUMNS 6

typedef struct SiteReport
{
	ReturnSetInfo *result;
	bool		shows_rows;		/* plain SQL would show the caller every row */
	int64		differences;
	int64		mended;
} SiteReport;

static void
check_rights(Oid relid, bool repair)
{
	if (has_privs_of_role(GetUserId(), get_role_oid("mlcache_admin", false)) ||
		(!repair && mlc_is_table_owner(relid, GetUserId())))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 repair ? errmsg("permission denied to repair table \"%s\" at other sites", get_rel_name(relid)) :
			 errmsg("permission denied to audit table \"%s\"", get_rel_name(relid)),
			 errdetail("The owner of the table and the role mlcache_admin may audit. Only that role may repair."),
			 errhint("GRANT mlcache_admin TO %s;", quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

static void
check_state(Oid relid, bool repair)
{
	MlcMergeTable *table = mlc_merge_table_of_relation(relid);

	PreventCommandDuringRecovery("site_audit()");
	if (repair)
		PreventCommandIfReadOnly("site_audit() with repair");
	mlc_segment_require();
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("an audit is not possible in a transaction that has written"),
				 errdetail("The audit would wait for the locks that this transaction holds."),
				 errhint("COMMIT;")));
	if (table == NULL || !mlc_site_exists())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("table \"%s\" is not shared with other sites", get_rel_name(relid)),
				 errhint("Attach it with merge rules, and name this site with mlcache.site().")));
	if (table->rule->relid != relid)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("table \"%s\" is a partition", get_rel_name(relid)),
				 errhint("Audit table %s.", mlc_merge_table_name(table))));
}

static void
put_difference(const MlcDifference *difference, void *argument)
{
	SiteReport *report = argument;
	bool		hidden = difference->key != NULL && !report->shows_rows;
	const char *key = hidden ? NULL : difference->key;
	const char *detail = hidden ? "The key is shown only to a role that may read the whole table." : difference->detail;
	int			count = list_length(difference->columns);
	Datum	   *names = palloc(count * sizeof(Datum));
	Datum		values[RESULT_COLUMNS];
	bool		nulls[RESULT_COLUMNS] = {key == NULL, false, false, count == 0, false, detail == NULL};

	for (int i = 0; i < count; i++)
		names[i] = CStringGetTextDatum(list_nth(difference->columns, i));
	values[0] = key ? CStringGetTextDatum(key) : (Datum) 0;
	values[1] = CStringGetTextDatum(difference->site);
	values[2] = CStringGetTextDatum(difference->class);
	values[3] = PointerGetDatum(construct_array(names, count, TEXTOID, -1, false, TYPALIGN_INT));
	values[4] = BoolGetDatum(difference->mended);
	values[5] = detail ? CStringGetTextDatum(detail) : (Datum) 0;
	tuplestore_putvalues(report->result->setResult, report->result->setDesc, values, nulls);
	report->differences += difference->key != NULL;
	report->mended += difference->mended;
}

/*
 * mlcache.site_audit(relation, repair): a row for each row that differs at another
 * site, and for each site that was not compared.  ERROR 42501 without the right, 55000
 * where the table is not shared, 25001 in a transaction that has written, 25006 on a
 * standby, 53400 without a worker process, 55P03 if the table stays locked here.
 */
Datum
mlc_sql_site_audit(PG_FUNCTION_ARGS)
{
	SiteReport	report = {.result = (ReturnSetInfo *) fcinfo->resultinfo};
	MlcComparison comparison = {.timeout = mlc_audit_timeout,.report = put_difference,.argument = &report};
	char	   *name;

	InitMaterializedSRF(fcinfo, 0);
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("arguments of mlcache.site_audit must not be null")));
	comparison.relid = PG_GETARG_OID(0);
	comparison.repair = PG_GETARG_BOOL(1);
	if ((name = get_rel_name(comparison.relid)) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", comparison.relid)));
	check_rights(comparison.relid, comparison.repair);
	check_state(comparison.relid, comparison.repair);
	report.shows_rows = pg_class_aclcheck(comparison.relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK &&
		mlc_schema_aclcheck(get_rel_namespace(comparison.relid), GetUserId(), ACL_USAGE) == ACLCHECK_OK &&
		check_enable_rls(comparison.relid, InvalidOid, true) != RLS_ENABLED;
	mlc_compare_in_worker(&comparison);
	if (comparison.sites == 0)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("table \"%s\" was not compared in full with any other site", name),
				 errhint("SELECT * FROM mlcache.sites;")));
	else
		ereport(NOTICE,
				(errmsg("audit of \"%s\": rows here " INT64_FORMAT ", other sites %d, differences " INT64_FORMAT ", mended " INT64_FORMAT,
						name, comparison.rows, comparison.sites, report.differences, report.mended),
				 comparison.unsettled == 0 ? 0 :
				 errdetail("Rows that were written too fast to be compared in full: " INT64_FORMAT ".", comparison.unsettled)));
	return (Datum) 0;
}
