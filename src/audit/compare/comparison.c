/*-------------------------------------------------------------------------
 *
 * audit/compare/comparison.c
 *	  Compares an application's values with their rows, in two looks.
 *
 * The first look counts the votes, and notes the keys that differ or have no row.  The second
 * comes when all votes are in and pending deletions have had their time.  It reads those keys
 * again, and classes them.  The notes go to disk beyond work_mem, and hold no values.
 *
 * A value is fresh only if all that it holds was compared and is equal, and if it lacks nothing
 * that other values hold.  The latter is known only at the end of the first look.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/comparison.h"
#include "audit/compare/fields.h"
#include "audit/compare/nested.h"
#include "audit/compare/values.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "nodes/value.h"
#include "shm/progress.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* What the first look saw of a key.  It is stored as a bytea. */
typedef struct ValueSuspect
{
	int32		vl_len_;
	uint32		keylen;
	MlcRemote  *remote;
	uint64		value_digest;
	uint64		row_digest;
	MlcValueClass class;
	char		key[FLEXIBLE_ARRAY_MEMBER]; /* and behind it the marks */
} ValueSuspect;

/* What one look has found of a key. */
typedef struct ValueLook
{
	MlcOutcome	outcome;
	MlcRowObject object;
	MlcVerdict	plain;			/* by fields.c */
	uint64		row_digest;
} ValueLook;

void
mlc_comparison_begin(MlcComparison *comparison)
{
	comparison->votes = mlc_vote_begin();
	comparison->nsuspects = 0;
	comparison->suspects = tuplestore_begin_heap(false, false, work_mem);
	comparison->undecided = tuplestore_begin_heap(false, false, work_mem);
	comparison->suspect_desc = BuildDescFromLists(list_make1(makeString("suspect")), list_make1_oid(BYTEAOID),
												  list_make1_int(-1), list_make1_oid(InvalidOid));
	comparison->key_context = AllocSetContextCreate(CurrentMemoryContext, "mlcache comparison", ALLOCSET_DEFAULT_SIZES);
}

void
mlc_comparison_end(MlcComparison *comparison)
{
	tuplestore_end(comparison->suspects);
	tuplestore_end(comparison->undecided);
	hash_destroy(comparison->votes);
	MemoryContextDelete(comparison->key_context);
}

/* Given values meet the rows of the caller's statement, and those of Redis the latest commits. */
static void
read_page(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n)
{
	if (remote)
	{
		mlc_values_read(remote, comparison->columns, copies, n);
		if (comparison->decoder)
			mlc_decoder_run(comparison->decoder, copies, n);
		mlc_copy_push_snapshot();
	}
	mlc_rows_load(comparison->rows, copies, n);
	if (remote)
		PopActiveSnapshot();
	if (comparison->review_rows)
		comparison->review_rows(comparison->arg, copies, n);
}

/* Returns NULL for a value that is no JSON, or too large. */
static Jsonb *
value_of(const MlcComparison *comparison, const MlcCopy *copy)
{
	JsonbValue	value;

	if (copy->decoded)
		value = *copy->decoded;
	else if (comparison->given)
		(void) getKeyJsonValueFromContainer(&comparison->given->root, copy->key, (int) copy->keylen, &value);
	else
		return copy->entry && copy->entrylen <= MLC_VALUE_MAX_BYTES ? mlc_nested_parse(copy->entry, copy->entrylen) : NULL;
	if (value.type == jbvString && value.val.string.len <= MLC_VALUE_MAX_BYTES)
		return mlc_nested_parse(value.val.string.val, value.val.string.len);
	return value.type == jbvBinary && value.val.binary.len <= MLC_VALUE_MAX_BYTES ? JsonbValueToJsonb(&value) : NULL;
}

/* Takes the value for a list if it has members. */
static bool
compare_members(const MlcComparison *comparison, ValueLook *look, MlcValuePart *root, bool is_first)
{
	MlcRowObject list;
	uint64		row_digest;

	if (comparison->given == NULL)
		mlc_copy_push_snapshot();
	list = mlc_members_compare(comparison->members, look->outcome.copy, root, is_first ? comparison->votes : NULL, &row_digest);
	if (comparison->given == NULL)
		PopActiveSnapshot();
	if (list.matches == NIL)
	{
		/*
		 * The key's only row is in a list whose other objects may have lost
		 * theirs.
		 */
		look->object.is_incomplete |= look->object.in_list && list.is_incomplete;
		return false;
	}

	/* A single object is better compared with the key's only row. */
	if (!list.in_list && look->object.matches != NIL)
		return false;
	look->object = list;
	look->row_digest = row_digest;
	return true;
}

static void
compare_value(const MlcComparison *comparison, ValueLook *look, bool is_first)
{
	const MlcCopy *copy = look->outcome.copy;
	bool		may_be_list = comparison->members && (copy->row.state == MLC_ROW_FOUND || copy->row.state == MLC_ROW_MANY);
	bool		is_hash = copy->type && strcmp(copy->type, "hash") == 0;
	Jsonb	   *value = copy->row.state == MLC_ROW_FOUND || may_be_list ? value_of(comparison, copy) : NULL;
	Jsonb	   *row = value && copy->row.state == MLC_ROW_FOUND ? mlc_nested_parse(copy->row.payload, copy->row.len) : NULL;
	bool		has_row = row && JB_ROOT_IS_OBJECT(row);
	MlcValuePart *root;

	if (value == NULL)
		return;
	root = mlc_parts_root(value, may_be_list && is_hash);
	if (has_row && comparison->by_vote)
		look->object = mlc_object_compare(comparison->columns, root, row);

	/* If the value is the key's only row, its lists are associations. */
	if (look->object.is_whole && !look->object.in_list)
		may_be_list = false;
	if (may_be_list && compare_members(comparison, look, root, is_first))
		return;

	/* The "status" or "version" of an envelope is not the row's. */
	if (!has_row || comparison->plain_fields == NIL || look->object.is_wrapped)
		return;
	look->plain = mlc_fields_compare(comparison->plain_fields, value, row, &look->outcome.stale_field);
	if (look->object.matches == NIL)
	{
		MlcRowObject top = mlc_object_mark_top_level(comparison->columns, value, row, look->plain == MLC_VERDICT_FRESH);

		mlc_object_merge(comparison->columns, &look->object, &top);
	}
}

static void
add_difference(MlcOutcome *outcome, MlcFieldMatch *match)
{
	foreach_ptr(MlcFieldMatch, other, outcome->differences)
	{
		if (other->column == match->column)
			return;
	}
	outcome->differences = lappend(outcome->differences, match);
}

/* Only the second look has the whole vote, which tells stale values and the lists of other tables. */
static MlcValueClass
class_of(const MlcComparison *comparison, ValueLook *look, bool is_first)
{
	const MlcRowColumns *columns = comparison->columns;
	MlcOutcome *outcome = &look->outcome;
	const MlcFieldMatch *proof = is_first ? NULL : mlc_vote_stale_field(comparison->votes, look->object.matches);
	bool		was_found = look->plain == MLC_VERDICT_FRESH;
	bool		is_complete = !look->object.is_incomplete;

	if (proof)
		add_difference(outcome, unconstify(MlcFieldMatch *, proof));
	foreach_ptr(MlcFieldMatch, match, look->object.matches)
	{
		if (!is_first && mlc_vote_is_foreign(comparison->votes, match))
		{
			is_complete = false;
			continue;
		}
		was_found = true;
		if (!match->is_equal)
			add_difference(outcome, match);
	}
	for (int i = 0; i < columns->count && was_found; i++)
	{
		if (look->object.marks[i] & MLC_MARK_UNREAD)
			is_complete = false;
		if (mlc_columns_is_missed(&columns->sorted[i], look->object.marks[i]))
			add_difference(outcome, mlc_object_new_match(&columns->sorted[i], look->object.place));
	}
	if (look->plain == MLC_VERDICT_STALE)
		return MLC_VALUE_STALE;
	if (proof)
	{
		outcome->stale_field = proof->column->name;
		return MLC_VALUE_STALE;
	}
	if (outcome->differences != NIL || outcome->stale_field)
		return MLC_VALUE_DIFFERS;
	return was_found && is_complete ? MLC_VALUE_FRESH : MLC_VALUE_INCOMPARABLE;
}

/* The first look casts the votes. */
static ValueLook
judge(const MlcComparison *comparison, const MlcCopy *copy, bool is_first)
{
	ValueLook	look = {.outcome.copy = copy,.plain = MLC_VERDICT_NOTHING};

	look.object = mlc_object_begin(comparison->columns);
	look.row_digest = mlc_row_digest(&copy->row);
	if (copy->type && strcmp(copy->type, "none") == 0)
		look.outcome.class = MLC_VALUE_CHANGED;
	else if (mlc_row_is_absent(&copy->row))
		look.outcome.class = MLC_VALUE_ORPHAN;
	else
	{
		compare_value(comparison, &look, is_first);
		look.outcome.class = class_of(comparison, &look, is_first);
	}
	if (!is_first)
		return look;
	foreach_ptr(MlcFieldMatch, match, look.object.matches)
		mlc_vote_cast(comparison->votes, match);
	for (int i = 0; i < comparison->columns->count; i++)
		comparison->columns->sorted[i].marks |= look.object.marks[i];
	return look;
}

static bool
is_suspect(MlcValueClass class)
{
	return class == MLC_VALUE_STALE || class == MLC_VALUE_DIFFERS || class == MLC_VALUE_ORPHAN;
}

static bool
lacks_a_column(const MlcComparison *comparison, const ValueLook *look)
{
	for (int i = 0; i < comparison->columns->count; i++)
	{
		if (look->object.marks[i] & (MLC_MARK_LACKING | MLC_MARK_LACKING_EMPTY))
			return true;
	}
	return false;
}

static ValueSuspect *
make_note(const MlcComparison *comparison, MlcRemote *remote, const ValueLook *look)
{
	const MlcCopy *copy = look->outcome.copy;
	size_t		size = sizeof(ValueSuspect) + copy->keylen + comparison->columns->count;
	ValueSuspect *note = palloc0(size);

	SET_VARSIZE(note, size);
	note->keylen = copy->keylen;
	note->remote = remote;
	note->value_digest = mlc_copy_digest(copy);
	note->row_digest = look->row_digest;
	note->class = look->outcome.class;
	memcpy(note->key, copy->key, copy->keylen);
	memcpy(note->key + copy->keylen, look->object.marks, comparison->columns->count);
	return note;
}

static void
put_note(MlcComparison *comparison, Tuplestorestate *notes, ValueSuspect *note)
{
	Datum		datum = PointerGetDatum(note);
	bool		isnull = false;

	tuplestore_putvalues(notes, comparison->suspect_desc, &datum, &isnull);
	comparison->nsuspects += notes == comparison->suspects;
}

/* Returns a copy in the current context, or NULL after the last. */
static ValueSuspect *
next_note(Tuplestorestate *notes, TupleTableSlot *slot)
{
	ValueSuspect *note = NULL;
	bool		isnull;

	if (tuplestore_gettupleslot(notes, true, false, slot))
		note = (ValueSuspect *) DatumGetByteaPCopy(slot_getattr(slot, 1, &isnull));
	ExecClearTuple(slot);
	return note;
}

void
mlc_comparison_look(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n)
{
	MemoryContext old;

	if (n == 0)
		return;
	read_page(comparison, remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int i = 0; i < n; i++)
	{
		ValueLook	look = judge(comparison, &copies[i], true);

		if (is_suspect(look.outcome.class))
			put_note(comparison, comparison->suspects, make_note(comparison, remote, &look));
		else if (lacks_a_column(comparison, &look))
			put_note(comparison, comparison->undecided, make_note(comparison, remote, &look));
		else
			comparison->report(comparison->arg, &look.outcome);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
}

void
mlc_comparison_end_look(MlcComparison *comparison)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(comparison->suspect_desc, &TTSOpsMinimalTuple);
	MemoryContext old = MemoryContextSwitchTo(comparison->key_context);
	ValueSuspect *note;

	while ((note = next_note(comparison->undecided, slot)) != NULL)
	{
		MlcCopy		copy = {.key = note->key,.keylen = note->keylen};
		MlcOutcome	outcome = {.copy = &copy,.class = note->class};
		bool		is_missed = false;

		CHECK_FOR_INTERRUPTS();
		for (int i = 0; i < comparison->columns->count; i++)
			is_missed |= mlc_columns_is_missed(&comparison->columns->sorted[i], (uint8) note->key[note->keylen + i]);
		if (is_missed)
			put_note(comparison, comparison->suspects, note);
		else
			comparison->report(comparison->arg, &outcome);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
	ExecDropSingleTupleTableSlot(slot);
}

static void
settle(MlcComparison *comparison, const ValueSuspect *before, const MlcCopy *copy)
{
	ValueLook	look = judge(comparison, copy, false);
	MlcOutcome *outcome = &look.outcome;

	/*
	 * If either side has changed since, the deletion for that may be on its
	 * way.
	 */
	if (is_suspect(outcome->class) && before->value_digest != mlc_copy_digest(copy))
		outcome->class = MLC_VALUE_CHANGED;
	else if (is_suspect(outcome->class) && before->row_digest != look.row_digest)
		outcome->class = outcome->class == MLC_VALUE_ORPHAN ? MLC_VALUE_CHANGED : MLC_VALUE_DIFFERS;
	if (outcome->class == MLC_VALUE_CHANGED)
		outcome->differences = NIL;
	comparison->report(comparison->arg, outcome);
}

/* The suspects are of one Redis. */
static void
settle_page(MlcComparison *comparison, ValueSuspect **suspects, int n)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * n);
	MemoryContext old;

	for (int i = 0; i < n; i++)
		mlc_copy_key(&copies[i], suspects[i]->key, suspects[i]->keylen);
	read_page(comparison, suspects[0]->remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int i = 0; i < n; i++)
	{
		settle(comparison, suspects[i], &copies[i]);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
	mlc_progress_add(n);
}

void
mlc_comparison_look_again(MlcComparison *comparison)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(comparison->suspect_desc, &TTSOpsMinimalTuple);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache second look", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	ValueSuspect *page[MLC_COMPARISON_PAGE];
	int			n;

	if (comparison->nsuspects > 0)
		MLC_FAULT("compare-second-look");
	do
	{
		CHECK_FOR_INTERRUPTS();
		for (n = 0; n < MLC_COMPARISON_PAGE && (page[n] = next_note(comparison->suspects, slot)) != NULL;)
			n++;
		for (int from = 0, to = 0; from < n; from = to)
		{
			while (to < n && page[to]->remote == page[from]->remote)
				to++;
			settle_page(comparison, page + from, to - from);
		}
		MemoryContextReset(context);
	} while (n > 0);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	ExecDropSingleTupleTableSlot(slot);
}
