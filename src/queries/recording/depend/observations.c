/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/observations.c
 *	  What a load has depended on, beside rows.
 *
 * Each recording has one MlcObservations, which queries/recording/judge/observe.c and
 * queries/recording/judge/plpgsql_plugin.c fill in.  The errors that a load catches are dependencies
 * too: its result may be stored only if the same rows and settings would raise them again.
 *
 * Locks: none of ours.  Must not: read a catalog while an error is raised or rolled back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "miscadmin.h"
#include "queries/recording/analysis/datetime_input.h"
#include "queries/recording/analysis/plancache.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/scope_check.h"
#include "rule/inval.h"
#include "rule/mention.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

/* An object that the load has met, or a tag of a definition that the load depends on. */
typedef struct MetObject
{
	uint64		key;			/* a hash of kind and object, or a tag */
	bool		is_definition;	/* the key is a tag */
	char		status;			/* for simplehash */
} MetObject;

#define SH_PREFIX metset
#define SH_ELEMENT_TYPE MetObject
#define SH_KEY_TYPE uint64
#define SH_KEY key
#define SH_HASH_KEY(tb, key) ((uint32) (key))
#define SH_EQUAL(tb, a, b) ((a) == (b))
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

void
mlc_observations_attach(MlcRecording *recording)
{
	MlcObservations *observed = MemoryContextAllocZero(recording->context, sizeof(MlcObservations));

	mlc_budget_attach(recording);
	mlc_plancache_catch_up();
	observed->scratch = AllocSetContextCreate(recording->context, "mlcache observed",
											  ALLOCSET_DEFAULT_SIZES);
	observed->met = metset_create(recording->context, 16, NULL);
	observed->plans = mlc_inval_plans;
	observed->values.context = recording->context;
	observed->values.gives_up = mlc_budget_is_spent;
	observed->calendar = mlc_datetime_input_reads();
	recording->observed = observed;

	/*
	 * The values in the key of a stamped load reach only the innermost
	 * recording.
	 */
	if (recording->outer != NULL && mlc_recording_is_stamped(recording->outer))
		mlc_recording_refuse_one(recording->outer, mlc_reason(MLC_WHY_BESIDE_RECORDING));
}

MlcRecording *
mlc_observations_begin(MlcReasonCode (*relation_obstacle) (Relation relation))
{
	MlcRecording *recording = mlc_recording_begin_stamped(relation_obstacle);

	mlc_observations_attach(recording);
	return recording;
}

bool
mlc_observations_has_read_now(const MlcObservations *observed)
{
	return observed->makes_times && observed->calendar != mlc_datetime_input_reads();
}

bool
mlc_observations_meet(MlcObservations *observed, MlcMet kind, uint64 object)
{
	uint64		kind_bits = (uint64) (kind + 1) << 58;
	MetObject  *met;
	bool		found;

	met = metset_insert(observed->met, mlc_readtag_mix(object ^ kind_bits), &found);
	met->is_definition = false;
	return !found;
}

void
mlc_observations_append(MlcObservations *observed, List **oids, Oid oid)
{
	MemoryContext old = MemoryContextSwitchTo(observed->values.context);

	*oids = lappend_oid(*oids, oid);
	MemoryContextSwitchTo(old);
}

void
mlc_observations_add_definition(uint64 tag)
{
	bool		found;

	mlc_recording_add(tag, MLC_COLUMNS_ROWS);
	if (mlc_recording != NULL && mlc_recording_is_stamped(mlc_recording))
		metset_insert(mlc_recording->observed->met, tag, &found)->is_definition = true;
}

uint64 *
mlc_observations_definitions(const MlcObservations *observed, int *count)
{
	uint64	   *tags = palloc(observed->met->members * sizeof(uint64));
	metset_iterator iterator;

	*count = 0;
	metset_start_iterate(observed->met, &iterator);
	for (;;)
	{
		const MetObject *met = metset_iterate(observed->met, &iterator);

		if (met == NULL)
			break;
		if (met->is_definition)
			tags[(*count)++] = met->key;
	}
	Assert((uint32) *count <= observed->met->members);
	return tags;
}

void
mlc_observations_blame(Oid function)
{
	MlcObservations *observed = mlc_recording->observed;
	const MlcReason *reason = mlc_recording->refusal;
	const char *name;

	Assert(observed != NULL);
	if (reason == NULL || observed->blamed)
		return;
	if (!observed->is_plain)
		return;
	observed->blamed = true;
	name = get_func_name(function);
	if (name == NULL)
		return;
	reason = mlc_reason_in_function(reason, name);
	mlc_recording->refusal = mlc_reason_copy(mlc_recording->context, reason);
}

/* ---- errors that are caught ---- */

static bool
begins_with(const char *string, const char *start)
{
	return string && strncmp(string, start, strlen(start)) == 0;
}

/*
 * Does this SQLSTATE follow from values alone?  Any other error may come of a lock, of a lack of
 * memory, or of a missing object or privilege.  A commit that only adds those invalidates no
 * tag.
 */
static bool
is_error_about_values(int code)
{
	switch (ERRCODE_TO_CATEGORY(code))
	{
		case ERRCODE_CARDINALITY_VIOLATION:
		case ERRCODE_CASE_NOT_FOUND:
		case ERRCODE_DATA_EXCEPTION:
		case ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION:
			return true;
		default:
			return false;
	}
}

/* Is the error PL/pgSQL's own, from RAISE, or about a setting that is not set? */
static bool
is_repeatable_error(const ErrorData *error)
{
	if (ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_PLPGSQL_ERROR)
		return true;
	if (begins_with(error->funcname, "exec_stmt_raise"))
		return true;
	return begins_with(error->message_id, "unrecognized configuration parameter");
}

/* No hook shows a statement that fails in the parser.  Only its error has the text. */
static bool
may_have_meant_to_write(const ErrorData *error)
{
	static const char *const commands[] = {"insert", "update", "delete", "merge"};

	if (error->internalquery == NULL)
		return false;
	for (int i = 0; i < (int) lengthof(commands); i++)
		if (mlc_mention_has_name(error->internalquery, commands[i]))
			return true;
	return false;
}

void
mlc_observations_error(const ErrorData *error)
{
	MlcObservations *observed = mlc_observations();

	if (observed == NULL)
		return;
	if (may_have_meant_to_write(error))
		mlc_recording_refuse(MLC_WHY_FAILED_WRITE);
	observed->error = error->sqlerrcode;
	observed->error_depth = mlc_recording_depth;
	observed->error_repeats = is_repeatable_error(error);
}

/* The directory has no tags for all that an error may come of, such as a missing table. */
static void
refuse_read_sets(void)
{
	foreach_recording(recording)
	{
		if (!mlc_recording_is_read_set(recording))
			continue;
		if (recording->refusal == NULL)
		{
			if (!MLC_FAULT_SKIP("record-rollback"))
				recording->refusal = mlc_reason(MLC_WHY_CATCHES_OR_ROLLS_BACK);
		}

		/* After ROLLBACK TO no caller is left that would end these. */
		recording->observed->frames = NIL;
	}
}

/* A stamped load has caught an error that is not known to be repeatable. */
static void
judge_caught_error(int code)
{
	if (!is_error_about_values(code))
	{
		if (!MLC_FAULT_SKIP("observe-errors"))
		{
			mlc_recording_refuse(MLC_WHY_CATCHES_PASSING_ERROR, unpack_sql_state(code));
			return;
		}
	}
	if (MLC_FAULT_SKIP("observe-unplanned"))
		return;

	/*
	 * The error may be about a literal, in a statement that has no plan to
	 * show its objects.
	 */
	mlc_observations_add_definition(mlc_readtag_any_object(MyDatabaseId));
}

void
mlc_observations_rollback(void)
{
	MlcObservations *observed = mlc_observations();

	if (!mlc_in_sandbox)
		refuse_read_sets();
	if (observed == NULL || !mlc_recording_is_stamped(mlc_recording))
		return;
	if (observed->error == 0)
		mlc_recording_refuse(MLC_WHY_ROLLS_BACK);
	else if (!observed->error_repeats)
		judge_caught_error(observed->error);
	observed->caught = true;

	/*
	 * The depth stays, since a block without the right handler passes the
	 * error on.
	 */
	if (observed->error_depth > mlc_recording_depth)
		observed->aborted = true;
}
