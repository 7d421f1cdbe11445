/*-------------------------------------------------------------------------
 *
 * sql/compare.c
 *	  SQL: compare.
 *
 * Rows are read with the caller's own privileges.  Whoever can fill a table could still test
 * guesses about any value in Redis, so a walk over Redis is for those who may see all its keys.
 *
 * mlcache-sidecar declares the function with two more arguments, the pipes of a decoder or NULLs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xlog.h"
#include "audit/compare/sources.h"
#include "audit/keys/keyspace.h"
#include "audit/keys/preview.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/process.h"
#include "catalog/pg_inherits.h"
#include "common/pg_prng.h"
#include "ddl/ready.h"
#include "delivery/remote/tables.h"
#include "foreign/foreign.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "shm/progress.h"
#include "shm/segment.h"
#include "sql/attach.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define COMPARE_COLUMNS 6
#define COMPARE_ARGUMENTS 5

PG_FUNCTION_INFO_V1(mlc_sql_compare);
PG_FUNCTION_INFO_V1(mlc_sql_last_comparison);

typedef struct CompareCall
{
	ReturnSetInfo *rsinfo;
	MlcComparison comparison;
	MlcWalk		walk;
	const char *server;			/* NULL: the values are given */
	MlcRemoteTable *primary;	/* of a foreign table */
	bool		is_sidecar;
	int64		counts[MLC_VALUE_CLASSES];
	int64		empty_lists;	/* among the fresh */
} CompareCall;

static const char *const class_names[MLC_VALUE_CLASSES] = {
	"fresh", "stale", "differs", "orphan", "not comparable", "changed meanwhile"
};

/* In TopMemoryContext. */
static char *last_totals = NULL;

/* ---- privileges ---- */

static void
check_readable(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	if (pg_class_aclcheck(relid, GetUserId(), ACL_SELECT) != ACLCHECK_OK &&
		pg_attribute_aclcheck_all(relid, GetUserId(), ACL_SELECT, ACLMASK_ANY) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(relid));
	if (kind != RELKIND_PARTITIONED_TABLE && kind != RELKIND_FOREIGN_TABLE &&
		(kind != RELKIND_RELATION || find_inheritance_children(relid, NoLock) != NIL))
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("cannot compare values with \"%s\"", get_rel_name(relid)),
				 errdetail("Only a table without inheritance children, a partitioned table or a foreign table can be compared.")));
}

static void
check_server(const MlcRule *rule, const ForeignServer *server)
{
	mlc_ready_check_usage(server->serverid);
	if (!mlc_is_table_owner(rule->relid, GetUserId()) || mlc_access_hides_rows(rule, GetUserId()) ||
		!mlc_keyspace_shows_names(server->serverid))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to compare the values on server \"%s\"", server->servername),
				 errdetail("You must own the table, see all its rows, and own the server or have the role mlcache_admin."),
				 mlc_keyspace_shows_names(server->serverid) ? errhint("Pass the values as the argument \"copies\".") :
				 errhint("GRANT mlcache_admin TO %s; -- or pass the values as the argument \"copies\"",
						 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

/* ---- the result ---- */

/* The sidecar sums up by field, and a stale key may have other fields that only differ. */
static MlcValueClass
class_of_row(const CompareCall *call, const MlcOutcome *outcome, const MlcFieldMatch *match)
{
	if (!call->is_sidecar || outcome->class != MLC_VALUE_STALE)
		return outcome->class;
	return mlc_vote_stale_field(call->comparison.votes, list_make1(unconstify(MlcFieldMatch *, match))) ? MLC_VALUE_STALE : MLC_VALUE_DIFFERS;
}

static void
put_row(const CompareCall *call, const MlcOutcome *outcome, const MlcFieldMatch *match)
{
	Datum		values[COMPARE_COLUMNS] = {
		DirectFunctionCall1(namein, CStringGetDatum(call->server ? call->server : "")),
		PointerGetDatum(cstring_to_text_with_len(outcome->copy->key, (int) outcome->copy->keylen)),
		CStringGetTextDatum(class_names[class_of_row(call, outcome, match)])
	};
	bool		nulls[COMPARE_COLUMNS] = {call->server == NULL, false, false, match == NULL, match == NULL, match == NULL};

	if (match)
	{
		MlcVote		vote = mlc_vote_of(call->comparison.votes, match);

		values[3] = CStringGetTextDatum(match->column->name);
		values[4] = Int64GetDatum(vote.equal);
		values[5] = Int64GetDatum(vote.compared);
	}
	tuplestore_putvalues(call->rsinfo->setResult, call->rsinfo->setDesc, values, nulls);
}

static void
report(void *arg, const MlcOutcome *outcome)
{
	CompareCall *call = arg;

	call->counts[outcome->class]++;
	call->empty_lists += outcome->class == MLC_VALUE_FRESH && outcome->is_empty_list;
	if (outcome->class == MLC_VALUE_ORPHAN)
		put_row(call, outcome, NULL);
	foreach_ptr(MlcFieldMatch, match, outcome->differences)
		put_row(call, outcome, match);
}

static void
say_totals(const CompareCall *call)
{
	StringInfo	counts = makeStringInfo();
	int64		total = 0;
	char	   *former = last_totals;
	char	   *message;
	char	   *detail;

	for (int i = 0; i < MLC_VALUE_CLASSES; i++)
	{
		if (call->counts[i] > 0)
			appendStringInfo(counts, "%s" INT64_FORMAT " %s", total > 0 ? ", " : ": ", call->counts[i], class_names[i]);
		total += call->counts[i];
	}
	message = psprintf("comparison with \"%s\": " INT64_FORMAT " keys%s", get_rel_name(call->walk.rule->relid), total, counts->data);
	detail = total > 0 ? mlc_columns_left_out(call->comparison.columns) : NULL;
	if (call->empty_lists > 0)
		detail = psprintf("%s%sEmpty lists among the fresh values: " INT64_FORMAT ".", detail ? detail : "", detail ? " " : "", call->empty_lists);
	last_totals = MemoryContextStrdup(TopMemoryContext, detail ? psprintf("%s\n%s", message, detail) : message);
	if (former)
		pfree(former);
	ereport(NOTICE,
			(errmsg("%s", message),
			 detail ? errdetail("%s", detail) : 0,
			 total == 0 && call->server && call->walk.audit->sample == 1 ?
			 errhint("No key matches the template. Write the whole key as Redis has it, with its prefix and with column names in braces, as in 'shop:product:{id}'.") : 0));
}

Datum
mlc_sql_last_comparison(PG_FUNCTION_ARGS)
{
	if (last_totals == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(last_totals));
}

/* ---- foreign tables ---- */

static bool
has_foreign_part(Oid relid)
{
	ListCell   *lc;

	foreach(lc, find_all_inheritors(relid, AccessShareLock, NULL))
	{
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_FOREIGN_TABLE)
			return true;
	}
	return false;
}

static void
use_primary(CompareCall *call)
{
	call->primary = mlc_rows_use_primary(call->comparison.rows, call->is_sidecar);
	if (call->primary == NULL && has_foreign_part(call->walk.rule->relid))
		ereport(WARNING,
				(errmsg("foreign rows may be older than the cached values"),
				 errdetail("The foreign data wrapper may read all rows from one old snapshot, so a correct value can be reported as stale."),
				 errhint("Pass a foreign table of postgres_fdw directly, not its partitioned parent, and give its user mapping a password.")));
}

/* A value that is newer than a standby's row would count as stale, and an old one as fresh. */
static bool
catch_up(void *arg)
{
	const CompareCall *call = arg;

	return call->primary == NULL || mlc_remote_table_await_replay(call->primary);
}

static void
await_replay(CompareCall *call)
{
	if (!catch_up(call))
		ereport(call->is_sidecar ? ERROR : WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot compare reliably, because the standby is far behind or has lost its primary"),
				 errhint("Try again later, or connect to the primary.")));
}

static MlcDecoder *
decoder_of(FunctionCallInfo fcinfo, const MlcRule *rule)
{
	MlcDecoder *decoder = palloc(sizeof(MlcDecoder));

	decoder->input = PG_GETARG_INT32(COMPARE_ARGUMENTS);
	decoder->output = PG_GETARG_INT32(COMPARE_ARGUMENTS + 1);
	decoder->table = mlc_followed_table(mlc_followed_make(rule));
	decoder->template = rule->key;
	return decoder;
}

/* ---- the call ---- */

/* Each server has its own vote.  NULL stands for the given values. */
static void
compare_on(CompareCall *call, MlcLink *server)
{
	int64		unmatched = 0;

	call->comparison.catch_up = catch_up;
	mlc_comparison_begin(&call->comparison);
	if (server)
	{
		call->server = GetForeignServer(server->serverid)->servername;
		await_replay(call);
		mlc_sources_scan(&call->comparison, &call->walk, server, "compare");
		for (int64 now = mlc_clock_ms(), end = now + MLC_COMPARISON_PAUSE; call->comparison.nsuspects > 0 && now < end; now = mlc_clock_ms())
			mlc_process_nap(end - now);
		if (call->comparison.nsuspects > 0)
			await_replay(call);
	}
	else
		unmatched = mlc_sources_given(&call->comparison, &call->walk);
	mlc_comparison_look_again(&call->comparison);
	mlc_comparison_end(&call->comparison);
	mlc_progress_end();
	if (unmatched > 0)
		ereport(NOTICE, (errmsg(INT64_FORMAT " keys do not match '%s', and were left out", unmatched, call->walk.rule->key)));
}

static List *
links_to(const MlcAttach *attach, const MlcRule *rule)
{
	for (int i = 0; i < attach->nservers; i++)
		(void) get_foreign_server_oid(attach->servers[i], false);
	foreach_ptr(ForeignServer, server, mlc_preview_require_servers(attach))
		check_server(rule, server);
	return list_concat_unique_ptr(NIL, mlc_link_all(attach->nservers, attach->servers));
}

/* mlcache.compare(relation, key, copies, sample, servers): a row for each orphan, and each field that differs. */
Datum
mlc_sql_compare(PG_FUNCTION_ARGS)
{
	MlcAttach	attach = {.relid = mlc_arg_relation(fcinfo),.action = "delete"};
	MlcAudit	audit = {.sample = PG_ARGISNULL(3) ? -1 : PG_GETARG_FLOAT8(3),.seed = pg_prng_uint64(&pg_global_prng_state)};
	CompareCall call = {.rsinfo = (ReturnSetInfo *) fcinfo->resultinfo,.walk.audit = &audit};
	Jsonb	   *given = PG_ARGISNULL(2) ? NULL : PG_GETARG_JSONB_P(2);
	MlcRule    *rule;
	List	   *links;

	mlc_segment_require();
	InitMaterializedSRF(fcinfo, 0);
	attach.key = mlc_arg_required(fcinfo, 1, "key");
	attach.nservers = mlc_arg_names(fcinfo, 4, "servers", &attach.servers);
	if (!(audit.sample >= 0 && audit.sample <= 1))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("sample must be between 0 and 1")));
	if (given && !JB_ROOT_IS_OBJECT(given))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"copies\" must be a JSON object that maps keys to their cached values")));
	if (given && attach.nservers > 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("arguments \"copies\" and \"servers\" cannot be given together")));
	if (RecoveryInProgress())
		ereport(WARNING,
				(errmsg("the rows of a standby may be older than the cached values"),
				 errhint("Call the function on the primary.")));

	/*
	 * The lock is kept, so that columns and policies stay as they were
	 * checked.
	 */
	relation_close(relation_open(attach.relid, AccessShareLock), NoLock);
	check_readable(attach.relid);

	/*
	 * A table that was rewritten while we waited for its lock looks empty to
	 * the statement's snapshot.  So take a new one, with all partitions
	 * locked.
	 */
	(void) find_all_inheritors(attach.relid, AccessShareLock, NULL);
	PushActiveSnapshot(GetTransactionSnapshot());
	rule = call.walk.rule = mlc_check_key(&attach);
	links = given ? lappend(NIL, NULL) : links_to(&attach, rule);
	call.comparison.rows = mlc_rows_open_as_caller(rule);
	call.is_sidecar = PG_NARGS() > COMPARE_ARGUMENTS;
	if (given == NULL)
		use_primary(&call);
	if (call.is_sidecar && !PG_ARGISNULL(COMPARE_ARGUMENTS))
		call.comparison.decoder = decoder_of(fcinfo, rule);
	call.comparison.columns = mlc_columns_of(rule, call.comparison.rows);
	call.comparison.members = mlc_members_open(rule, call.comparison.rows, call.comparison.columns);
	call.comparison.given = given;
	call.comparison.by_vote = true;
	call.comparison.report = report;
	call.comparison.arg = &call;
	foreach_ptr(MlcLink, link, links)
		compare_on(&call, link);
	mlc_rows_close(call.comparison.rows);
	PopActiveSnapshot();
	say_totals(&call);
	return (Datum) 0;
}
