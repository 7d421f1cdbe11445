/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/tag_choice.c
 *	  Chooses the tags that a recording gets for a scan.
 *
 * Each of these stands for all rows that matter: the values of a join's other
 * side, the values of each of the scan's conditions, and the whole table.  A
 * recording gets the first set that is complete and fits.  If the recording
 * also gets tags for the returned rows, that set is needed only for the
 * deciding columns (queries/recording/follow/returned_rows.c).
 *
 * A cursor comes here after each fetch.  Its choice must only get coarser,
 * since tags are never taken back.  All state is local and needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/list.h"
#include "queries/recording/depend/trace.h"
#include "queries/recording/follow/tag_choice.h"

#define BY_JOIN (-1)

/* Which tags of a scan one recording has got so far. */
typedef struct TagChoice
{
	uint64		recording;		/* the recording's serial */
	int			fallback;		/* BY_JOIN, or as for mlc_scan_tags() */
	int			values;			/* tags of that set already added */
	bool		by_rows;		/* returned rows get tags of their own */
	int			rows;			/* tags of returned rows already added */
	const char *why;			/* why the first set was given up, or NULL */
} TagChoice;

/* Finds the recording's choice, or starts one with the finest tags. */
static TagChoice *
choice_of(const MlcRecording *recording, const MlcReadScan *scan, bool by_rows, List **choices)
{
	TagChoice  *fresh;

	foreach_ptr(TagChoice, choice, *choices)
	{
		if (choice->recording == recording->serial)
			return choice;
	}
	fresh = palloc0(sizeof(TagChoice));
	fresh->recording = recording->serial;
	if (scan->covered)
		fresh->fallback = BY_JOIN;
	fresh->by_rows = by_rows;
	*choices = lappend(*choices, fresh);
	return fresh;
}

/* The tags of a set from index "first" on, or NULL if there are none. */
static const uint64 *
tags_from(const MlcTagSet *set, int first)
{
	if (first >= set->count)
		return NULL;
	return set->tags + first;
}

/*
 * Can writers be expected to tag rows by the keys of this set?  The primary
 * gets no column hints from a standby, and tags what is indexed.
 */
static bool
writers_will_tag(const MlcRecording *recording, const MlcScanned *table, const MlcTagSet *set)
{
	if (!mlc_recording_is_stamped(recording) || !RecoveryInProgress())
		return true;
	return (set->keys & ~mlc_watched_all(table->node->ss_currentRelation)->indexed) == 0;
}

/*
 * A writer that stamps may leave out the set's keys, or whole rows that change
 * these columns.  Depend on the tags that such a writer stamps instead.
 */
static void
depend_on_untagged_writes(MlcRecording *recording, const MlcScanned *table,
						  const MlcTagSet *set, uint64 columns)
{
	if (MLC_FAULT_SKIP("record-unnamed"))
		return;
	if (!mlc_recording_is_stamped(recording) || set->keys == 0)
		return;
	mlc_recording_add_to(recording, mlc_readtag_unnamed(table->relation), set->keys);
	mlc_tagging_unseen_rows(recording, table, columns);
}

/* Can the recording take the rest of the set that is chosen at present? */
static bool
is_usable(MlcRecording *recording, const MlcReadScan *scan, const TagChoice *choice,
		  const MlcTagSet *set)
{
	int			sets_given_up = choice->fallback;

	if (set->lost || !writers_will_tag(recording, &scan->table, set))
		return false;
	if (scan->covered)
		sets_given_up++;
	Assert(sets_given_up >= 0);
	return mlc_recording_fits(recording, scan->table.relation, tags_from(set, choice->values),
							  set->count - choice->values, sets_given_up);
}

/* Advances to the first usable set.  Returns NULL for the whole table. */
static const MlcTagSet *
choose_tags(MlcRecording *recording, MlcReadScan *scan, TagChoice *choice)
{
	Assert(choice->recording == recording->serial);
	for (;;)
	{
		const MlcTagSet *set = scan->covered;

		if (choice->fallback != BY_JOIN)
			set = mlc_scan_tags(scan, choice->fallback);
		if (set == NULL || is_usable(recording, scan, choice, set))
			return set;
		if (choice->why == NULL)
			choice->why = set->lost ? set->lost : MLC_TOO_MANY_VALUES;
		choice->fallback++;
		choice->values = 0;
	}
}

static bool
is_traced(const MlcRecording *recording)
{
	return mlc_trace != NULL && recording == mlc_recording;
}

/* Under a trace, reports the tags of a set from index "first" on. */
static void
trace_tags(const MlcRecording *recording, const MlcScanned *table, const MlcTagSet *set,
		   int first, const Bitmapset *read)
{
	for (int i = first; i < list_length(set->lines) && is_traced(recording); i++)
	{
		const MlcTraceLine *line = list_nth(set->lines, i);

		if (line != NULL)
			mlc_trace_tag(table->node, set->tags[i], read, *line);
	}
}

/* Adds the new tags of returned rows.  False if the recording cannot use them. */
static bool
add_rows(MlcRecording *recording, const MlcReadRows *rows, TagChoice *choice)
{
	const MlcScanned *table = &rows->scan->table;
	const MlcTagSet *set = &rows->tags;
	int			first = choice->rows;
	int			count = set->count - first;
	uint64		columns;

	if (!writers_will_tag(recording, table, set))
		return false;
	columns = mlc_tagging_mask(table, rows->read);
	choice->rows = set->count;
	if (count > 0 &&
		!mlc_recording_add_rows(recording, table->relation, set->tags + first, count, columns))
		return false;
	depend_on_untagged_writes(recording, table, set, columns);
	trace_tags(recording, table, set, first, rows->read);
	return true;
}

void
mlc_tag_choice_add(MlcRecording *recording, MlcReadScan *scan, const MlcReadRows *rows,
				   List **choices)
{
	const MlcScanned *table = &scan->table;
	TagChoice  *choice = choice_of(recording, scan, rows != NULL, choices);
	const MlcTagSet *set = choose_tags(recording, scan, choice);
	const Bitmapset *read = table->read;
	uint64		columns = table->columns;

	if (rows != NULL && choice->by_rows)
	{
		choice->by_rows = mlc_rows_pay(rows, set) && add_rows(recording, rows, choice);
		if (choice->by_rows)
		{
			read = rows->deciding;
			columns = mlc_tagging_mask(table, read);
		}
		/* The values of earlier fetches now need all columns. */
		else if (!MLC_FAULT_SKIP("record-widen"))
			choice->values = 0;
	}
	if (set == NULL)
	{
		MlcTraceLine line = {.why = choice->why};

		mlc_recording_add_to(recording, mlc_readtag_rows(table->relation), columns);
		if (mlc_recording_is_stamped(recording))
			mlc_recording_add_to(recording, mlc_readtag_logged(table->relation), columns);
		if (is_traced(recording))
			mlc_trace_tag(table->node, mlc_readtag_rows(table->relation), read, line);
		return;
	}
	mlc_recording_add_values(recording, table->relation, tags_from(set, choice->values),
							 set->count - choice->values, columns);
	depend_on_untagged_writes(recording, table, set, columns);
	trace_tags(recording, table, set, choice->values, read);
	choice->values = set->count;
}
