/*-------------------------------------------------------------------------
 *
 * audit/compare/comparison.c
 *	  Compares an application's values with their rows, in two looks.
 *
 * The first look counts the votes, and notes the keys that differ or have no row.  The second
 * comes when all votes are in and pending deletions have had their time.  It reads those keys
 * again, and classes them.  The notes go to disk beyond work_mem, and hold no values.
 *
 * Keys may expire before a long scan ends.  So it reads its suspects again as it goes.  One that
 * is unchanged is confirmed: its note gets what was found, and only waits for the votes.
 *
 * A value is fresh only if all that it holds was compared and is equal, and if it lacks nothing
 * that other values hold.  The latter is known only at the end of the first look.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/comparison.h"
#include "audit/compare/values.h"
#include "audit/compare/verdict.h"
#include "base/clock.h"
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

#define MOST_NOTED_MATCHES 256

/* What the first look saw of a key.  It is stored as a bytea. */
typedef struct ValueSuspect
{
	int32		vl_len_;
	uint32		keylen;
	MlcRemote  *remote;
	uint64		value_digest;
	uint64		row_digest;
	MlcValueClass class;

	/* of a confirmed one, as in MlcValueLook */
	bool		is_confirmed;
	uint8		ignored;
	bool		may_be_empty;
	bool		is_plain_equal;
	const MlcRowColumn *stale_field;
	TransactionId xmin;
	uint64		place;
	int			nmatches;

	char		key[FLEXIBLE_ARRAY_MEMBER]; /* then the marks and the matches */
} ValueSuspect;

void
mlc_comparison_begin(MlcComparison *comparison)
{
	comparison->votes = mlc_vote_begin();
	comparison->nsuspects = 0;
	comparison->recent = tuplestore_begin_heap(false, false, work_mem);
	comparison->waiting = tuplestore_begin_heap(false, false, work_mem);
	comparison->suspects = tuplestore_begin_heap(false, false, work_mem);
	comparison->undecided = tuplestore_begin_heap(false, false, work_mem);
	comparison->suspect_desc = BuildDescFromLists(list_make1(makeString("suspect")), list_make1_oid(BYTEAOID),
												  list_make1_int(-1), list_make1_oid(InvalidOid));
	comparison->key_context = AllocSetContextCreate(CurrentMemoryContext, "mlcache comparison", ALLOCSET_DEFAULT_SIZES);
}

void
mlc_comparison_end(MlcComparison *comparison)
{
	tuplestore_end(comparison->recent);
	tuplestore_end(comparison->waiting);
	tuplestore_end(comparison->suspects);
	tuplestore_end(comparison->undecided);
	hash_destroy(comparison->votes);
	MemoryContextDelete(comparison->key_context);
}

/* Given values meet the rows of the caller's snapshot, and those of Redis the latest commits. */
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
	do
		mlc_rows_load(comparison->rows, copies, n);
	while (mlc_verdict_want_columns(comparison, copies, n));
	if (remote)
		PopActiveSnapshot();
	if (comparison->review_rows)
		comparison->review_rows(comparison->arg, copies, n);
}

static bool
is_suspect(MlcValueClass class)
{
	return class == MLC_VALUE_STALE || class == MLC_VALUE_DIFFERS || class == MLC_VALUE_ORPHAN;
}

static bool
lacks_a_column(const MlcComparison *comparison, const MlcValueLook *look)
{
	for (int i = 0; i < comparison->columns->count; i++)
	{
		if (look->object.marks[i] & (MLC_MARK_LACKING | MLC_MARK_LACKING_EMPTY))
			return true;
	}
	return false;
}

static ValueSuspect *
make_note(const MlcComparison *comparison, MlcRemote *remote, const MlcValueLook *look)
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

static void
report_or_note(MlcComparison *comparison, MlcRemote *remote, MlcValueLook *look)
{
	mlc_verdict_judge(comparison, look, true);
	if (is_suspect(look->outcome.class))
	{
		put_note(comparison, comparison->recent, make_note(comparison, remote, look));
		comparison->nsuspects++;
	}
	else if (lacks_a_column(comparison, look))
		put_note(comparison, comparison->undecided, make_note(comparison, remote, look));
	else
		comparison->report(comparison->arg, &look->outcome);
}

void
mlc_comparison_look(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n)
{
	MlcValueLook *looks;
	MemoryContext old;

	if (n == 0)
		return;
	looks = palloc(sizeof(MlcValueLook) * n);
	read_page(comparison, remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int from = 0, count; from < n; from += count)
	{
		count = mlc_verdict_begin_looks(comparison, copies + from, n - from, true, looks);
		for (int i = 0; i < count; i++)
			report_or_note(comparison, remote, &looks[i]);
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

	foreach_ptr(Tuplestorestate, notes, list_make2(comparison->waiting, comparison->recent))
	{
		while ((note = next_note(notes, slot)) != NULL)
		{
			put_note(comparison, comparison->suspects, note);
			pfree(note);
		}
	}
	while ((note = next_note(comparison->undecided, slot)) != NULL)
	{
		MlcCopy		copy = {.key = note->key,.keylen = note->keylen};
		MlcOutcome	outcome = {.copy = &copy,.class = note->class};
		bool		is_missed = false;

		CHECK_FOR_INTERRUPTS();
		for (int i = 0; i < comparison->columns->count; i++)
			is_missed |= mlc_columns_is_missed(&comparison->columns->sorted[i], (uint8) note->key[note->keylen + i]);
		comparison->nsuspects += is_missed;
		if (is_missed)
			put_note(comparison, comparison->suspects, note);
		else
			comparison->report(comparison->arg, &outcome);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
	ExecDropSingleTupleTableSlot(slot);
}

/* Is the match, or one that says the same, in the list? */
static bool
has_match(List *matches, const MlcFieldMatch *match)
{
	foreach_ptr(MlcFieldMatch, other, matches)
	{
		if (other->ballot == match->ballot && other->is_equal == match->is_equal &&
			other->may_be_stale == match->may_be_stale && other->may_be_rounded == match->may_be_rounded)
			return true;
	}
	return false;
}

/* Returns the note unconfirmed if the look has too many kinds of matches. */
static ValueSuspect *
confirmed_note(ValueSuspect *before, const MlcValueLook *look)
{
	List	   *matches = NIL;
	ValueSuspect *note;
	size_t		size = VARSIZE(before);

	foreach_ptr(MlcFieldMatch, match, look->object.matches)
	{
		if (!has_match(matches, match))
			matches = lappend(matches, match);
		if (list_length(matches) > MOST_NOTED_MATCHES)
			return before;
	}
	note = memcpy(palloc(size + sizeof(MlcFieldMatch) * list_length(matches)), before, size);
	foreach_ptr(MlcFieldMatch, match, matches)
	{
		memcpy((char *) note + size, match, sizeof(MlcFieldMatch));
		size += sizeof(MlcFieldMatch);
	}
	SET_VARSIZE(note, size);
	note->is_confirmed = true;
	note->ignored = look->object.ignored;
	note->may_be_empty = look->may_be_empty;
	note->is_plain_equal = look->is_plain_equal;
	note->stale_field = look->plain_field;
	note->xmin = look->outcome.copy->row.xmin;
	note->place = look->object.place;
	note->nmatches = list_length(matches);
	return note;
}

static void
confirm(MlcComparison *comparison, ValueSuspect *before, MlcValueLook *look)
{
	bool		is_same;

	mlc_verdict_judge(comparison, look, false);
	is_same = look->outcome.class != MLC_VALUE_CHANGED && before->value_digest == mlc_copy_digest(look->outcome.copy);
	is_same &= before->row_digest == look->row_digest;

	/* A list's digest does not show that its key has got a row. */
	is_same &= (before->class == MLC_VALUE_ORPHAN) == (look->outcome.class == MLC_VALUE_ORPHAN);
	put_note(comparison, comparison->suspects, is_same ? confirmed_note(before, look) : before);
}

static void
settle_confirmed(MlcComparison *comparison, ValueSuspect *note)
{
	MlcCopy		copy = {.key = note->key,.keylen = note->keylen,.row.xmin = note->xmin};
	MlcValueLook look = {.outcome.copy = &copy,.is_plain_equal = note->is_plain_equal,.plain_field = note->stale_field};
	size_t		size = sizeof(MlcFieldMatch) * note->nmatches;
	MlcFieldMatch *matches = memcpy(palloc(size), (char *) note + VARSIZE(note) - size, size);

	look.object.marks = (uint8 *) note->key + note->keylen;
	look.object.place = note->place;
	look.object.ignored = note->ignored;
	for (int i = 0; i < note->nmatches; i++)
		look.object.matches = lappend(look.object.matches, &matches[i]);
	if (note->class != MLC_VALUE_ORPHAN)
		look.outcome.class = mlc_verdict_class(comparison, &look, false);
	else
		look.outcome.class = note->may_be_empty && comparison->columns->had_members ? MLC_VALUE_INCOMPARABLE : MLC_VALUE_ORPHAN;
	comparison->report(comparison->arg, &look.outcome);
	mlc_progress_add(1);
}

static void
settle(MlcComparison *comparison, ValueSuspect *before, MlcValueLook *look)
{
	MlcOutcome *outcome = &look->outcome;

	mlc_verdict_judge(comparison, look, false);

	/*
	 * If either side has changed since, the deletion for that may be on its
	 * way.  A new value that is equal does not make the old one fresh.
	 */
	if (before->value_digest != mlc_copy_digest(outcome->copy))
		outcome->class = MLC_VALUE_CHANGED;
	else if (is_suspect(outcome->class) && before->row_digest != look->row_digest)
		outcome->class = outcome->class == MLC_VALUE_ORPHAN ? MLC_VALUE_CHANGED : MLC_VALUE_DIFFERS;
	if (outcome->class == MLC_VALUE_CHANGED)
		outcome->differences = NIL;
	comparison->report(comparison->arg, outcome);
	mlc_progress_add(1);
}

typedef void (*SuspectStep) (MlcComparison *comparison, ValueSuspect *before, MlcValueLook *look);

/* The suspects are of one Redis. */
static void
read_again(MlcComparison *comparison, ValueSuspect **suspects, int n, SuspectStep step)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * n);
	MlcValueLook *looks = palloc(sizeof(MlcValueLook) * n);
	MemoryContext old;

	for (int i = 0; i < n; i++)
		mlc_copy_key(&copies[i], suspects[i]->key, suspects[i]->keylen);
	read_page(comparison, suspects[0]->remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int from = 0, count; from < n; from += count)
	{
		count = mlc_verdict_begin_looks(comparison, copies + from, n - from, false, looks);
		for (int i = 0; i < count; i++)
			step(comparison, suspects[from + i], &looks[i]);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
}

/* Reads the keys of these notes for the step.  Confirmed ones need no reading. */
static void
go_through(MlcComparison *comparison, Tuplestorestate *notes, SuspectStep step)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(comparison->suspect_desc, &TTSOpsMinimalTuple);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache second look", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	ValueSuspect *page[MLC_COMPARISON_PAGE];
	ValueSuspect *note;

	do
	{
		int			n = 0;

		CHECK_FOR_INTERRUPTS();
		for (int i = 0; i < MLC_COMPARISON_PAGE && (note = next_note(notes, slot)) != NULL; i++)
		{
			if (note->is_confirmed)
				settle_confirmed(comparison, note);
			else
				page[n++] = note;
		}
		for (int from = 0, to = 0; from < n; from = to)
		{
			while (to < n && page[to]->remote == page[from]->remote)
				to++;
			read_again(comparison, page + from, to - from, step);
		}
		MemoryContextReset(context);
	} while (note != NULL);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	ExecDropSingleTupleTableSlot(slot);
}

void
mlc_comparison_confirm(MlcComparison *comparison)
{
	Tuplestorestate *emptied = comparison->waiting;

	if (comparison->catch_up == NULL || MLC_FAULT_SKIP("compare-confirm"))
		return;
	if (tuplestore_tuple_count(comparison->waiting) > 0)
	{
		if (mlc_clock_ms() < comparison->waiting_since + MLC_COMPARISON_PAUSE && !MLC_FAULT_SKIP("compare-pause"))
			return;
		if (!comparison->catch_up(comparison->arg))
		{
			comparison->catch_up = NULL;
			return;
		}
		MLC_FAULT("compare-before-confirm");
		go_through(comparison, comparison->waiting, confirm);
		tuplestore_clear(comparison->waiting);
	}
	comparison->waiting = comparison->recent;
	comparison->recent = emptied;
	comparison->waiting_since = mlc_clock_ms();
}

void
mlc_comparison_look_again(MlcComparison *comparison)
{
	if (comparison->nsuspects > 0)
		MLC_FAULT("compare-second-look");
	go_through(comparison, comparison->suspects, settle);
}
