/*-------------------------------------------------------------------------
 *
 * follow/tag_choice.c
 *	  Chooses the tags that a recording gets for a scan.
 *
 * Each of these stands for all rows that matter: the values of a join's other side, those of
 * each of the scan's conditions, and the table.  A recording gets the first that is complete and
 * that it has room for.  If it also gets the returned rows, that one is only for the deciding columns.
 *
 * A cursor comes here after each fetch.  Its choice can only get coarser.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/list.h"
#include "depend/trace.h"
#include "follow/tag_choice.h"

#define BY_JOIN (-1)

/* What one recording has of a scan. */
typedef struct TagChoice
{
	uint64		recording;		/* its serial */
	int			fallback;		/* BY_JOIN, or as for mlc_scan_tags() */
	int			values;			/* how many of those it has */
	bool		by_rows;
	int			rows;			/* likewise */
	const char *why;			/* the first choice was given up */
} TagChoice;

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
	fresh->fallback = scan->covered ? BY_JOIN : 0;
	fresh->by_rows = by_rows;
	*choices = lappend(*choices, fresh);
	return fresh;
}

static const uint64 *
names_from(const MlcTagSet *names, int first)
{
	return first < names->count ? names->names + first : NULL;
}

/* The primary does not hear what a standby searches by, and names what is indexed. */
static bool
will_be_named(const MlcRecording *recording, const MlcScanned *table, const MlcTagSet *names)
{
	return !recording->stamped || !RecoveryInProgress() ||
		(names->keys & ~mlc_watched_all(table->node->ss_currentRelation)->indexed) == 0;
}

/* A writer that stamps may leave out these keys, or the rows that change these columns. */
static void
rely_on(MlcRecording *recording, const MlcScanned *table, const MlcTagSet *names, uint64 columns)
{
	if (!recording->stamped || names->keys == 0 || MLC_FAULT_SKIP("record-unnamed"))
		return;
	mlc_recording_add_to(recording, mlc_readtag_unnamed(table->relation), names->keys);
	mlc_recording_add_to(recording, mlc_readtag_unseen(table->relation), columns);
}

/* NULL stands for the table. */
static const MlcTagSet *
choose_names(MlcRecording *recording, MlcReadScan *scan, TagChoice *choice)
{
	for (;; choice->fallback++, choice->values = 0)
	{
		const MlcTagSet *names = choice->fallback == BY_JOIN ? scan->covered : mlc_scan_tags(scan, choice->fallback);

		if (names == NULL ||
			(!names->lost && will_be_named(recording, &scan->table, names) &&
			 mlc_recording_fits(recording, scan->table.relation, names_from(names, choice->values),
								names->count - choice->values, choice->fallback + (scan->covered != NULL))))
			return names;
		if (choice->why == NULL)
			choice->why = names->lost ? names->lost : MLC_TOO_MANY_VALUES;
	}
}

static bool
is_traced(const MlcRecording *recording)
{
	return mlc_trace != NULL && recording == mlc_recording;
}

static void
trace_names(const MlcRecording *recording, const MlcScanned *table, const MlcTagSet *names, int first, const Bitmapset *read)
{
	for (int i = first; i < list_length(names->lines) && is_traced(recording); i++)
	{
		const MlcTraceLine *line = list_nth(names->lines, i);

		if (line != NULL)
			mlc_trace_tag(table->node, names->names[i], read, *line);
	}
}

static bool
add_rows(MlcRecording *recording, const MlcReadRows *rows, TagChoice *choice)
{
	const MlcScanned *table = &rows->scan->table;
	int			first = choice->rows;
	uint64		columns = mlc_tagging_mask(table, rows->read);

	choice->rows = rows->names.count;
	if (first < choice->rows &&
		!mlc_recording_add_rows(recording, table->relation, rows->names.names + first, choice->rows - first, columns))
		return false;
	rely_on(recording, table, &rows->names, columns);
	trace_names(recording, table, &rows->names, first, rows->read);
	return true;
}

void
mlc_tag_choice_add(MlcRecording *recording, MlcReadScan *scan, const MlcReadRows *rows, List **choices)
{
	const MlcScanned *table = &scan->table;
	TagChoice  *choice = choice_of(recording, scan, rows != NULL, choices);
	const MlcTagSet *names = choose_names(recording, scan, choice);
	const Bitmapset *read = table->read;
	uint64		columns = table->columns;

	if (rows != NULL && choice->by_rows)
	{
		choice->by_rows = mlc_rows_pay(rows, names) && will_be_named(recording, table, &rows->names) && add_rows(recording, rows, choice);
		if (choice->by_rows)
		{
			read = rows->deciding;
			columns = mlc_tagging_mask(table, read);
		}
		/* The values of earlier fetches now need all columns. */
		else if (!MLC_FAULT_SKIP("record-widen"))
			choice->values = 0;
	}
	if (names == NULL)
	{
		MlcTraceLine line = {.why = choice->why};

		mlc_recording_add_to(recording, mlc_readtag_rows(table->relation), columns);
		if (recording->stamped)
			mlc_recording_add_to(recording, mlc_readtag_logged(table->relation), columns);
		if (is_traced(recording))
			mlc_trace_tag(table->node, mlc_readtag_rows(table->relation), read, line);
		return;
	}
	mlc_recording_add_values(recording, table->relation, names_from(names, choice->values), names->count - choice->values, columns);
	rely_on(recording, table, names, columns);
	trace_names(recording, table, names, choice->values, read);
	choice->values = names->count;
}
