/*-------------------------------------------------------------------------
 *
 * sql/deploy.c
 *	  SQL: apply_rules.
 *
 * It compares a file with the caller's rules, and calls attach() and its kin for what differs.
 * It calls them through SQL, so whoever has been denied one of them is denied it here too.
 *
 * Locks: deploys take turns, each until its transaction ends, and plan after the wait.  All steps
 * give way together (ddl/locks.h).  Otherwise one that waits for its table would block the
 * writers of all tables before it.  A rule that stays as it is locks no table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "ddl/locks.h"
#include "ddl/rule_file.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "rule/ended.h"
#include "rule/spi.h"
#include "rule/template.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_apply_rules);

typedef enum DeployChange
{
	DEPLOY_KEEP,
	DEPLOY_EXTRA,
	DEPLOY_ATTACH,
	DEPLOY_ALTER,
	DEPLOY_DETACH
} DeployChange;

static const char *const change_names[] = {"keep", "extra", "attach", "alter", "detach"};

typedef struct DeployStep
{
	DeployChange change;
	MlcFileEntry *entry;		/* of the file, or else the stored rule */
	MlcFileEntry *stored;		/* the rule that the entry stands for, or NULL */
	int			age;			/* of that rule: 1 for the newest, 0 for none */
	Bitmapset  *differing;		/* its fields */
} DeployStep;

typedef struct Deploy
{
	Jsonb	   *file;
	bool		prune;
	List	   *steps;
} Deploy;

/* ---- the plan ---- */

static DeployStep *
new_step(DeployChange change, MlcFileEntry *entry)
{
	DeployStep *step = palloc0(sizeof(DeployStep));

	step->change = change;
	step->entry = entry;
	return step;
}

/* The entries of the caller's rules, newest first, from a new snapshot. */
static List *
stored_entries(void)
{
	MemoryContext caller = CurrentMemoryContext;
	List	   *entries = NIL;

	SPI_connect();
	if (SPI_execute("SELECT entry, relation FROM mlcache.rule_entries ORDER BY id DESC", false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the cache rules");
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		Datum		values[2];
		bool		nulls[2];
		JsonbValue	object;
		MlcFileEntry *entry;

		heap_deform_tuple(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, values, nulls);
		JsonbToJsonbValue(DatumGetJsonbP(values[0]), &object);
		entry = mlc_rule_file_read(&object, 0);
		entry->relid = DatumGetObjectId(values[1]);
		entries = lappend(entries, entry);
	}
	SPI_finish();
	return entries;
}

static int
compare_identities(const ListCell *a, const ListCell *b)
{
	return strcmp(((DeployStep *) lfirst(a))->entry->identity, ((DeployStep *) lfirst(b))->entry->identity);
}

/* Returns the steps of a file sorted for find_step(), and refuses two for one rule. */
static List *
sort_steps(List *steps)
{
	List	   *sorted = list_copy(steps);
	const MlcFileEntry *previous = NULL;

	list_sort(sorted, compare_identities);
	foreach_ptr(DeployStep, step, sorted)
	{
		const MlcFileEntry *entry = step->entry;
		MlcEntryField field = entry->values[MLC_ENTRY_KEY] ? MLC_ENTRY_KEY : MLC_ENTRY_TAG;

		if (previous && strcmp(previous->identity, entry->identity) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("entry %d repeats the %s '%s' of entry %d", Max(entry->number, previous->number),
							mlc_rule_file_field_name(field), entry->values[field], Min(entry->number, previous->number))));
		previous = entry;
	}
	return sorted;
}

static int
compare_with_step(const void *identity, const void *cell)
{
	return strcmp(identity, ((DeployStep *) lfirst((const ListCell *) cell))->entry->identity);
}

static DeployStep *
find_step(List *sorted, const char *identity)
{
	const ListCell *cell = NULL;

	if (sorted != NIL)
		cell = bsearch(identity, list_head(sorted), list_length(sorted), sizeof(ListCell), compare_with_step);
	return cell ? lfirst(cell) : NULL;
}

static void
compare_with_stored(DeployStep *step, MlcFileEntry *stored, int age)
{
	for (int field = 0; field < MLC_ENTRY_FIELDS; field++)
	{
		if (mlc_rule_file_differs(step->entry, stored, field))
			step->differing = bms_add_member(step->differing, field);
	}
	if (bms_is_member(MLC_ENTRY_MERGE, step->differing))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("entry %d, field \"merge\": merge rules cannot be altered", step->entry->number),
				 errhint("Detach the rule first.")));
	step->change = step->differing ? DEPLOY_ALTER : DEPLOY_KEEP;
	step->stored = stored;
	step->age = age;
}

/* The oldest rule of a key loads it.  After a swap of tables, reads would come from the old one. */
static void
check_not_shadowed(const MlcFileEntry *entry, List *extras)
{
	const char *key = entry->values[MLC_ENTRY_KEY];

	CHECK_FOR_INTERRUPTS();
	if (key == NULL || mlc_template_is_verbatim(entry->values[MLC_ENTRY_ACTION]))
		return;
	foreach_ptr(DeployStep, extra, extras)
	{
		if (strcmp(entry->pattern, extra->entry->pattern) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("entry %d, field \"key\": a rule that is not in the file would load '%s' from \"%s\"",
							entry->number, key, get_rel_name(extra->entry->relid)),
					 errhint("Add that rule to the file, or pass prune => true.")));
	}
}

static bool
changes_whether(const DeployStep *step, MlcEntryField field, const char *value)
{
	return (strcmp(step->entry->values[field], value) == 0) != (strcmp(step->stored->values[field], value) == 0);
}

/*
 * Must this stored rule be attached anew, for the sake of the first entry with its keys?  It must
 * if it would load them in that one's place, or changes an option on which both must agree.  Merely
 * sorting a file does not take the keys from a loader.
 */
static bool
is_in_the_way(const DeployStep *step, const DeployStep *first)
{
	const char *const *values = first->entry->values;
	bool		is_to_load = first->stored == NULL || values[MLC_ENTRY_LOADER] || values[MLC_ENTRY_QUERY];

	if (is_to_load && step->age > first->age && !mlc_template_is_verbatim(values[MLC_ENTRY_ACTION]))
		return true;
	return changes_whether(step, MLC_ENTRY_ACTION, "delete") || changes_whether(step, MLC_ENTRY_CONSISTENCY, "strong") ||
		changes_whether(step, MLC_ENTRY_ON_UNREACHABLE, "degrade");
}

static int
compare_patterns(const ListCell *a, const ListCell *b)
{
	const MlcFileEntry *left = ((DeployStep *) lfirst(a))->entry;
	const MlcFileEntry *right = ((DeployStep *) lfirst(b))->entry;
	int			order = strcmp(left->pattern, right->pattern);

	return order != 0 ? order : left->number - right->number;
}

/* Has those rules attached anew, and returns the steps that detach them.  Rules that merge stay. */
static List *
renew_sharers(List *listed)
{
	List	   *sorted = list_copy(listed);
	List	   *detaching = NIL;
	const DeployStep *first = NULL;

	list_sort(sorted, compare_patterns);
	foreach_ptr(DeployStep, step, sorted)
	{
		if (first == NULL || strcmp(first->entry->pattern, step->entry->pattern) != 0)
			first = step;
		else if (step->stored && step->stored->values[MLC_ENTRY_MERGE] == NULL && is_in_the_way(step, first))
		{
			step->change = DEPLOY_ATTACH;
			step->differing = NULL;
			detaching = lappend(detaching, new_step(DEPLOY_DETACH, step->stored));
		}
	}
	return detaching;
}

/* Rules that the file lacks come first, since detaching frees their templates. */
static void
make_plan(Deploy *deploy)
{
	List	   *listed = NIL;
	List	   *unlisted = NIL;
	List	   *sorted;
	int			age = 0;

	for (int i = 0; i < (int) JB_ROOT_COUNT(deploy->file); i++)
	{
		JsonbValue *object = getIthJsonbValueFromContainer(&deploy->file->root, i);

		listed = lappend(listed, new_step(DEPLOY_ATTACH, mlc_rule_file_read(object, i + 1)));
	}
	sorted = sort_steps(listed);
	foreach_ptr(MlcFileEntry, stored, stored_entries())
	{
		DeployStep *step = find_step(sorted, stored->identity);

		if (step)
			compare_with_stored(step, stored, ++age);
		else
			unlisted = lappend(unlisted, new_step(deploy->prune ? DEPLOY_DETACH : DEPLOY_EXTRA, stored));
	}
	foreach_ptr(DeployStep, step, listed)
	{
		if (step->change == DEPLOY_ATTACH && !deploy->prune)
			check_not_shadowed(step->entry, unlisted);
	}
	deploy->steps = list_concat(list_concat(unlisted, renew_sharers(listed)), listed);
}

/* ---- its steps ---- */

static void
call(const char *function, const char *arguments)
{
	SPI_connect();
	if (SPI_execute(psprintf("SELECT mlcache.%s(%s)", function, arguments), false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not call mlcache.%s()", function);
	SPI_finish();
}

static bool
is_argument_of(DeployChange change, MlcEntryField field)
{
	if (field == MLC_ENTRY_SEARCH_PATH)
		return false;
	if (change == DEPLOY_DETACH)
		return field == MLC_ENTRY_RELATION || field == MLC_ENTRY_KEY || field == MLC_ENTRY_TAG;
	if (change == DEPLOY_ALTER)
		return field != MLC_ENTRY_MERGE && field != MLC_ENTRY_SERVERS;
	return true;
}

static char *
arguments_of(const DeployStep *step)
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

/* A change of servers alone needs no purge of those that stay. */
static void
alter(const DeployStep *step, bool is_query)
{
	const char *const *values = step->entry->values;
	const char *name = values[values[MLC_ENTRY_KEY] ? MLC_ENTRY_KEY : MLC_ENTRY_TAG];
	const char *servers = values[MLC_ENTRY_SERVERS];

	if (bms_is_member(MLC_ENTRY_SERVERS, step->differing))
		call("set_servers", psprintf("%s, %s, '%u'", quote_literal_cstr(name),
									 servers ? quote_literal_cstr(servers) : "NULL", step->stored->relid));
	if (!bms_equal(step->differing, bms_make_singleton(MLC_ENTRY_SERVERS)))
		call(is_query ? "alter_query" : "alter_rule",
			 psprintf("%s, reset => '{ttl,negative_ttl,stale,capture,%s}'", arguments_of(step),
					  is_query ? "reads" : "columns,loader,filter"));
}

static void
take_step(void *arg)
{
	const DeployStep *step = arg;
	bool		is_query = step->entry->values[MLC_ENTRY_QUERY] != NULL;

	if (step->change == DEPLOY_ATTACH)
		call(is_query ? "attach_query" : "attach", arguments_of(step));
	else if (step->change == DEPLOY_DETACH)
		call(is_query ? "detach_query" : "detach", arguments_of(step));
	else if (step->change == DEPLOY_ALTER)
		alter(step, is_query);
}

/* Each attempt plans anew, since it may have waited for a migration. */
static void
plan_and_apply(void *arg)
{
	Deploy	   *deploy = arg;

	make_plan(deploy);
	foreach_ptr(DeployStep, step, deploy->steps)
	{
		if (step->change == DEPLOY_ATTACH || step->change == DEPLOY_ALTER)
			mlc_rule_file_check(step->entry);
	}
	foreach_ptr(DeployStep, step, deploy->steps)
		mlc_rule_file_run(step->entry, take_step, step);
	if (deploy->prune)
		mlc_ended_prune();
}

/* The turn is a lock on a part of the function, which no statement can take. */
static void
apply_in_turn(Deploy *deploy, Oid function)
{
	PreventCommandIfReadOnly("apply_rules()");
	if (IsolationUsesXactSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("apply_rules() needs READ COMMITTED"),
				 errdetail("The transaction's snapshot may lack the rules of another deploy."),
				 errhint("BEGIN ISOLATION LEVEL READ COMMITTED;")));
	LockDatabaseObject(ProcedureRelationId, function, 1, ExclusiveLock);
	mlc_locks_run(plan_and_apply, deploy);

	/* A role without rules must not be able to hold up the others. */
	if (deploy->steps == NIL)
		UnlockDatabaseObject(ProcedureRelationId, function, 1, ExclusiveLock);
}

/* ---- the result ---- */

/* An entry that loses its action by mistake gets the default. */
static void
warn_of_lost_actions(List *steps)
{
	foreach_ptr(DeployStep, step, steps)
	{
		const MlcFileEntry *entry = step->entry;

		if (step->stored && changes_whether(step, MLC_ENTRY_ACTION, "delete") && strcmp(entry->values[MLC_ENTRY_ACTION], "invalidate") == 0)
			ereport(WARNING,
					(errmsg("entry %d changes the action of '%s' from delete to invalidate", entry->number, entry->values[MLC_ENTRY_KEY]),
					 errhint("If your application stores these keys, they can stay stale without \"action\": \"delete\".")));
	}
}

static char *
options_of(const DeployStep *step)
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
	foreach_ptr(DeployStep, step, steps)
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
	deploy.file = PG_ARGISNULL(0) ? NULL : PG_GETARG_JSONB_P(0);
	deploy.prune = PG_GETARG_BOOL(1);
	if (deploy.file == NULL || !JB_ROOT_IS_ARRAY(deploy.file) || JB_ROOT_IS_SCALAR(deploy.file))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("rules must be a JSON array")));
	if (PG_GETARG_BOOL(2))
		make_plan(&deploy);
	else
		apply_in_turn(&deploy, fcinfo->flinfo->fn_oid);
	warn_of_lost_actions(deploy.steps);
	return_steps(fcinfo, deploy.steps);
	return (Datum) 0;
}
