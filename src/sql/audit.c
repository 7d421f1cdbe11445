/*-------------------------------------------------------------------------
 *
 * sql/audit.c
 *	  SQL: audit, stat_get_progress, stat_get_consistency.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "audit/compare/audit.h"
#include "audit/consistency.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "commit/xact.h"
#include "common/pg_prng.h"
#include "fmgr.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "model/version.h"
#include "queries/audit/results.h"
#include "queries/audit/statements.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/shared/watched.h"
#include "redis/calls.h"
#include "shm/progress.h"
#include "shm/segment.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_audit);
PG_FUNCTION_INFO_V1(mlc_stat_get_progress);
PG_FUNCTION_INFO_V1(mlc_stat_get_consistency);

#define ADMIN_ROLE "mlcache_admin"
#define AUDIT_COLUMNS 8
#define TOLD_MAX 8192			/* bytes of findings in an error's context */

typedef struct Report
{
	ReturnSetInfo *rsinfo;
	bool		repair;
	const MlcAudit *audit;
	Oid			relid;
	char	   *table;
	StringInfoData found;		/* the first of them, for an error's context */
	int64		doubtful;		/* copies that differ but may be right */
} Report;

/* The owner of the table and mlcache_admin may audit; the latter may repair. */
static void
check_rights(Oid relid, bool repair)
{
	bool		admin = has_privs_of_role(GetUserId(), get_role_oid(ADMIN_ROLE, false));

	if (repair && !admin)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to repair cached values"),
				 errdetail("An audit that repairs needs the role mlcache_admin."),
				 errhint("GRANT mlcache_admin TO %s;",
						 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
	if (!admin && !mlc_is_table_owner(relid, GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to audit table \"%s\"",
						get_rel_name(relid)),
				 errdetail("An audit shows the table's keys, so only the table's owner and members of mlcache_admin may run it."),
				 errhint("GRANT mlcache_admin TO %s;",
						 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

/* May this transaction have written the table, or another that its rules are known to read? */
static bool
may_have_written(Oid relid, List *rules)
{
	List	   *tables = find_all_inheritors(relid, NoLock, NULL);
	ListCell   *lc;

	foreach_ptr(MlcRule, rule, rules)
	{
		foreach_ptr(MlcRule, source, lcons(rule, rule->document ? list_copy(mlc_rule_sources(rule->id)) : NIL))
			tables = list_concat(tables, find_all_inheritors(source->relid, NoLock, NULL));
	}
	foreach(lc, tables)
	{
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, lfirst_oid(lc));
		for (LOCKMODE mode = RowExclusiveLock; mode <= AccessExclusiveLock; mode++)
			if (mlc_lock_held_by_me(&tag, mode))
				return true;
	}
	return false;
}

static void
check_transaction(Oid relid, List *rules, bool has_results)
{
	static TimestampTz audited_in = 0;

	if (RecoveryInProgress() && !has_results)
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("an audit is not possible on a standby"),
				 errdetail("Only the primary knows which changes have reached Redis."),
				 errhint("Call the function on the primary.")));
	mlc_segment_require();

	/*
	 * What this transaction has written is in its snapshots, and nowhere
	 * else.  But a job that stores its findings must not fail just when there
	 * are some.
	 */
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		audited_in = GetCurrentTransactionStartTimestamp();
	else if (audited_in != GetCurrentTransactionStartTimestamp() || may_have_written(relid, rules))
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("an audit is not possible in a transaction that has written"),
				 errdetail("The transaction's own changes have not reached any cache, so correct values would look stale."),
				 errhint("COMMIT;")));
}

/* Is it a document that reads the table, and whose keys the caller may see? */
static bool
is_document_of(MlcRule *rule, Oid relid)
{
	ListCell   *lc;

	if (rule->document == 0 ||
		(!mlc_is_table_owner(rule->relid, GetUserId()) &&
		 !has_privs_of_role(GetUserId(), get_role_oid("mlcache_admin", true))))
		return false;
	foreach(lc, mlc_rule_sources(rule->id))
	{
		if (((MlcRule *) lfirst(lc))->relid == relid)
			return true;
	}
	return false;
}

static List *
rules_of(Oid relid)
{
	List	   *rules = NIL;
	ListCell   *lc;

	if (!OidIsValid(mlc_rule_relid()) || get_rel_name(relid) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->relid == relid || is_document_of(rule, relid))
			rules = lappend(rules, rule);
	}
	return rules;
}

/* The invalidation at commit would keep the wrong value for readers who accept a stale one. */
static void
remove_now(const MlcFinding *finding)
{
	MlcCall    *call = mlc_call_invalidate(mlc_call_args(finding->key, finding->keylen), finding->link->ns, "", NULL);
	MlcReply   *reply = mlc_link_call(finding->link, &call->cmd);

	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		ereport(WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not remove key \"%.*s\" from server \"%s\"",
						(int) finding->keylen, finding->key, finding->server),
				 errdetail("Readers that accept stale values may still get it. The error was: %s", reply ? reply->str : mlc_link_error(finding->link))));
}

/* One row of the result; the repair takes effect when the transaction commits. */
static void
put_finding(void *arg, const MlcFinding *finding)
{
	Report	   *report = arg;
	MlcRule    *rule = finding->rule;
	Datum		values[AUDIT_COLUMNS];
	bool		nulls[AUDIT_COLUMNS] = {false};
	char		version[MLC_VERSION_LEN + 1];
	StringInfoData detail;
	int			n = 0;

	initStringInfo(&detail);
	appendStringInfoString(&detail, finding->detail);
	if (finding->has_cached && finding->verdict != MLC_VERDICT_FRESH)
	{
		mlc_version_print(finding->hi, version);
		appendStringInfo(&detail, " What is cached is no newer than version %s.", version);
	}
	if (TransactionIdIsValid(finding->xmin))
	{
		appendStringInfo(&detail, " Transaction %u wrote the row", finding->xmin);
		if (finding->committed != 0)
			appendStringInfo(&detail, " and committed at %s",
							 timestamptz_to_str(finding->committed));
		appendStringInfoChar(&detail, '.');
	}
	if (mlc_finding_is_violation(finding))
		mlc_consistency_found(rule ? rule->relid : report->relid);

	if (report->repair && rule && rule->stale > 0 && finding->link)
		remove_now(finding);
	if (report->repair && rule == NULL)
		mlc_xact_add_free(MLC_OP_DELETE, finding->key, finding->keylen, NULL, 0);
	else if (report->repair)
		mlc_xact_add(rule, rule->action == MLC_OP_REPLICATE ||
					 rule->action == MLC_OP_REFRESH ? MLC_OP_REFRESH :
					 MLC_OP_INVALIDATE, finding->key, finding->keylen,
					 NULL, 0);

	/* It is repaired like the others, but is not listed as wrong. */
	if (finding->verdict == MLC_VERDICT_UNKNOWN)
	{
		report->doubtful++;
		return;
	}

	if (report->found.len < TOLD_MAX)
		appendStringInfo(&report->found, "\n%.*s is %s on server %s",
						 (int) finding->keylen, finding->key,
						 mlc_verdict_name(finding->verdict), finding->server);

	values[n++] = PointerGetDatum(cstring_to_text_with_len(finding->key,
														   finding->keylen));
	values[n++] = CStringGetTextDatum(mlc_verdict_name(finding->verdict));
	nulls[n] = !finding->has_cached;
	mlc_version_print(finding->lo, version);
	values[n++] = CStringGetTextDatum(version);
	nulls[n] = !finding->has_row;
	mlc_version_print(finding->row, version);
	values[n++] = CStringGetTextDatum(version);
	nulls[n] = finding->committed == 0;
	values[n++] = finding->committed == 0 ? (Datum) 0 :
		DirectFunctionCall2(timestamp_mi,
							TimestampTzGetDatum(GetCurrentTimestamp()),
							TimestampTzGetDatum(finding->committed));
	values[n++] = CStringGetTextDatum(detail.data);
	nulls[n] = rule == NULL;
	values[n++] = Int32GetDatum(rule ? rule->id : 0);
	values[n++] = DirectFunctionCall1(namein, CStringGetDatum(finding->server));
	Assert(n == AUDIT_COLUMNS);
	tuplestore_putvalues(report->rsinfo->setResult, report->rsinfo->setDesc,
						 values, nulls);
}

static char *
describe_counts(const MlcAudit *audit)
{
	StringInfoData list;
	int64		compared = audit->unsettled + audit->incomparable;

	initStringInfo(&list);
	for (int i = 0; i < MLC_VERDICTS; i++)
	{
		if (i != MLC_VERDICT_MISSING)
			compared += audit->counts[i];
		if (audit->counts[i] > 0)
			appendStringInfo(&list, "%s" INT64_FORMAT " %s", list.len > 0 ? ", " : "",
							 audit->counts[i], mlc_verdict_name(i));
	}
	if (audit->incomparable > 0)
		appendStringInfo(&list, "%s" INT64_FORMAT " not comparable", list.len > 0 ? ", " : "",
						 audit->incomparable);
	return psprintf(INT64_FORMAT " cached keys compared%s%s", compared,
					list.len > 0 ? ": " : "", list.data);
}

/* Rows of a function that fails are lost: the error tells what was found. */
static void
tell_findings(void *arg)
{
	Report	   *report = arg;

	errcontext("audit of \"%s\", not finished: %s%s%s", report->table,
			   describe_counts(report->audit), report->found.data,
			   report->found.len >= TOLD_MAX ? "\n..." : "");
}

static void
say_counts(Report *report)
{
	const MlcAudit *audit = report->audit;

	ereport(NOTICE,
			(errmsg("audit of \"%s\": %s", report->table,
					describe_counts(audit))));
	if (report->doubtful > 0)
		ereport(NOTICE,
				(errmsg(INT64_FORMAT " cached values differ from what their attached queries return now, but may be correct", report->doubtful),
				 errdetail("Their queries read the clock or call a volatile function, so they may differ until their ttl ends."),
				 report->repair ? 0 : errhint("An audit with repair => true removes them.")));
	if (audit->unsettled > 0)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg(INT64_FORMAT " keys differ from their rows, but the audit could not tell whether they are stale",
						audit->unsettled),
				 errdetail("Either the latest changes of their rows did not reach Redis within %d ms, or a loader returns a different value each time.",
						   audit->timeout),
				 errhint("See mlcache.stat_servers, then call the function again.")));
}

static bool
is_watched(Oid relid)
{
	Relation	relation = relation_open(relid, AccessShareLock);
	bool		watched = mlc_watched(relation)->watched;

	relation_close(relation, AccessShareLock);
	return watched;
}

/*
 * mlcache.audit(relation, sample, repair): one row a copy that is not what it
 * should be.  ERROR 42704 where the table has no rules and is not watched, 22023 for a sample
 * that is no share, 42501 without the right, 25001 in a transaction that has
 * written, 25006 on a standby, class 08 when a Redis is lost.
 */
Datum
mlc_sql_audit(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcAudit	audit;
	Report		report;
	ErrorContextCallback context;
	Oid			relid;
	bool		watched;
	bool		has_results;
	int64		of_statements;
	int64		statements_skipped = 0;
	int64		of_rules;
	int64		skipped;
	List	   *rules;
	ListCell   *lc;

	InitMaterializedSRF(fcinfo, 0);
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1) || PG_ARGISNULL(2))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("arguments of mlcache.audit must not be null")));
	relid = PG_GETARG_OID(0);
	memset(&audit, 0, sizeof(audit));
	audit.sample = PG_GETARG_FLOAT8(1);
	if (isnan(audit.sample) || audit.sample < 0 || audit.sample > 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("sample must be between 0 and 1"),
				 errdetail("It is the share of the keys to compare: 0.01 is one in a hundred.")));
	audit.seed = pg_prng_uint64(&pg_global_prng_state);
	audit.timeout = mlc_audit_timeout;
	audit.report = put_finding;
	audit.arg = &report;
	memset(&report, 0, sizeof(report));
	report.rsinfo = rsinfo;
	report.audit = &audit;
	report.relid = relid;
	initStringInfo(&report.found);

	rules = rules_of(relid);
	check_rights(relid, PG_GETARG_BOOL(2));
	has_results = mlc_config_apply();
	check_transaction(relid, rules, has_results);

	/* What Redis has applied is known on the primary only. */
	watched = !RecoveryInProgress() && is_watched(relid);
	if (RecoveryInProgress())
		rules = NIL;
	if (rules == NIL && !watched && !has_results)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("table \"%s\" has no cache rules", get_rel_name(relid)),
				 errhint("The view mlcache.rules lists the tables that can be audited.")));
	report.table = get_rel_name(relid);
	context.callback = tell_findings;
	context.arg = &report;
	context.previous = error_context_stack;
	error_context_stack = &context;

	/* This repairs by itself, since it must on a standby too. */
	if (has_results)
		statements_skipped = mlc_audit_statements(&audit, relid, PG_GETARG_BOOL(2));
	of_statements = audit.compared;
	report.repair = audit.repair = PG_GETARG_BOOL(2);
	foreach(lc, rules)
		mlc_audit_rule(&audit, lfirst(lc));
	of_rules = audit.compared;
	skipped = watched && !list_member_ptr(audit.lost, mlc_link_default()) ? mlc_audit_results(&audit, relid) : 0;
	if (audit.error)
	{
		/* Its context lacks what was found later. */
		audit.error->context = NULL;
		ThrowErrorData(audit.error);
	}
	error_context_stack = context.previous;
	if (report.repair && audit.sample == 1 && audit.unsettled == 0 && !audit.has_unloaded)
		mlc_consistency_repairing(relid);
	say_counts(&report);
	if (has_results)
		ereport(NOTICE,
				(errmsg("recent results of the result cache: " INT64_FORMAT " were checked by running their query, and " INT64_FORMAT " could not be checked",
						of_statements, statements_skipped)));
	if (watched)
		ereport(NOTICE,
				(errmsg("recent results of mlcache.query(): " INT64_FORMAT " were checked by running their query, and " INT64_FORMAT " could not be checked",
						audit.compared - of_rules, skipped)));
	return (Datum) 0;
}

/* mlcache.stat_get_progress() */
Datum
mlc_stat_get_progress(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcProgressRow *rows;
	int			n;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	n = mlc_progress_list(&rows);
	for (int i = 0; i < n; i++)
	{
		Datum		values[8];
		bool		nulls[8] = {false};

		values[0] = Int32GetDatum(rows[i].pid);
		values[1] = CStringGetTextDatum(rows[i].activity);
		values[2] = ObjectIdGetDatum(rows[i].relid);
		values[3] = Int64GetDatum(rows[i].done);
		nulls[4] = rows[i].total == 0;
		values[4] = Int64GetDatum(rows[i].total);
		values[5] = Float8GetDatum(rows[i].rate);
		values[6] = CStringGetTextDatum(rows[i].failed ? "failed" : "running");
		nulls[7] = rows[i].failed == 0;
		values[7] = TimestampTzGetDatum(rows[i].failed);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_consistency() */
Datum
mlc_stat_get_consistency(PG_FUNCTION_ARGS)
{
	static const char *const names[MLC_WINDOWS] = {
		[MLC_LAST_MINUTE] = "1 min",
		[MLC_LAST_HOUR] = "1 h",
		[MLC_LAST_DAY] = "1 day",
	};
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	for (int i = 0; i < MLC_WINDOWS; i++)
	{
		MlcCoherence window;
		Datum		values[9];
		bool		nulls[9] = {false};
		double		times[4];

		mlc_consistency_read(MyDatabaseId, i, &window);
		values[0] = DirectFunctionCall3(interval_in, CStringGetDatum(names[i]),
										ObjectIdGetDatum(InvalidOid),
										Int32GetDatum(-1));
		values[1] = Int64GetDatum(window.checked);
		values[2] = Int64GetDatum(window.violations);
		values[3] = Int64GetDatum(window.probes);
		values[4] = Int64GetDatum(window.overdue);
		times[0] = window.p50;
		times[1] = window.p99;
		times[2] = window.p999;
		times[3] = window.max;
		for (int j = 0; j < 4; j++)
		{
			nulls[5 + j] = times[j] < 0;
			values[5 + j] = Float8GetDatum(times[j]);
		}
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}
