/*-------------------------------------------------------------------------
 *
 * writeback/merge/parked.c
 *	  The flusher's notes of parked changes: where they are, and what they wait for.
 *
 * A note covers a range of positions.  Changes whose row is held are due when the holder
 * has ended.  Nothing tells what a trigger has waited for, so after a setback they are
 * due after a pause that grows with their age.  While transactions from the time of the
 * setback are open, the pause is longer, and the end of any of them cuts it short.
 * A row that always has a holder is never found free, so a note also names a row for which
 * the flusher is to queue (writeback/flusher/revisit.c).
 * Refused changes that wait behind older ones are due when one of those has left the queue.
 * A new flusher has no notes, and tries all changes once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/list.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/wait.h"
#include "storage/procarray.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define LONGEST_PAUSE (10 * USECS_PER_SEC)
#define REFUSED_PAUSE USECS_PER_SEC /* between second tries that were delayed */
#define LONGEST_DELAY (60 * USECS_PER_SEC)	/* a session may remove the older
											 * changes unnoticed */
#define ENOUGH_CHANGES 20000	/* for one batch */

typedef struct ParkedNote
{
	int32		rule;
	int64		position;
	int64		end;
	TransactionId blocker;

	/* without a blocker */
	MlcStamp	parked_at;		/* of its first change */
	int64		age;			/* of its youngest change, then */
	TransactionId xmax;			/* so many transactions before this one */
	int			nopen;			/* were open */

	/* its oldest change, of those that have waited before or were refused */
	MlcStamp	since;
	char	   *busy_key;		/* NULL: there is no row to queue for */
	int			holders;		/* that it has waited for, before this one */
	int64		queue_until;	/* see mlc_wait_persistence() */
	int			queued;			/* how often that was in vain */

	/* for changes that were refused once */
	char	   *writer;			/* NULL for all others */
	bool		delayed;		/* by older changes that wait for a lock */
	MlcStamp	youngest;		/* when the last of them was written */
	bool		woken;			/* an older change has stopped waiting since */

	bool		closed;			/* no change is added to it any more */
	int64		taken_to;		/* by the present transaction; 0: not taken */
} ParkedNote;

static List *notes = NIL;		/* in TopMemoryContext */
static MlcStamp delayed_at = 0;

static ParkedNote *
add_note(int32 rule, int64 position)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	ParkedNote *note = palloc0(sizeof(ParkedNote));

	note->rule = rule;
	note->since = PG_INT64_MAX;
	note->position = position;
	note->parked_at = position - MLC_QUEUE_PARKED;
	notes = lappend(notes, note);
	MemoryContextSwitchTo(old);
	return note;
}

static void
set_string(char **field, const char *string)
{
	char	   *copy = string ? MemoryContextStrdup(TopMemoryContext, string) : NULL;

	if (*field)
		pfree(*field);
	*field = copy;
}

static void
free_note(ParkedNote *note)
{
	set_string(&note->busy_key, NULL);
	set_string(&note->writer, NULL);
	pfree(note);
}

static int
count_open(TransactionId xmax)
{
	Snapshot	snapshot = GetLatestSnapshot();
	int			n = 0;

	for (uint32 i = 0; i < snapshot->xcnt; i++)
		n += TransactionIdPrecedes(snapshot->xip[i], xmax);

	/* A snapshot does not list those that began after the latest one to end. */
	for (TransactionId xid = snapshot->xmax; TransactionIdPrecedes(xid, xmax); xid++)
		n++;
	return n;
}

static ParkedNote *
find_note(int32 rule, TransactionId blocker)
{
	for (int i = list_length(notes) - 1; i >= 0; i--)
	{
		ParkedNote *note = list_nth(notes, i);

		if (note->rule == rule && note->blocker == blocker && !note->closed && note->writer == NULL)
			return note;
	}
	return NULL;
}

void
mlc_parked_add(int32 rule, const MlcChange *change)
{
	int64		position = mlc_queue_add(rule, change, true);
	int64		age = Max(0, position - MLC_QUEUE_PARKED - change->since);
	ParkedNote *note = find_note(rule, change->blocker);

	if (note == NULL)
	{
		note = add_note(rule, position);
		note->blocker = change->blocker;
		note->age = age;
		note->xmax = GetTopTransactionId();
		note->nopen = count_open(note->xmax);
	}
	note->age = Min(note->age, age);
	note->end = position + 1;
	if (change->holders > 0 && change->since < note->since)
	{
		set_string(&note->busy_key, change->key);
		note->since = change->since;
		note->holders = change->holders;
		note->queue_until = mlc_wait_persistence(age / 1000);
	}
}

/* No other note's range may include these changes, or their second try would be a first. */
void
mlc_parked_add_refused(const MlcChange *change, const char *writer, bool delayed)
{
	int32		rule = change->rule;
	int64		position = mlc_queue_add(rule, change, true);
	ParkedNote *note = notes != NIL ? llast(notes) : NULL;

	if (note == NULL || note->closed || note->writer == NULL || strcmp(note->writer, writer) != 0 ||
		note->rule != rule || note->delayed != delayed)
	{
		foreach_ptr(ParkedNote, other, notes)
			other->closed = true;
		note = add_note(rule, position);
		set_string(&note->writer, writer);
		note->delayed = delayed;
	}
	note->parked_at = position - MLC_QUEUE_PARKED;
	note->since = Min(note->since, Min(change->since, note->parked_at));
	note->youngest = Max(note->youngest, change->since);
	note->end = position + 1;
}

void
mlc_parked_wake(MlcStamp since)
{
	foreach_ptr(ParkedNote, note, notes)
		note->woken |= note->delayed && since <= note->youngest;
}

void
mlc_parked_reset(List *rules)
{
	ListCell   *lc;

	foreach_ptr(ParkedNote, note, notes)
		free_note(note);
	list_free(notes);
	notes = NIL;
	foreach(lc, rules)
	{
		ParkedNote *note = add_note(lfirst_int(lc), MLC_QUEUE_PARKED);

		note->end = MLC_QUEUE_PARKED + mlc_flush_stamp();
		note->closed = true;
		note->holders = -1;		/* the next may be the same as before */
	}
}

static bool
is_due(const ParkedNote *note)
{
	int64		paused = mlc_flush_stamp() - note->parked_at;

	if (TransactionIdIsValid(note->blocker))
		return !TransactionIdIsInProgress(note->blocker);
	if (paused >= LONGEST_PAUSE)
		return true;
	if (note->nopen == 0)
		return paused >= note->age / 2;
	return paused >= 8 * note->age || count_open(note->xmax) < note->nopen;
}

/* Adds the note's changes to a batch.  Sets *full if that takes no more. */
static List *
take_note(ParkedNote *note, List *changes, bool *full)
{
	MlcQueueTake take = {.rule = note->rule,.until = PG_INT64_MAX,.position = note->position,.end = note->end};
	const char *origin = note->writer ? pstrdup(note->writer) : NULL;
	int			before = list_length(changes);

	note->closed = true;
	foreach_ptr(MlcChange, change, mlc_queue_take(&take))
	{
		change->holders = note->holders + 1;
		change->origin = origin;
		change->rule = note->rule;
		changes = lappend(changes, change);
	}

	/* A session has flushed or removed them. */
	if (list_length(changes) == before)
		mlc_parked_wake(0);
	note->taken_to = take.missed != 0 ? take.missed : take.more ? take.position : note->end;
	*full = take.more || list_length(changes) >= ENOUGH_CHANGES;
	return changes;
}

List *
mlc_parked_take(int32 rule, bool *more)
{
	List	   *changes = NIL;

	*more = false;
	foreach_ptr(ParkedNote, note, notes)
	{
		if (note->rule != rule || note->writer)
			continue;

		/* The setbacks of each pass have a pause of their own. */
		note->closed |= !TransactionIdIsValid(note->blocker);
		if (!*more && is_due(note))
			changes = take_note(note, changes, more);
	}
	return changes;
}

/* Delayed ones are due together, since they may be waiting for each other. */
static bool
is_second_try_due(const ParkedNote *note, MlcStamp tried)
{
	if (note->writer == NULL || note->parked_at >= tried)
		return false;
	if (!note->delayed)
		return true;
	return (note->woken || note->parked_at + LONGEST_DELAY < tried) && delayed_at + REFUSED_PAUSE < tried;
}

bool
mlc_parked_has_refused(MlcStamp tried)
{
	bool		found = false;

	foreach_ptr(ParkedNote, note, notes)
	{
		note->closed |= note->writer != NULL;
		found |= is_second_try_due(note, tried);
	}
	return found;
}

List *
mlc_parked_take_refused(MlcStamp tried)
{
	List	   *changes = NIL;
	bool		full = false;

	foreach_ptr(ParkedNote, note, notes)
	{
		if (full || !is_second_try_due(note, tried))
			continue;
		changes = take_note(note, changes, &full);
	}
	if (delayed_at + REFUSED_PAUSE < tried)
		delayed_at = tried;
	return changes;
}

MlcStamp
mlc_parked_undecided(void)
{
	MlcStamp	since = PG_INT64_MAX;

	foreach_ptr(ParkedNote, note, notes)
	{
		if (note->writer && !note->delayed)
			since = Min(since, note->since);
	}
	return since;
}

bool
mlc_parked_busy(MlcBusyRow *row, bool with_setbacks)
{
	int64		now = mlc_clock_ms();
	ParkedNote *best = NULL;

	foreach_ptr(ParkedNote, note, notes)
	{
		if (note->busy_key == NULL || (note->queued > 0 && now >= note->queue_until))
			continue;
		if (!with_setbacks && !TransactionIdIsValid(note->blocker))
			continue;
		if (best == NULL || note->queued < best->queued || (note->queued == best->queued && note->since < best->since))
			best = note;
	}
	if (best == NULL)
		return false;
	best->queued++;
	row->rule = best->rule;
	row->key = pstrdup(best->busy_key);
	row->holders = best->holders + 1;
	row->setback = !TransactionIdIsValid(best->blocker);
	return true;
}

void
mlc_parked_served(const MlcBusyRow *row)
{
	foreach_ptr(ParkedNote, note, notes)
	{
		if (note->busy_key && strcmp(note->busy_key, row->key) == 0)
			set_string(&note->busy_key, NULL);
		if (row->setback && note->rule == row->rule && note->writer == NULL)
			note->parked_at -= LONGEST_PAUSE;
	}
}

void
mlc_parked_end(bool committed)
{
	ListCell   *lc;

	foreach(lc, notes)
	{
		ParkedNote *note = lfirst(lc);
		bool		stuck = note->taken_to == note->position;

		if (committed && note->taken_to != 0)
			note->position = note->taken_to;

		/* flush() must not wait for a second try that keeps failing. */
		if (note->taken_to != 0 && (!committed || stuck))
			note->delayed = note->woken = true;
		note->taken_to = 0;
		if (note->position < note->end)
			continue;
		notes = foreach_delete_current(notes, lc);
		free_note(note);
	}
}

bool
mlc_parked_is_empty(bool refused)
{
	foreach_ptr(ParkedNote, note, notes)
	{
		if ((note->writer != NULL) == refused)
			return false;
	}
	return true;
}

MlcStamp
mlc_parked_since(int32 rule)
{
	MlcStamp	since = PG_INT64_MAX;

	foreach_ptr(ParkedNote, note, notes)
		if (note->rule == rule)
		since = Min(since, note->position - MLC_QUEUE_PARKED);
	return since;
}
