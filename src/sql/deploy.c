/*-------------------------------------------------------------------------
 *
 * sql/deploy.c
 *	  SQL: apply_rules, deploy_rules, a helper of export_rules, and the sidecar's decode_file.
 *
 * Both deploys take the steps of a plan (ddl/deploy_plan.h) by calling attach() and its kin.  They
 * call them through SQL, so whoever has been denied one of them is denied it here too.
 *
 * Locks: deploys take turns, and plan after the wait.  A rule that stays as it is blocks nobody.
 * apply_rules() keeps its turn until the transaction ends, and all its steps give way together
 * (ddl/locks.h).  Otherwise one that waits for its table would block the writers of all tables
 * before it.  deploy_rules() keeps its turn across its commits, and needs only one step's locks
 * at a time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/health/takeover.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "ddl/deploy_plan.h"
#include "ddl/file_text.h"
#include "ddl/locks.h"
#include "ddl/ready.h"
#include "ddl/renamed.h"
#include "ddl/rule_servers.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/ended.h"
#include "rule/kept.h"
#include "rule/placeholder.h"
#include "rule/spi.h"
#include "rule/template.h"
#include "rule/unconfirmed.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "tcop/pquery.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_apply_rules);
PG_FUNCTION_INFO_V1(mlc_sql_decode_file);
PG_FUNCTION_INFO_V1(mlc_sql_deploy_rules);
PG_FUNCTION_INFO_V1(mlc_sql_is_confirmed_broad);

static const char *const change_names[] = {"keep", "extra", "attach", "alter", "detach"};

typedef struct Deploy
{
	Jsonb	   *file;
	bool		prune;
	List	   *steps;
	bool		has_looked;		/* at the keys of the new rules */
	int			changes;		/* of deploy_rules(): how many it has to make */
	int			committed;		/* and how many it has made */
} Deploy;

/* ---- steps ---- */

static void
call(const char *function, const char *arguments)
{
	SPI_connect();
	if (SPI_execute(psprintf("SELECT mlcache.%s(%s)", function, arguments), false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not call mlcache.%s()", function);
	SPI_finish();
}

static bool
is_argument_of(MlcDeployChange change, MlcEntryField field)
{
	if (field == MLC_ENTRY_SEARCH_PATH || field == MLC_ENTRY_CONFIRMED)
		return false;
	if (change == MLC_DEPLOY_DETACH)
		return field == MLC_ENTRY_RELATION || field == MLC_ENTRY_KEY || field == MLC_ENTRY_TAG;
	if (change == MLC_DEPLOY_ALTER)
		return field != MLC_ENTRY_MERGE && field != MLC_ENTRY_SERVERS;
	return true;
}

static char *
arguments_of(const MlcDeployStep *step)
{
	StringInfo	arguments = makeStringInfo();

	for (int field = 0; field < MLC_ENTRY_FIELDS; field++)
	{
		const char *value = step->entry->values[field];

		if (value && is_argument_of(step->change, field))
			appendStringInfo(arguments, "%s%s => %s", arguments->len > 0 ? ", " : "",
							 mlc_rule_file_field_name(field), quote_literal_cstr(value));
	}
	return arguments->data;
}

static Oid
function_oid(const char *signature)
{
	return DatumGetObjectId(DirectFunctionCall1(regprocedurein, CStringGetDatum(signature)));
}

/* The SQL function cannot tell a key from a tag of the same spelling. */
static void
set_servers(const MlcDeployStep *step)
{
	Oid			function = function_oid("mlcache.set_servers(pg_catalog.text, pg_catalog.name[], pg_catalog.regclass)");

	if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(function), CStringGetTextDatum("EXECUTE"))))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FUNCTION, "set_servers");
	mlc_segment_require();
	(void) mlc_rule_servers_set(mlc_rule_file_name(step->entry), InvalidOid, step->stored->rule, step->draft->servers, step->draft->nservers);
}

/* A change of servers alone needs no purge of those that stay. */
static void
alter(const MlcDeployStep *step, bool is_query)
{
	Bitmapset  *options = bms_copy(step->differing);

	/* The purge of the confirmation is for the servers that the entry names. */
	if (bms_is_member(MLC_ENTRY_SERVERS, options))
		set_servers(step);
	if (bms_is_member(MLC_ENTRY_CONFIRMED, options))
		call("confirm", quote_literal_cstr(mlc_rule_file_name(step->entry)));
	options = bms_del_member(options, MLC_ENTRY_CONFIRMED);
	options = bms_del_member(options, MLC_ENTRY_SERVERS);
	if (!bms_is_empty(options))
		call(is_query ? "alter_query" : "alter_rule",
			 psprintf("%s, reset => '{ttl,negative_ttl,stale,capture,%s}'", arguments_of(step),
					  is_query ? "reads" : "columns,loader,filter"));
}

/* The file names the rule as it is, so what takes one of its former names is something else. */
static void
forget_former_names(const MlcDeployStep *step)
{
	MlcRule    *rule = mlc_rule_read(step->stored->rule);

	/* A migration may have changed the rule since the plan was made. */
	if (rule == NULL || strcmp(rule->key, mlc_rule_file_name(step->entry)) != 0)
		return;
	mlc_renamed_forget_all(rule);
	mlc_ended_forget_former_names(rule);
	mlc_kept_set_follower(rule->id, false);
}

static void
attach(void *arg)
{
	const MlcDeployStep *step = arg;

	call(step->entry->values[MLC_ENTRY_QUERY] ? "attach_query" : "attach", arguments_of(step));
}

static void
take_step(void *arg)
{
	const MlcDeployStep *step = arg;
	bool		is_query = step->entry->values[MLC_ENTRY_QUERY] != NULL;

	/* A migration can make two rules equal, and then one call detaches both. */
	if (step->change == MLC_DEPLOY_DETACH && !mlc_rule_exists(step->entry->rule))
		return;
	if (step->change == MLC_DEPLOY_ATTACH)
		mlc_takeover_without_looks(attach, arg);
	else if (step->change == MLC_DEPLOY_DETACH)
		call(is_query ? "detach_query" : "detach", arguments_of(step));
	else if (step->change == MLC_DEPLOY_ALTER)
		alter(step, is_query);

	/* The plan has judged who inherits the keys. */
	if (step->change == MLC_DEPLOY_DETACH)
		mlc_ended_allow_heirs(mlc_rule_file_name(step->entry));
	if (step->has_former_names)
		forget_former_names(step);
}

/* Only the first plan looks at Redis, since a later attempt may begin with a lock. */
static void
plan(Deploy *deploy, bool moves_keys)
{
	deploy->steps = mlc_deploy_plan(deploy->file, deploy->prune, moves_keys);
	foreach_ptr(MlcDeployStep, step, deploy->steps)
	{
		if (step->change == MLC_DEPLOY_ATTACH && !deploy->has_looked)
			mlc_rule_file_run(step->entry, mlc_takeover_check_draft, step->draft);
	}
	deploy->has_looked = true;
}

/* attach() and its kin warn of another database's keys themselves. */
static void
warn_in_test_database(List *steps)
{
	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (step->change == MLC_DEPLOY_ATTACH && step->entry->values[MLC_ENTRY_KEY])
			return;
	}
	mlc_ready_warn_test_database();
}

/* The turn is a lock on a part of apply_rules(), which no statement can take. */
static LOCKTAG
turn_tag(void)
{
	LOCKTAG		tag;

	SET_LOCKTAG_OBJECT(tag, MyDatabaseId, ProcedureRelationId, function_oid("mlcache.apply_rules(pg_catalog.jsonb, boolean, boolean)"), 1);
	return tag;
}

static void
take_turn(const LOCKTAG *turn, bool across_commits)
{
	(void) LockAcquire(turn, ExclusiveLock, across_commits, false);
	AcceptInvalidationMessages();
}

/* ---- apply_rules ---- */

/* Each attempt plans anew, since it may have waited for a migration. */
static void
plan_and_apply(void *arg)
{
	Deploy	   *deploy = arg;

	plan(deploy, false);
	foreach_ptr(MlcDeployStep, step, deploy->steps)
		mlc_rule_file_run(step->entry, take_step, step);
	if (deploy->prune)
		mlc_ended_prune();
}

static void
apply_in_turn(Deploy *deploy)
{
	LOCKTAG		turn = turn_tag();

	PreventCommandIfReadOnly("apply_rules()");
	if (IsolationUsesXactSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("apply_rules() needs READ COMMITTED"),
				 errdetail("At a higher isolation level, the call could miss rules that a concurrent deploy has committed."),
				 errhint("BEGIN ISOLATION LEVEL READ COMMITTED;")));
	take_turn(&turn, false);
	mlc_locks_run(plan_and_apply, deploy);
	warn_in_test_database(deploy->steps);

	/* A role without rules must not be able to hold up the others. */
	if (deploy->steps == NIL)
		(void) LockRelease(&turn, ExclusiveLock, false);
}

static char *
options_of(const MlcDeployStep *step)
{
	StringInfo	names = makeStringInfo();

	for (int field = -1; (field = bms_next_member(step->differing, field)) >= 0;)
		appendStringInfo(names, ",%s", mlc_rule_file_field_name(field));
	return names->len > 0 ? psprintf("{%s}", names->data + 1) : NULL;
}

static void
return_steps(FunctionCallInfo fcinfo, List *steps)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	AttInMetadata *columns;

	InitMaterializedSRF(fcinfo, 0);
	columns = TupleDescGetAttInMetadata(rsinfo->setDesc);
	foreach_ptr(MlcDeployStep, step, steps)
	{
		const char *const *values = step->entry->values;
		const char *row[] = {
			change_names[step->change], values[MLC_ENTRY_RELATION], values[MLC_ENTRY_KEY], values[MLC_ENTRY_TAG], options_of(step)
		};

		tuplestore_puttuple(rsinfo->setResult, BuildTupleFromCStrings(columns, (char **) row));
	}
}

/* mlcache.apply_rules(rules, prune, dry_run) returns a row for each rule of the file or the caller. */
Datum
mlc_sql_apply_rules(PG_FUNCTION_ARGS)
{
	Deploy		deploy = {0};

	if (PG_ARGISNULL(1) || PG_ARGISNULL(2))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("prune and dry_run must not be null")));
	deploy.file = PG_ARGISNULL(0) ? NULL : mlc_file_text_parse_jsonb(PG_GETARG_JSONB_P(0));
	deploy.prune = PG_GETARG_BOOL(1);
	if (PG_GETARG_BOOL(2))
		plan(&deploy, false);
	else
		apply_in_turn(&deploy);
	mlc_deploy_warn(deploy.steps);
	return_steps(fcinfo, deploy.steps);
	return (Datum) 0;
}

/* ---- deploy_rules ---- */

/* Commits, and goes on at READ COMMITTED, whatever the session's default is. */
static void
commit(void)
{
	SPI_commit();
	(void) set_config_option("transaction_isolation", "read committed", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	EnsurePortalSnapshotExists();
}

static void
tell_progress(void *arg)
{
	const Deploy *deploy = arg;
	int			category = ERRCODE_TO_CATEGORY(geterrcode());

	if (category != ERRCODE_SUCCESSFUL_COMPLETION && category != ERRCODE_WARNING)
		errcontext("deploy_rules() has committed %d of %d changes, and can be called again", deploy->committed, deploy->changes);
}

static void
tell_change(const MlcDeployStep *step)
{
	const MlcFileEntry *entry = step->entry;
	const char *rule = entry->table_name ?
	psprintf("%s '%s' of %s", entry->values[MLC_ENTRY_KEY] ? "key" : "tag", mlc_rule_file_name(entry), entry->table_name) :
	psprintf("query '%s'", mlc_rule_file_name(entry));

	if (step->change == MLC_DEPLOY_ATTACH)
		ereport(NOTICE, (errmsg("attached %s", rule)));
	else if (step->change == MLC_DEPLOY_ALTER)
		ereport(NOTICE, (errmsg("altered %s: %s", rule, options_of(step))));
	else
		ereport(NOTICE, (errmsg("detached %s", rule)));
}

/* The plan is older than the step, which may also have waited for a migration. */
static void
take_planned_step(void *arg)
{
	const MlcDeployStep *step = arg;

	take_step(arg);
	if (step->change != MLC_DEPLOY_DETACH)
		mlc_rule_file_check_table(step->entry);
}

static void
take_planned_steps(void *steps)
{
	foreach_ptr(MlcDeployStep, step, (List *) steps)
		mlc_rule_file_run(step->entry, take_planned_step, step);
}

static void
commit_steps(Deploy *deploy, List *steps)
{
	commit();
	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (!mlc_deploy_step_changes(step))
			continue;
		deploy->committed++;
		tell_change(step);
	}
}

/* Would readers notice if these steps, whose rules share their keys, were committed one by one? */
static bool
belong_together(List *group)
{
	if (list_length(group) == 1)
		return false;
	foreach_ptr(MlcDeployStep, step, group)
	{
		/* New rules that only delete are each right without the others. */
		if (step->change != MLC_DEPLOY_ATTACH || !mlc_template_is_verbatim(step->entry->values[MLC_ENTRY_ACTION]))
			return true;
	}
	return false;
}

/*
 * Writers that take the group's tables in both orders never leave them free together.  Then the steps
 * go one by one.  Each purges the keys, so the last removes whatever was cached in between.
 */
static void
deploy_group(Deploy *deploy, List *group)
{
	List	   *one_by_one = mlc_deploy_attach_first(group);

	if (one_by_one == NIL)
		mlc_locks_run(take_planned_steps, group);
	if (one_by_one == NIL || (belong_together(group) && mlc_locks_try(take_planned_steps, group)))
	{
		commit_steps(deploy, group);
		return;
	}
	foreach_ptr(MlcDeployStep, step, one_by_one)
	{
		mlc_commit_has_work = true;
		mlc_ended_is_planned = step != linitial(group) && step == linitial(one_by_one);
		take_planned_steps(list_make1(step));
		commit_steps(deploy, list_make1(step));
	}
}

static void
deploy_steps(Deploy *deploy)
{
	ErrorContextCallback callback = {error_context_stack, tell_progress, deploy};
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache deploy", ALLOCSET_DEFAULT_SIZES);

	foreach_ptr(MlcDeployStep, step, deploy->steps)
		deploy->changes += mlc_deploy_step_changes(step);
	error_context_stack = &callback;
	foreach_ptr(List, group, mlc_deploy_groups(deploy->steps))
	{
		MemoryContext old = MemoryContextSwitchTo(context);

		deploy_group(deploy, group);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	error_context_stack = callback.previous;
}

/* mlcache.deploy_rules(rules, prune) is a procedure.  An error ends its turn, since an abort releases all locks. */
Datum
mlc_sql_deploy_rules(PG_FUNCTION_ARGS)
{
	Deploy		deploy = {0};
	LOCKTAG		turn = turn_tag();

	if (fcinfo->context == NULL || !IsA(fcinfo->context, CallContext) || castNode(CallContext, fcinfo->context)->atomic)
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("deploy_rules() cannot run inside a transaction block"),
				 errhint("Send the CALL by itself, or use mlcache.apply_rules(), which applies a file in one transaction.")));
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("rules and prune must not be null")));
	PreventCommandIfReadOnly("deploy_rules()");
	SPI_connect_ext(SPI_OPT_NONATOMIC);
	deploy.file = mlc_file_text_parse(text_to_cstring(PG_GETARG_TEXT_PP(0)));
	deploy.prune = PG_GETARG_BOOL(1);
	commit();
	take_turn(&turn, true);
	plan(&deploy, true);
	mlc_deploy_warn(deploy.steps);
	commit();
	deploy_steps(&deploy);
	if (deploy.prune)
		mlc_ended_prune();
	warn_in_test_database(deploy.steps);
	commit();
	(void) LockRelease(&turn, ExclusiveLock, true);
	SPI_finish();
	PG_RETURN_VOID();
}

/* ---- export_rules ---- */

/* mlcache.is_confirmed_broad(rule).  The word would confirm an unconfirmed rule at the next deploy. */
Datum
mlc_sql_is_confirmed_broad(PG_FUNCTION_ARGS)
{
	MlcRule    *rule = mlc_rule_read(PG_GETARG_INT32(0));

	if (rule == NULL || rule->tag)
		PG_RETURN_BOOL(false);
	if (mlc_unconfirmed_is_held(rule))
		PG_RETURN_BOOL(false);
	PG_RETURN_BOOL(mlc_keytype_broad_columns(rule->template) != 0 || mlc_placeholder_find(rule) != NULL);
}

/* ---- the sidecar ---- */

/* sidecar.decode_file(bytes) returns the text of a file of rules.  The sidecar declares it, and the extension does not. */
Datum
mlc_sql_decode_file(PG_FUNCTION_ARGS)
{
	PG_RETURN_TEXT_P(cstring_to_text(mlc_file_text_decode(PG_GETARG_BYTEA_PP(0))));
}
