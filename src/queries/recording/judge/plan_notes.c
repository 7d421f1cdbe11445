/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/plan_notes.c
 *	  Notes how a plan was made, and judges whether a new session would make the same.
 *
 * A cached plan embodies the privileges of the role that made it, literals as the
 * settings of that time read them, and the results of IMMUTABLE functions.  An
 * entry is served to other sessions, so a load must not run a plan that only this
 * session would have.
 *
 * Plan notes travel with the plan, so that they are copied and freed with it.  The
 * parser's notes lie among the Query's constraintDeps, which only DDL reads.  The
 * planner's lie among the invalItems, as in queries/recording/depend/object_tags.c.  The calls that
 * the planner folds into constants run under a recording of their own, whose tags
 * go into the notes too.
 *
 * Locks: none of ours.
 *
 * Must not: rely on a load being open during planning; a later one may run the
 * plan.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "base/formats.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parser.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/analysis/clock_search.h"
#include "queries/recording/analysis/datetime_input.h"
#include "queries/recording/analysis/literals.h"
#include "queries/recording/analysis/plancache.h"
#include "queries/recording/clock/clock_params.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/object_closure.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/session_inputs.h"
#include "queries/recording/judge/effects.h"
#include "queries/recording/judge/plan_notes.h"
#include "rule/inval.h"
#include "rule/opaque.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/*
 * A note is a PlanInvalItem whose cacheId is this plus its NoteKind; no syscache
 * has such.
 */
#define FIRST_CACHE_ID 0x6d6c6400

/* What the hashValue of a note holds.  The first four kinds may repeat in a plan. */
typedef enum NoteKind
{
	NOTE_SCHEMA,				/* a schema on which the parser had USAGE */
	NOTE_CALLED,				/* a folded function whose body we cannot see */
	NOTE_TAG_HIGH,				/* the upper half of a folded call's tag */
	NOTE_TAG_LOW,				/* the lower half, in the next note */
	NOTE_WORST_FUNCTION,		/* the folded function that has done most */
	NOTE_FOLDED,				/* the FoldedCall of that function */
	NOTE_LITERALS,				/* MLC_LITERAL_ bits, if the parser left none */
	NOTE_FLAGS,					/* see below */
	NOTE_FORMATS,				/* hash of the formats that the parser reads */
	NOTE_OUTPUT,				/* hash of the other formats, which built-in
								 * functions read when folded */
	NOTE_ZONE,					/* hash of the time zone */
	NOTE_ROLE,					/* the role that has planned */
	NOTE_PLANS,					/* mlc_inval_plans when planning began */
	NOTE_MARK,					/* see mlc_plan_notes_mark() */
	NOTE_KINDS
} NoteKind;

/* Flags, beside those of queries/recording/analysis/literals.h and queries/recording/depend/object_closure.h. */
#define NOTED_UNSEEN 0x100		/* nobody has followed a folded call */
#define NOTED_OTHER_FORMATS 0x200	/* formats changed after parsing */
#define NOTED_PLPGSQL 0x400		/* a folded call has run PL/pgSQL */
#define NOTED_ANY_SETTING 0x1000	/* a folded call may have read any */
#define NOTED_IMPURE 0x2000		/* a folded call may give another result later */
#define NOTED_SENSITIVE (MLC_LITERAL_FORMATTED | MLC_LITERAL_ZONED)

/* What a folded call has done beyond computing from its arguments, in rising order. */
typedef enum FoldedCall
{
	FOLDED_PURE,				/* nothing */
	FOLDED_UNTRUSTED,			/* ran C that is only labelled harmless */
	FOLDED_UNFOLLOWED,			/* read the clock or the like */
	FOLDED_TABLE,				/* read a table */
	FOLDED_UNKNOWN,				/* spent the budget of the recording */
	FOLDED_PERSONAL				/* read the session, or had an effect */
} FoldedCall;

/* One running call of the planner. */
typedef struct MlcPlanning
{
	MemoryContext context;		/* in which the planner was called */
	uintptr_t	serial;			/* identifies the call for end_fold() */
	List	   *notes;			/* PlanInvalItems so far */
	uint32		flags;			/* for NOTE_FLAGS */
	bool		estimates;		/* see needs_estimates() */
	bool		may_read_clock; /* in an estimate whose error can be caught */
	MlcRecording *outer;		/* mlc_recording around the planner */
	MlcRecording *folds;		/* of the folded calls, or NULL */
	Oid			folding;		/* the function being folded, or InvalidOid */
	Oid			worst_function; /* the folded function that has done most */
	FoldedCall	folded;			/* what that function has done */
} MlcPlanning;

bool		mlc_plan_notes_wanted = false;
MlcPlanning *mlc_plan_notes_planning = NULL;
uintptr_t	mlc_plan_notes_plannings = 0;

/*
 * Has this session parsed a function without [false], and with [true], escapes in
 * plain strings?  Dropping a plan does not help there, since the raw parse tree is
 * kept.
 */
static bool has_parsed[2];

/* May a plan have become doubtful since mlc_plan_notes_drop_doubtful()? */
static bool has_doubtful_plans = false;

/* mlc_inval_changes at its last call. */
static uint64 dropped_at = 0;

/* The query that was analyzed last, and when its client's message came. */
static const Query *analyzed_query = NULL;
static TimestampTz analyzed_in = 0;

/* Does the schema exist, and has the current role USAGE on it? */
static bool
has_schema_usage(Oid schema)
{
	return SearchSysCacheExists1(NAMESPACEOID, ObjectIdGetDatum(schema)) &&
		mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) == ACLCHECK_OK;
}

/* Judges the MLC_LITERAL_ bits among these flags. */
static void
judge_literals(uint32 flags)
{
	if (MLC_FAULT_SKIP("notes-literals"))
		flags &= ~MLC_LITERAL_CLOCK;
	if (MLC_FAULT_SKIP("notes-checked"))
		flags &= ~MLC_LITERAL_CHECKED;

	if (flags & MLC_LITERAL_CLOCK)
		mlc_inputs_clock(MLC_CLOCK_LITERAL);
	if (flags & MLC_LITERAL_CHECKED)
		mlc_recording_refuse(MLC_WHY_CHECKED_LITERAL);
	if (flags & MLC_LITERAL_NAMING)
		mlc_recording_refuse(MLC_WHY_NAMING_LITERAL);
}

/* ---- the parser ---- */

/* Adds an object's schema to the List at "arg", if the current role may use the schema. */
static void
list_schema(MlcObjectKind kind, Oid object, void *arg)
{
	/* For each kind, the syscache and the column that has the schema. */
	static const int columns[MLC_OBJECT_KINDS][2] = {
		[MLC_OBJECT_RELATION] = {RELOID, Anum_pg_class_relnamespace},
		[MLC_OBJECT_FUNCTION] = {PROCOID, Anum_pg_proc_pronamespace},
		[MLC_OBJECT_TYPE] = {TYPEOID, Anum_pg_type_typnamespace},
		[MLC_OBJECT_OPERATOR] = {OPEROID, Anum_pg_operator_oprnamespace}
	};
	List	  **schemas = arg;
	Oid			schema = InvalidOid;

	if (OidIsValid(object))
		schema = GetSysCacheOid1(columns[kind][0], columns[kind][1], ObjectIdGetDatum(object));
	if (!list_member_oid(*schemas, schema) && has_schema_usage(schema))
		*schemas = lappend_oid(*schemas, schema);
}

/*
 * The parser's notes are a list of Oids: InvalidOid, which no constraint has; the
 * flags; the hashes of the formats and of the time zone; and then the schemas.
 */
void
mlc_plan_notes_analyzed(const ParseState *state, Query *query)
{
	bool		is_of_function = state->p_post_columnref_hook != NULL;
	List	   *schemas = NIL;
	uint32		flags;

	if (is_of_function)
		has_parsed[MLC_STRINGS_HAVE_ESCAPES] = true;
	if (!mlc_plan_notes_wanted)
		return;
	if (query->commandType != CMD_SELECT || state->p_sourcetext == NULL)
		return;
	if (!is_of_function && mlc_observations() == NULL)
		return;
	flags = mlc_literals_of(query, state->p_sourcetext);

	/* A stamped load may catch an error that leaves no plan to be judged. */
	if (mlc_observations() && mlc_recording_is_stamped(mlc_recording))
		judge_literals(flags);
	if (!is_of_function)
		return;
	mlc_closure_objects((Node *) query, list_schema, &schemas);
	query->constraintDeps = list_make4_oid(InvalidOid, flags, mlc_formats_hash(true),
										   mlc_formats_hash_zone());
	query->constraintDeps = list_concat(query->constraintDeps, schemas);
}

/* ---- the planner ---- */

static void
add_note(MlcPlanning *planning, NoteKind kind, uint32 value)
{
	MemoryContext old = MemoryContextSwitchTo(planning->context);
	PlanInvalItem *note = makeNode(PlanInvalItem);

	Assert(kind < NOTE_KINDS);

	note->cacheId = FIRST_CACHE_ID + (int) kind;
	note->hashValue = value;
	planning->notes = lappend(planning->notes, note);
	MemoryContextSwitchTo(old);
}

/* Might literals with these flags be read otherwise now than under the noted hashes? */
static bool
formats_differ(uint32 flags, uint32 formats, uint32 zone)
{
	if ((flags & NOTED_SENSITIVE) && formats != mlc_formats_hash(true))
		return true;
	return (flags & MLC_LITERAL_ZONED) && zone != mlc_formats_hash_zone();
}

/*
 * May a load run this statement without having its analyzed query in the key?  Only
 * the result cache has a query there, and only that of the client's statement.
 */
static bool
may_run_unkeyed(const char *text)
{
	return text != debug_query_string || mlc_recording_was_used;
}

/* Turns the notes of mlc_plan_notes_analyzed(), if there are any, into plan notes. */
static void
take_from_parser(MlcPlanning *planning, Query *query, const char *text)
{
	const List *noted = query->constraintDeps;
	ListCell   *lc;

	if (noted == NIL || OidIsValid(linitial_oid(noted)))
	{
		if (text != NULL && may_run_unkeyed(text))
			add_note(planning, NOTE_LITERALS, mlc_literals_of(query, text));
		return;
	}
	planning->flags = lsecond_oid(noted);
	if (formats_differ(planning->flags, lthird_oid(noted), lfourth_oid(noted)))
		planning->flags |= NOTED_OTHER_FORMATS;
	for_each_from(lc, noted, 4)
		add_note(planning, NOTE_SCHEMA, lfirst_oid(lc));
}

/* No table that a folded call reads can be followed: a write does not replace the plan. */
static MlcReasonCode
reject_relation(Relation relation)
{
	return MLC_WHY_FOLDED_READ;
}

/* The most that the calls under this recording have done. */
static FoldedCall
classify_folds(const MlcRecording *folds)
{
	const MlcObservations *observed = folds->observed;
	const MlcStableExprs *values = &observed->values;
	bool		reads_settings = values->settings != NIL || values->names != NIL ||
	values->any_name;

	if (folds->refusal && folds->refusal->code == MLC_WHY_BUDGET_TIME)
		return FOLDED_UNKNOWN;
	if (folds->refusal != NULL || observed->sees_role || reads_settings)
		return FOLDED_PERSONAL;
	if (folds->reads_table)
		return FOLDED_TABLE;
	if (folds->has_unfollowed || observed->sees_database)
		return FOLDED_UNFOLLOWED;
	if (mlc_observations_has_read_now(observed))
		return FOLDED_UNFOLLOWED;
	if (observed->runs_untrusted)
		return FOLDED_UNTRUSTED;
	return FOLDED_PURE;
}

/*
 * Ends the recording of a folded call.  No hook tells that a call has returned, but
 * the planner computes each in an executor state of its own.  This is the reset
 * callback of that state's memory.
 */
static void
end_fold(void *serial)
{
	MlcPlanning *planning = mlc_plan_notes_planning;
	FoldedCall	folded;

	/* After an error, the memory is freed only when planning is over. */
	if (planning == NULL || planning->serial != (uintptr_t) serial)
		return;
	Assert(OidIsValid(planning->folding));
	folded = classify_folds(planning->folds);
	if (folded > planning->folded)
	{
		planning->folded = folded;
		planning->worst_function = planning->folding;
	}
	planning->folding = InvalidOid;
	mlc_recording = planning->outer;
}

/* Puts the recording of folded calls in the place of the open ones, until end_fold(). */
static void
begin_fold(MlcPlanning *planning, Oid function)
{
	MemoryContextCallback *freed = palloc(sizeof(MemoryContextCallback));

	Assert(!OidIsValid(planning->folding));
	Assert(mlc_recording == planning->outer);

	mlc_recording = planning->folds;
	if (planning->folds == NULL)
		planning->folds = mlc_observations_begin(reject_relation);
	planning->folds->kind = MLC_RECORDING_FOLDS;
	if (planning->outer == NULL || planning->outer->observed->is_plain)
		mlc_budget_restrict(planning->folds, 0);
	planning->folds->observed->calendar = mlc_datetime_input_reads();
	planning->folding = function;
	freed->func = end_fold;
	freed->arg = (void *) planning->serial;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, freed);
}

/* Does the planner itself make this call, and not a function that it runs for an estimate? */
static bool
is_call_of_planner(const MlcPlanning *planning)
{
	MemoryContext context = MemoryContextGetParent(CurrentMemoryContext);

	while (context != NULL && context != planning->context)
	{
		/* A second context of this name belongs to an executor in between. */
		if (strcmp(context->name, CurrentMemoryContext->name) == 0)
			return false;
		context = MemoryContextGetParent(context);
	}
	return context == planning->context;
}

void
mlc_plan_notes_call(Oid function)
{
	MlcPlanning *planning = mlc_plan_notes_planning;
	MlcCallKind kind;

	Assert(planning != NULL);
	if (mlc_in_sandbox || OidIsValid(planning->folding))
		return;
	if (!is_call_of_planner(planning))
		return;

	/* Any other call serves an estimate, and leaves no value in the plan. */
	if (func_volatile(function) != PROVOLATILE_IMMUTABLE)
		return;

	planning->flags |= MLC_LITERAL_ZONED | MLC_CLOSURE_FROZEN;
	kind = mlc_call_kind(function, NULL);
	if (kind != MLC_CALLS_SQL && kind != MLC_CALLS_PLPGSQL)
	{
		add_note(planning, NOTE_CALLED, function);
		if (kind != MLC_CALLS_PURE || mlc_opaque_distrust(function) != NULL)
			planning->flags |= NOTED_IMPURE;
	}
	else if (mlc_recording != planning->outer || IsInParallelMode())
		planning->flags |= NOTED_UNSEEN;
	else
		begin_fold(planning, function);
}

/* Turns the recording of the folded calls into plan notes. */
static void
note_folds(MlcPlanning *planning)
{
	const MlcObservations *observed = planning->folds->observed;
	int			count;
	const uint64 *tags = mlc_observations_definitions(observed, &count);

	for (int i = 0; i < count; i++)
	{
		add_note(planning, NOTE_TAG_HIGH, (uint32) (tags[i] >> 32));
		add_note(planning, NOTE_TAG_LOW, (uint32) tags[i]);
	}
	if (observed->passing || OidIsValid(planning->folding))
		planning->flags |= NOTED_UNSEEN;
	else
		add_note(planning, NOTE_FOLDED, planning->folded);
	add_note(planning, NOTE_WORST_FUNCTION, planning->worst_function);
	if (observed->sees_any_setting)
		planning->flags |= NOTED_ANY_SETTING;
	if (OidIsValid(observed->reads_hidden))
		add_note(planning, NOTE_CALLED, observed->reads_hidden);
	if (observed->runs_plpgsql)
		planning->flags |= NOTED_PLPGSQL;
}

/* Frees the recording of the folded calls, and puts the outer ones back. */
static void
drop_folds(MlcPlanning *planning)
{
	mlc_recording = planning->folds;
	mlc_recording_end(planning->folds);
	mlc_recording = planning->outer;
}

/*
 * Judges an error of the planner, which a function may catch.  No plan will tell
 * what the error depends on.  For its estimates the planner also computes stable
 * expressions, and fails where a setting is missing or empty.  Such an error is
 * tolerated by depending on all settings and definitions.
 */
static void
note_failure(const MlcPlanning *planning, MlcObservations *observed)
{
	bool		may_be_from_fold = OidIsValid(planning->folding) ||
	OidIsValid(planning->worst_function);
	bool		is_repeatable = observed->error_repeats ||
	observed->error == ERRCODE_INVALID_TEXT_REPRESENTATION;

	if (may_be_from_fold || (planning->estimates && !is_repeatable))
		mlc_recording_refuse(MLC_WHY_CATCHES_PLANNER_ERROR);
	if (!planning->estimates)
		return;
	if (MLC_FAULT_SKIP("notes-estimates"))
		return;

	/* Only a stamped key can grow by all settings. */
	if (!mlc_recording_is_stamped(mlc_recording))
		mlc_recording_refuse(MLC_WHY_CATCHES_PLANNER_ERROR);
	observed->any_definition = true;
	observed->makes_times = true;
	observed->values.any_name = true;

	if (MLC_FAULT_SKIP("notes-clock"))
		return;
	if (planning->may_read_clock)
		mlc_stable_add_now(&observed->values);
}

/* May a call bring now() into a query?  A user's function can, by defaults or inlining. */
static bool
may_bring_clock(Oid function, void *arg)
{
	MlcCallKind kind = mlc_call_kind(function, NULL);

	return kind == MLC_CALLS_NOW || kind == MLC_CALLS_SQL || kind == MLC_CALLS_PLPGSQL;
}

/* Is the query more than a list of expressions, so that the planner estimates rows? */
static bool
needs_estimates(const Query *query)
{
	if (query->rtable != NIL || query->hasSubLinks || query->hasTargetSRFs)
		return true;
	if (query->jointree->quals != NULL)
		return true;
	return query->limitCount != NULL || query->limitOffset != NULL;
}

/* Is a load inside a call of PL/pgSQL, which may catch an error? */
static bool
load_is_in_plpgsql(void)
{
	const MlcObservations *observed = mlc_observations();

	return observed != NULL && observed->frames != NIL;
}

static bool
load_is_plain(void)
{
	return mlc_recording != NULL && mlc_recording->observed->is_plain;
}

/* May this be a statement of a function's body, whose plan is kept?  False for dynamic SQL. */
static bool
may_be_of_function(const Query *query)
{
	return query->constraintDeps != NIL;
}

void
mlc_plan_notes_want(void)
{
	if (!mlc_plan_notes_wanted)
		has_doubtful_plans = true;
	mlc_plan_notes_wanted = true;
}

void
mlc_plan_notes_remember(const Query *query)
{
	analyzed_query = query;
	analyzed_in = GetCurrentStatementStartTimestamp();
}

pg_attribute_hot bool
mlc_plan_notes_are_needed(const Query *query, const char *text, ParamListInfo params,
						  bool caches_results)
{
	if (query->commandType != CMD_SELECT)
		return false;

	/*
	 * Dynamic SQL is planned for each run, so its notes must end with the
	 * budget.
	 */
	if (mlc_recording && mlc_budget_is_spent())
	{
		has_doubtful_plans = true;
		return may_be_of_function(query);
	}
	if (mlc_recording || text != debug_query_string)
		return true;

	/* A client's custom plan is not kept. */
	if (params != NULL)
		return false;

	/* The test below mistakes a statement that Bind has analyzed again. */
	if (caches_results)
		return true;

	/*
	 * No plan is kept by the simple protocol, which plans the very query that
	 * it has analyzed.
	 */
	return query != analyzed_query || analyzed_in != GetCurrentStatementStartTimestamp();
}

static void
note_flags(MlcPlanning *planning)
{
	if (planning->folded != FOLDED_PURE || (planning->flags & (NOTED_UNSEEN | NOTED_ANY_SETTING)))
		planning->flags |= NOTED_IMPURE;
	if (planning->flags & NOTED_IMPURE)
		has_doubtful_plans = true;
	add_note(planning, NOTE_FLAGS, planning->flags);
}

static void
note_formats(MlcPlanning *planning)
{
	add_note(planning, NOTE_FORMATS, mlc_formats_hash(true));
	add_note(planning, NOTE_OUTPUT, mlc_formats_hash(false));
	add_note(planning, NOTE_ZONE, mlc_formats_hash_zone());
}

pg_attribute_hot PlannedStmt *
mlc_plan_notes_plan(planner_hook_type plan, Query *query, const char *text, int options,
					ParamListInfo params MLC_PLAN_PARAMETER)
{
	MlcPlanning *outer = mlc_plan_notes_planning;
	MlcPlanning *planning = palloc0(sizeof(MlcPlanning));
	PlannedStmt *volatile stmt = NULL;
	ErrorContextCallback messages;

	Assert(mlc_plan_notes_wanted && query->commandType == CMD_SELECT);
	planning->context = CurrentMemoryContext;
	planning->serial = ++mlc_plan_notes_plannings;
	planning->outer = mlc_recording;
	planning->estimates = needs_estimates(query);
	if (planning->estimates && load_is_in_plpgsql())
		planning->may_read_clock = mlc_clock_search((Node *) query, may_bring_clock);
	MLC_BUDGETED(take_from_parser(planning, query, text));
	add_note(planning, NOTE_PLANS, (uint32) mlc_inval_plans);
	if (load_is_plain())
		(void) mlc_datetime_input_reads();
	mlc_plan_notes_planning = planning;
	PG_TRY();
	{
		mlc_effects_listen(&messages);
		stmt = plan(query, text, options,
					mlc_clock_params_for_planner(query, params) MLC_PLAN_ARGUMENT);
		if (planning->folds)
			note_folds(planning);
	}
	PG_FINALLY();
	{
		mlc_plan_notes_planning = outer;
		if (planning->folds)
			drop_folds(planning);

		if (stmt == NULL && mlc_observations() != NULL)
		{
			/* A read set is refused by the rollback that follows. */
			if (!mlc_recording_is_read_set(mlc_recording))
				note_failure(planning, mlc_observations());
		}
	}
	PG_END_TRY();
	Assert(stmt != NULL);

	/* Estimates compute current_date, but leave no value in the plan. */
	if (load_is_plain())
		mlc_datetime_input_forget();
	note_flags(planning);
	if (may_run_unkeyed(text))
		MLC_BUDGETED(note_formats(planning));
	add_note(planning, NOTE_ROLE, GetUserId());
	add_note(planning, NOTE_MARK, 0);
	stmt->invalItems = list_concat(stmt->invalItems, planning->notes);
	return stmt;
}

/* ---- a load ---- */

/* Returns the value of the plan's last note of this kind, or NULL. */
static uint32 *
last_note(const PlannedStmt *stmt, NoteKind kind)
{
	for (int i = list_length(stmt->invalItems) - 1; i >= 0; i--)
	{
		PlanInvalItem *note = list_nth(stmt->invalItems, i);

		if (note->cacheId == FIRST_CACHE_ID + (int) kind)
			return &note->hashValue;
	}
	return NULL;
}

uint32 *
mlc_plan_notes_mark(const PlannedStmt *stmt)
{
	return last_note(stmt, NOTE_MARK);
}

/* May the plan hold the result of a call that would give another one now? */
static bool
is_doubtful(const PlannedStmt *stmt)
{
	const uint32 *flags = last_note(stmt, NOTE_FLAGS);

	if (stmt->commandType != CMD_SELECT)
		return false;
	if (flags == NULL || (*flags & NOTED_IMPURE))
		return true;

	/* Even a pure call may depend on DDL that the plan cache ignores. */
	return dropped_at != mlc_inval_changes && last_note(stmt, NOTE_FOLDED) != NULL;
}

void
mlc_plan_notes_drop_doubtful(void)
{
	Assert(mlc_plan_notes_wanted);
	if (has_doubtful_plans || dropped_at != mlc_inval_changes)
		mlc_plancache_drop_generic(is_doubtful);
	has_doubtful_plans = false;
	dropped_at = mlc_inval_changes;
}

/* Refuses the load, and sees to it that the next one gets a new plan. */
static void
refuse_and_replan(const char *how, const char *text)
{
	mlc_recording_refuse(MLC_WHY_OLD_PLAN, how);
	mlc_recording->observed->passing = true;
	mlc_plancache_drop(text);
}

/* May the plan hold a part of a definition that has changed since? */
static bool
predates_ddl(const uint32 *noted, uint32 flags)
{
	if (!(flags & MLC_CLOSURE_FROZEN))
		return false;
	if (MLC_FAULT_SKIP("notes-meanings"))
		return false;
	return noted[NOTE_PLANS] < (uint32) mlc_recording->observed->plans;
}

/* May planning have used a privilege that the current role lacks? */
static bool
used_other_privileges(const uint32 *noted, uint32 flags)
{
	if (noted[NOTE_ROLE] == GetUserId())
		return false;
	if (MLC_FAULT_SKIP("notes-rights"))
		return false;

	/* Nobody has noted which privileges a folded call has needed. */
	return (flags & MLC_CLOSURE_DENIED) || noted[NOTE_TAG_LOW] != 0;
}

/* Might the parser read the plan's literals otherwise now? */
static bool
used_other_input_formats(const uint32 *noted, uint32 flags)
{
	if (MLC_FAULT_SKIP("notes-formats"))
		return false;
	if (flags & NOTED_OTHER_FORMATS)
		return true;
	return formats_differ(flags, noted[NOTE_FORMATS], noted[NOTE_ZONE]);
}

/* Might a folded built-in function give another text now? */
static bool
used_other_output_formats(const uint32 *noted)
{
	if (MLC_FAULT_SKIP("notes-output"))
		return false;
	return noted[NOTE_OUTPUT] != mlc_formats_hash(false);
}

/* May a backslash in the text have been read under another standard_conforming_strings? */
static bool
used_other_escapes(const char *text)
{
	if (!has_parsed[!MLC_STRINGS_HAVE_ESCAPES])
		return false;
	if (MLC_FAULT_SKIP("notes-backslash"))
		return false;
	return text == NULL || strchr(text, '\\') != NULL;
}

/*
 * Refuses the load if the plan was made under circumstances that no longer hold.
 * "noted" has the last note of each kind.  "is_keyed" says that this is the plan of
 * the client's statement, whose key holds the settings under which it was made.
 */
static void
judge_circumstances(const uint32 *noted, uint32 flags, const char *text, bool is_keyed)
{
	bool		has_notes = OidIsValid(noted[NOTE_ROLE]);

	if (!has_notes || (flags & NOTED_UNSEEN))
		refuse_and_replan("before the cache followed its session", text);
	else if (is_keyed && predates_ddl(noted, flags))
		refuse_and_replan("before a change of the schema or of roles", text);
	else if (used_other_privileges(noted, flags))
		refuse_and_replan("with the rights of another role", text);
	else if (!is_keyed && used_other_input_formats(noted, flags))
	{
		/* Keep the plan: the session may go back to its former formats. */
		mlc_recording_refuse(MLC_WHY_OLD_PLAN, "under another time zone or format");
	}
	else if (!is_keyed && used_other_output_formats(noted))
		refuse_and_replan("under another format", text);
}

/*
 * mlcache.fetch() tolerates reads that cannot be followed, but not those of the
 * planner, which may have made them for another caller.
 */
static void
refuse_fetches(const char *function)
{
	foreach_recording(recording)
	{
		if (mlc_recording_is_fetch(recording))
			mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_NOT_IMMUTABLE, function));
	}
}

/* Judges a plan that holds the result of a function which is not truly immutable. */
static void
judge_folded(FoldedCall folded, const char *function, const char *text)
{
	MlcObservations *observed = mlc_recording->observed;

	Assert(folded != FOLDED_PURE);

	if (folded == FOLDED_PERSONAL)
		mlc_recording_refuse(MLC_WHY_NOT_IMMUTABLE, function);
	else if (folded == FOLDED_UNKNOWN)
	{
		/* The next load may have warmer caches, or a larger budget. */
		mlc_recording_refuse(MLC_WHY_BUDGET_TIME);
		mlc_plancache_drop(text);
	}
	else if (folded == FOLDED_TABLE)
		mlc_recording_refuse(MLC_WHY_IMMUTABLE_READS, function);
	else if (folded == FOLDED_UNFOLLOWED || observed->is_plain)
		mlc_recording_refuse(MLC_WHY_IMMUTABLE_VARIES, function);
	else
		observed->runs_untrusted = true;
	if (folded != FOLDED_UNTRUSTED)
		refuse_fetches(function);
}

List *
mlc_plan_notes_judge(const PlannedStmt *stmt, const char *text, int traits)
{
	bool		is_keyed = stmt == mlc_recording->keyed_plan;
	uint32		noted[NOTE_KINDS] = {0};
	List	   *called = NIL;
	uint32		flags;

	foreach_ptr(PlanInvalItem, note, stmt->invalItems)
	{
		int			kind = note->cacheId - FIRST_CACHE_ID;

		if (kind < 0 || kind >= NOTE_KINDS)
			continue;
		noted[kind] = note->hashValue;
		if (kind == NOTE_CALLED)
		{
			called = lappend_oid(called, note->hashValue);
			if (mlc_call_kind(note->hashValue, NULL) == MLC_CALLS_OBSTACLE)
				refuse_fetches(get_func_name(note->hashValue));
		}
		else if (kind == NOTE_TAG_LOW)
		{
			uint64		tag = (uint64) noted[NOTE_TAG_HIGH] << 32 | note->hashValue;

			if (!MLC_FAULT_SKIP("notes-folded-tags"))
				mlc_observations_add_definition(tag);
		}
		else if (kind == NOTE_SCHEMA && !has_schema_usage(note->hashValue))
		{
			if (!MLC_FAULT_SKIP("notes-schemas"))
				mlc_recording_refuse(MLC_WHY_PARSED_AS_OTHER);
		}
	}

	/* The key of the client's statement holds what its literals have become. */
	flags = noted[NOTE_FLAGS] | traits;
	if (!is_keyed)
		flags |= noted[NOTE_LITERALS];

	if (MLC_FAULT_SKIP("notes-folded"))
		noted[NOTE_FOLDED] = FOLDED_PURE;
	if (noted[NOTE_FOLDED] != FOLDED_PURE)
		judge_folded((FoldedCall) noted[NOTE_FOLDED], get_func_name(noted[NOTE_WORST_FUNCTION]),
					 text);
	if (mlc_observations())
		judge_circumstances(noted, flags, text, is_keyed);
	if (!is_keyed && used_other_escapes(text))
		mlc_recording_refuse(MLC_WHY_OLD_ESCAPES);
	judge_literals(flags);
	if (flags & NOTED_PLPGSQL)
		mlc_inputs_plpgsql();
	if (flags & NOTED_ANY_SETTING)
		mlc_inputs_setting("");
	return called;
}
