/*-------------------------------------------------------------------------
 *
 * judge/plan_notes.c
 *	  Under which circumstances a plan was made, and whether a new session would make the same.
 *
 * A kept plan holds the rights of the role that made it, literals as that day's settings read them,
 * and the results of IMMUTABLE functions.  So notes go with it: from the parser among the Query's
 * constraintDeps, which only DDL reads, and from the planner among the invalItems, as in
 * depend/object_tags.c.  The calls that the planner folds run under a recording of their own, whose tags
 * go into the notes too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "analysis/call_kind.h"
#include "analysis/datetime_input.h"
#include "analysis/literals.h"
#include "analysis/plancache.h"
#include "base/fault.h"
#include "base/formats.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "clock/clock_params.h"
#include "depend/budget.h"
#include "depend/object_closure.h"
#include "depend/observations.h"
#include "depend/session_inputs.h"
#include "judge/effects.h"
#include "judge/plan_notes.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parser.h"
#include "rule/inval.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/* An item has this plus its NoteKind as cacheId. */
#define FIRST_CACHE_ID 0x6d6c6400

typedef enum NoteKind
{
	NOTE_SCHEMA,				/* the parser has needed USAGE on it */
	NOTE_CALLED,				/* a function in C */
	NOTE_NAME_HIGH,				/* the halves of a tag's name */
	NOTE_NAME_LOW,
	NOTE_MUTABLE,				/* the folded function that has done most */
	NOTE_FOLDED,				/* its FoldedCall */
	NOTE_LITERALS,				/* of a statement that is no function's */
	NOTE_FLAGS,
	NOTE_FORMATS,				/* those of the parser */
	NOTE_OUTPUT,				/* the others, which built-in functions read
								 * when folded */
	NOTE_ZONE,
	NOTE_ROLE,
	NOTE_PLANS,					/* mlc_inval_plans */
	NOTE_MARK,
	NOTE_KINDS
} NoteKind;

/* Flags, beside those of analysis/literals.h and depend/object_closure.h. */
#define NOTED_UNSEEN 0x100		/* nobody has followed a folded call */
#define NOTED_OTHER_FORMATS 0x200	/* the parser has had other ones than the
									 * planner */
#define NOTED_PLPGSQL 0x400		/* it has folded a call in that language */
#define NOTED_ZONE 0x800		/* a folded call has computed in the time zone */
#define NOTED_SENSITIVE (MLC_LITERAL_FORMATTED | MLC_LITERAL_ZONED)

/* What a folded call has done beyond computing from its arguments, in rising order. */
typedef enum FoldedCall
{
	FOLDED_PURE,
	FOLDED_UNTRUSTED,			/* it has run C that is only labelled harmless */
	FOLDED_UNFOLLOWED,			/* it has read the clock or the like */
	FOLDED_TABLE,
	FOLDED_UNKNOWN,				/* its recording was over its budget */
	FOLDED_PERSONAL				/* it has read its session, or had an effect */
} FoldedCall;

typedef struct MlcPlanning
{
	MemoryContext context;
	uintptr_t	serial;
	List	   *notes;
	uint32		flags;
	bool		estimates;		/* it is more than a list of expressions */
	bool		may_read_clock; /* for those, where an error can be caught */
	MlcRecording *outer;		/* mlc_recording around the planner */
	MlcRecording *folds;		/* of the folded calls, or NULL */
	Oid			folding;		/* the function that it is open for */
	Oid			mutable;
	FoldedCall	folded;
} MlcPlanning;

bool		mlc_plan_notes_wanted = false;
MlcPlanning *mlc_plan_notes_planning = NULL;
uintptr_t	mlc_plan_notes_plannings = 0;

/* Has a function been parsed without, and with, escapes in plain strings?  That is never done again. */
static bool has_parsed[2];

static bool
may_use(Oid schema)
{
	return SearchSysCacheExists1(NAMESPACEOID, ObjectIdGetDatum(schema)) &&
		mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) == ACLCHECK_OK;
}

static void
judge_literals(uint32 flags)
{
	if ((flags & MLC_LITERAL_CLOCK) && !MLC_FAULT_SKIP("notes-literals"))
		mlc_inputs_clock(MLC_CLOCK_LITERAL);
	if ((flags & MLC_LITERAL_CHECKED) && !MLC_FAULT_SKIP("notes-checked"))
		mlc_recording_refuse(MLC_WHY_CHECKED_LITERAL);
	if (flags & MLC_LITERAL_NAMING)
		mlc_recording_refuse(MLC_WHY_NAMING_LITERAL);
}

/* ---- the parser ---- */

static void
list_schema(MlcObjectKind kind, Oid object, void *arg)
{
	static const int columns[MLC_OBJECT_KINDS][2] = {
		[MLC_OBJECT_RELATION] = {RELOID, Anum_pg_class_relnamespace},
		[MLC_OBJECT_FUNCTION] = {PROCOID, Anum_pg_proc_pronamespace},
		[MLC_OBJECT_TYPE] = {TYPEOID, Anum_pg_type_typnamespace},
		[MLC_OBJECT_OPERATOR] = {OPEROID, Anum_pg_operator_oprnamespace}
	};
	List	  **schemas = arg;
	Oid			schema = OidIsValid(object) ? GetSysCacheOid1(columns[kind][0], columns[kind][1], ObjectIdGetDatum(object)) : InvalidOid;

	if (!list_member_oid(*schemas, schema) && may_use(schema))
		*schemas = lappend_oid(*schemas, schema);
}

/* The notes of a query are InvalidOid, its flags, the two hashes of formats, and its schemas. */
void
mlc_plan_notes_analyzed(const ParseState *state, Query *query)
{
	bool		is_kept = state->p_post_columnref_hook != NULL;
	List	   *schemas = NIL;
	uint32		flags;

	has_parsed[MLC_STRINGS_HAVE_ESCAPES] |= is_kept;
	if (!mlc_plan_notes_wanted || query->commandType != CMD_SELECT || state->p_sourcetext == NULL)
		return;
	flags = mlc_literals_of(query, state->p_sourcetext);

	/* A stamped load may catch an error that leaves no plan to be judged. */
	if (mlc_observations() && mlc_recording->stamped)
		judge_literals(flags);
	if (!is_kept)
		return;
	mlc_closure_objects((Node *) query, list_schema, &schemas);
	query->constraintDeps = list_concat(list_make4_oid(InvalidOid, flags, mlc_formats_hash(true), mlc_formats_hash_zone()), schemas);
}

/* ---- the planner ---- */

static void
add_note(MlcPlanning *planning, NoteKind kind, uint32 value)
{
	MemoryContext old = MemoryContextSwitchTo(planning->context);
	PlanInvalItem *note = makeNode(PlanInvalItem);

	note->cacheId = FIRST_CACHE_ID + (int) kind;
	note->hashValue = value;
	planning->notes = lappend(planning->notes, note);
	MemoryContextSwitchTo(old);
}

static bool
formats_differ(uint32 flags, uint32 formats, uint32 zone)
{
	return ((flags & NOTED_SENSITIVE) && formats != mlc_formats_hash(true)) ||
		((flags & MLC_LITERAL_ZONED) && zone != mlc_formats_hash_zone());
}

/* Only the result cache has the whole query of a client's statement in its key. */
static bool
may_run_unkeyed(const char *text)
{
	return text != debug_query_string || mlc_recording_was_used;
}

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

static MlcReasonCode
no_relation(Relation relation)
{
	return MLC_WHY_FOLDED_READ;
}

/* The most that the calls under this recording have done. */
static FoldedCall
classify(const MlcRecording *folds)
{
	const MlcObservations *observed = folds->observed;
	const MlcStableExprs *values = &observed->values;

	if (folds->refusal && folds->refusal->code == MLC_WHY_BUDGET_TIME)
		return FOLDED_UNKNOWN;
	if (folds->refusal || observed->sees_role || values->settings || values->names || values->any_name)
		return FOLDED_PERSONAL;
	if (folds->reads_table)
		return FOLDED_TABLE;
	if (folds->has_unfollowed || observed->sees_database || mlc_observations_has_read_now(observed))
		return FOLDED_UNFOLLOWED;
	return observed->runs_untrusted ? FOLDED_UNTRUSTED : FOLDED_PURE;
}

/* The planner computes each call in an executor of its own, which is being freed. */
static void
end_fold(void *serial)
{
	MlcPlanning *planning = mlc_plan_notes_planning;
	FoldedCall	folded;

	/* After an error that comes later. */
	if (planning == NULL || planning->serial != (uintptr_t) serial)
		return;
	Assert(OidIsValid(planning->folding));
	folded = classify(planning->folds);
	if (folded > planning->folded)
	{
		planning->folded = folded;
		planning->mutable = planning->folding;
	}
	planning->folding = InvalidOid;
	mlc_recording = planning->outer;
}

static void
begin_fold(MlcPlanning *planning, Oid function)
{
	MemoryContextCallback *freed = palloc(sizeof(MemoryContextCallback));

	mlc_recording = planning->folds;
	if (planning->folds == NULL)
		planning->folds = mlc_observations_begin(no_relation);
	planning->folds->is_lenient = true;
	if (planning->outer == NULL || planning->outer->observed->unasked)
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

	while (context && context != planning->context && strcmp(context->name, CurrentMemoryContext->name) != 0)
		context = MemoryContextGetParent(context);
	return context == planning->context;
}

void
mlc_plan_notes_call(Oid function)
{
	MlcPlanning *planning = mlc_plan_notes_planning;
	MlcCallKind kind;

	Assert(planning != NULL);
	if (mlc_in_sandbox || OidIsValid(planning->folding) || !is_call_of_planner(planning) || func_volatile(function) != PROVOLATILE_IMMUTABLE)
		return;
	planning->flags |= MLC_LITERAL_ZONED | MLC_CLOSURE_FROZEN;
	kind = mlc_call_kind(function, NULL);
	if (kind != MLC_CALLS_SQL && kind != MLC_CALLS_PLPGSQL)
		add_note(planning, NOTE_CALLED, function);
	else if (mlc_recording != planning->outer || IsInParallelMode())
		planning->flags |= NOTED_UNSEEN;
	else
		begin_fold(planning, function);
}

static void
note_folds(MlcPlanning *planning)
{
	const MlcObservations *observed = planning->folds->observed;
	int			count;
	const uint64 *names = mlc_observations_definitions(observed, &count);

	for (int i = 0; i < count; i++)
	{
		add_note(planning, NOTE_NAME_HIGH, (uint32) (names[i] >> 32));
		add_note(planning, NOTE_NAME_LOW, (uint32) names[i]);
	}
	if (observed->passing || OidIsValid(planning->folding))
		planning->flags |= NOTED_UNSEEN;
	else
		add_note(planning, NOTE_FOLDED, planning->folded);
	add_note(planning, NOTE_MUTABLE, planning->mutable);
	if (observed->sees_zone)
		planning->flags |= NOTED_ZONE;
	if (OidIsValid(observed->reads_hidden))
		add_note(planning, NOTE_CALLED, observed->reads_hidden);
	if (observed->runs_plpgsql)
		planning->flags |= NOTED_PLPGSQL;
}

static void
drop_folds(MlcPlanning *planning)
{
	mlc_recording = planning->folds;
	mlc_recording_end(planning->folds);
	mlc_recording = planning->outer;
}

/*
 * No plan will tell what the error depends on, which a function may catch.  For its estimates the
 * planner also computes stable expressions, and fails where a setting is missing or empty.
 */
static void
note_failure(const MlcPlanning *planning, MlcObservations *observed)
{
	if (OidIsValid(planning->folding) || OidIsValid(planning->mutable) ||
		(planning->estimates && !observed->error_repeats && observed->error != ERRCODE_INVALID_TEXT_REPRESENTATION))
		mlc_recording_refuse(MLC_WHY_CATCHES_PLANNER_ERROR);
	if (!planning->estimates || MLC_FAULT_SKIP("notes-estimates"))
		return;

	/* Only a stamped key can grow by all settings. */
	if (!mlc_recording->stamped)
		mlc_recording_refuse(MLC_WHY_CATCHES_PLANNER_ERROR);
	observed->values.any_name = observed->makes_times = observed->any_definition = true;
	if (planning->may_read_clock && !MLC_FAULT_SKIP("notes-clock"))
		mlc_stable_add_now(&observed->values);
}

/* A function of a user may bring it by its defaults, or by being inlined. */
static bool
may_bring_clock(Oid function, void *arg)
{
	MlcCallKind kind = mlc_call_kind(function, NULL);

	return kind == MLC_CALLS_NOW || kind == MLC_CALLS_SQL || kind == MLC_CALLS_PLPGSQL;
}

static bool
may_read_clock(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, may_read_clock, NULL, 0);
	return (IsA(node, SQLValueFunction) && mlc_stable_is_clock((SQLValueFunction *) node)) ||
		check_functions_in_node(node, may_bring_clock, NULL) || expression_tree_walker(node, may_read_clock, NULL);
}

PlannedStmt *
mlc_plan_notes_plan(planner_hook_type plan, Query *query, const char *text, int options, ParamListInfo params MLC_PLAN_PARAMETER)
{
	MlcPlanning *outer = mlc_plan_notes_planning;
	MlcPlanning *planning = palloc0(sizeof(MlcPlanning));
	PlannedStmt *volatile stmt = NULL;
	ErrorContextCallback messages;

	Assert(mlc_plan_notes_wanted && query->commandType == CMD_SELECT);
	planning->context = CurrentMemoryContext;
	planning->serial = ++mlc_plan_notes_plannings;
	planning->outer = mlc_recording;
	planning->estimates = query->rtable != NIL || query->hasSubLinks || query->hasTargetSRFs || query->jointree->quals ||
		query->limitCount || query->limitOffset;
	planning->may_read_clock = planning->estimates && mlc_observations() && mlc_observations()->frames != NIL && may_read_clock((Node *) query, NULL);
	take_from_parser(planning, query, text);
	add_note(planning, NOTE_PLANS, (uint32) mlc_inval_plans);
	mlc_plan_notes_planning = planning;
	PG_TRY();
	{
		mlc_effects_listen(&messages);
		stmt = plan(query, text, options, mlc_clock_params_for_planner(query, params) MLC_PLAN_ARGUMENT);
		if (planning->folds)
			note_folds(planning);
	}
	PG_FINALLY();
	{
		mlc_plan_notes_planning = outer;
		if (planning->folds)
			drop_folds(planning);

		/* A read set is refused by the rollback that follows. */
		if (stmt == NULL && mlc_observations() && (mlc_recording->stamped || mlc_recording->is_lenient))
			note_failure(planning, mlc_observations());
	}
	PG_END_TRY();
	Assert(stmt != NULL);
	add_note(planning, NOTE_FLAGS, planning->flags);
	if (may_run_unkeyed(text))
	{
		add_note(planning, NOTE_FORMATS, mlc_formats_hash(true));
		add_note(planning, NOTE_OUTPUT, mlc_formats_hash(false));
		add_note(planning, NOTE_ZONE, mlc_formats_hash_zone());
	}
	add_note(planning, NOTE_ROLE, GetUserId());
	add_note(planning, NOTE_MARK, 0);
	stmt->invalItems = list_concat(stmt->invalItems, planning->notes);
	return stmt;
}

/* ---- a load ---- */

uint32 *
mlc_plan_notes_mark(const PlannedStmt *stmt)
{
	for (int i = list_length(stmt->invalItems) - 1; i >= 0; i--)
	{
		PlanInvalItem *note = list_nth(stmt->invalItems, i);

		if (note->cacheId == FIRST_CACHE_ID + NOTE_MARK)
			return &note->hashValue;
	}
	return NULL;
}

/* With "drop" the next load has a new plan. */
static void
refuse_plan(const char *how, const char *text, bool drop)
{
	mlc_recording_refuse(MLC_WHY_OLD_PLAN, how);
	mlc_recording->observed->passing |= drop;
	if (drop)
		mlc_plancache_drop(text);
}

/*
 * The key of the client's statement holds the settings of its plan.  A plan stays if a new one
 * would read its literals otherwise, since the session may go back to its former formats.
 */
static void
judge_circumstances(const uint32 *noted, uint32 flags, const char *text, bool is_keyed)
{
	/* Nobody has noted which rights a folded call has needed. */
	bool		needs_rights = (flags & MLC_CLOSURE_DENIED) || noted[NOTE_NAME_LOW] != 0;

	if (!OidIsValid(noted[NOTE_ROLE]) || (flags & NOTED_UNSEEN))
		refuse_plan("before the cache followed its session", text, true);
	else if (is_keyed && (flags & MLC_CLOSURE_FROZEN) && noted[NOTE_PLANS] < (uint32) mlc_recording->observed->plans && !MLC_FAULT_SKIP("notes-meanings"))
		refuse_plan("before a change of the schema or of roles", text, true);
	else if (noted[NOTE_ROLE] != GetUserId() && needs_rights && !MLC_FAULT_SKIP("notes-rights"))
		refuse_plan("with the rights of another role", text, true);
	else if (!is_keyed && ((flags & NOTED_OTHER_FORMATS) || formats_differ(flags, noted[NOTE_FORMATS], noted[NOTE_ZONE])) &&
			 !MLC_FAULT_SKIP("notes-formats"))
		refuse_plan("under another time zone or format", text, false);
	else if (!is_keyed && noted[NOTE_OUTPUT] != mlc_formats_hash(false) && !MLC_FAULT_SKIP("notes-output"))
		refuse_plan("under another format", text, true);
}

static void
judge_folded(FoldedCall folded, const char *function, const char *text)
{
	MlcObservations *observed = mlc_recording->observed;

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
	else if (folded == FOLDED_UNFOLLOWED || observed->unasked)
		mlc_recording_refuse(MLC_WHY_IMMUTABLE_VARIES, function);
	else
		observed->runs_untrusted = true;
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
			called = lappend_oid(called, note->hashValue);
		else if (kind == NOTE_NAME_LOW && !MLC_FAULT_SKIP("notes-folded-tags"))
			mlc_observations_add_definition((uint64) noted[NOTE_NAME_HIGH] << 32 | note->hashValue);
		else if (kind == NOTE_SCHEMA && !may_use(note->hashValue) && !MLC_FAULT_SKIP("notes-schemas"))
			mlc_recording_refuse(MLC_WHY_PARSED_AS_OTHER);
	}

	/* The key of the client's statement holds what its literals have become. */
	flags = noted[NOTE_FLAGS] | traits | (is_keyed ? 0 : noted[NOTE_LITERALS]);
	if (noted[NOTE_FOLDED] != FOLDED_PURE && !MLC_FAULT_SKIP("notes-folded"))
		judge_folded((FoldedCall) noted[NOTE_FOLDED], get_func_name(noted[NOTE_MUTABLE]), text);
	if (mlc_observations())
		judge_circumstances(noted, flags, text, is_keyed);
	if (!is_keyed && has_parsed[!MLC_STRINGS_HAVE_ESCAPES] && (text == NULL || strchr(text, '\\')) && !MLC_FAULT_SKIP("notes-backslash"))
		mlc_recording_refuse(MLC_WHY_OLD_ESCAPES);
	judge_literals(flags);
	if (flags & NOTED_PLPGSQL)
		mlc_inputs_plpgsql();
	if (flags & NOTED_ZONE)
		mlc_inputs_zone();
	return called;
}
