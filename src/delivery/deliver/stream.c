/*-------------------------------------------------------------------------
 *
 * delivery/deliver/stream.c
 *	  What the stream mlc:events has been sent, so that nothing enters it twice.
 *
 * The relay delivers commits again after a reconnection, for pending deletions, and to a
 * target that was set aside.  Entries do not mind that, but the stream's readers do.  So the
 * call that appends events also records them in the namespace's state (lua/stream.lua), and
 * the relay reads that record when it connects.  If Redis goes back, so does the record, and
 * the lost events are appended again.
 *
 * The record is a low-water mark, up to which the stream is complete, and a journal of the
 * events above it.  A mark alone would not do: a large transaction comes in several batches,
 * and the events of weak rules and documents come after those of later commits.  Versions are
 * compared by position, since another timeline begins with a gap, which clears the record.
 *
 * Redis goes on with a pipeline after an error, so it may append an event whose removal it has
 * refused.  A reader would then copy the old entry again.  The next connection therefore begins
 * with a gap, after which the event comes once more.
 *
 * In a cluster each master has the record of the time in which it had the stream.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/layout.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/stream.h"
#include "redis/calls_state.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define PRUNE_FROM (2 * MLC_BATCH_EVENTS)	/* notes in memory */

/* The journal in Redis has these in hex. */
typedef struct StreamNote
{
	uint64		subject;		/* see subject_of() */
	uint64		rank;			/* see rank_of() */
} StreamNote;

typedef struct StreamEntry
{
	StreamNote	note;
	char		status;
} StreamEntry;

#define SH_PREFIX journal
#define SH_ELEMENT_TYPE StreamEntry
#define SH_KEY_TYPE uint64
#define SH_KEY note.subject
#define SH_HASH_KEY(tb, key) murmurhash32((uint32) (key))
#define SH_EQUAL(tb, a, b) ((a) == (b))
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

struct MlcStreamLog
{
	XLogRecPtr	complete;		/* the low-water mark */
	XLogRecPtr	highest;		/* of any event */
	journal_hash *journal;
	uint32		prune_at;		/* its size at which old notes are removed */
	int64		turn;			/* calls since the record was read */
	int64		answered;		/* the last of them that Redis has confirmed */
};

/* Events with one subject replace each other.  That of a rule's purge is the rule's id. */
static uint64
subject_of(const MlcBatchEvent *event)
{
	uint64		rule = (uint32) event->rule->id;

	if (event->op == MLC_OP_TRUNCATE)
		return event->parts ? rule | UINT64CONST(1) << 32 : rule;
	return hash_bytes_extended((const unsigned char *) event->key, (int) event->keylen,
							   mlc_batch_goes_last(event->op) ? rule << 8 | event->op : 0);
}

/* A transaction's plain invalidation of a key may be sent ahead of its last event for that key. */
static uint64
rank_of(const MlcBatchEvent *event)
{
	return 2 * event->version.lsn + (event->op != MLC_OP_INVALIDATE || event->too_large);
}

static void
remember(MlcStreamLog *log, StreamNote note)
{
	bool		found;
	StreamEntry *entry = journal_insert(log->journal, note.subject, &found);

	entry->note.rank = found ? Max(entry->note.rank, note.rank) : note.rank;
	log->highest = Max(log->highest, note.rank / 2);
}

static void
prune(MlcStreamLog *log)
{
	journal_hash *old = log->journal;
	journal_iterator iterator;
	StreamEntry *entry;

	log->journal = journal_create(old->ctx, 2 * log->prune_at, NULL);
	journal_start_iterate(old, &iterator);
	while ((entry = journal_iterate(old, &iterator)) != NULL)
	{
		if (entry->note.rank / 2 > log->complete)
			remember(log, entry->note);
	}
	journal_destroy(old);
	log->prune_at = Max(2 * log->journal->members, PRUNE_FROM);
}

/* ---- connecting ---- */

bool
mlc_stream_is_at(MlcTarget *target)
{
	return target->dialect->holds(target, MLC_STREAM, strlen(MLC_STREAM));
}

bool
mlc_stream_settle(MlcTarget *target)
{
	MlcStreamLog *log = target->stream_log;
	int64		last_turn = log && mlc_pipeline_met_refusal(target) ? log->answered : MLC_ANY_TURN;

	return target->server->stream == 0 || !mlc_stream_is_at(target) ||
		mlc_target_call(target, mlc_call_streamed(target->server->ns, true, last_turn)) != NULL;
}

/* Returns false if the text is no version that is followed by notes. */
static bool
read_page(MlcStreamLog *log, const MlcReply *page, MlcVersion *version)
{
	const size_t width = 2 * sizeof(StreamNote);

	if (page->len % width != MLC_VERSION_LEN || strspn(page->str, "0123456789abcdef") != page->len ||
		!mlc_version_parse(page->str, MLC_VERSION_LEN, version))
		return false;
	for (size_t at = MLC_VERSION_LEN; at < page->len; at += width)
	{
		StreamNote	note;

		hex_decode(page->str + at, width, (char *) &note);
		remember(log, note);
	}
	return true;
}

static bool
read_record(MlcTarget *target)
{
	MlcReply   *record = mlc_target_call(target, mlc_call_streamed(target->server->ns, false, MLC_ANY_TURN));
	MlcStreamLog *log = target->stream_log;

	if (record == NULL)
		return false;
	mlc_pipeline_forget_refusal(target);
	if (log == NULL)
		log = target->stream_log = MemoryContextAlloc(target->context, sizeof(MlcStreamLog));
	else
		journal_destroy(log->journal);
	*log = (MlcStreamLog)
	{
		.journal = journal_create(target->context, 256, NULL),.prune_at = PRUNE_FROM
	};
	for (size_t i = 0; i < record->nelements; i++)
	{
		MlcVersion	version;

		if (!read_page(log, record->elements[i], &version))
		{
			mlc_target_fail(target, "mlcache's record of the event stream in this Redis is damaged.");
			return false;
		}
		if (i == 0)
			log->complete = log->highest = version.lsn;
	}
	return true;
}

/* The rules that get a "truncate" at a gap. */
static List *
streamed_rules(const MlcServer *server)
{
	List	   *rules = NIL;

	foreach_ptr(MlcRelayRule, rule, server->stream > 0 ? mlc_rulebook_all() : NIL)
	{
		if (rule->id > MLC_RULE_FREE && (rule->template || rule->tag_glob) && !rule->gone &&
			mlc_rulebook_names(rule, server->serverid))
			rules = lappend(rules, rule);
	}
	return rules;
}

bool
mlc_stream_resume(MlcTarget *target)
{
	MlcServer  *server = target->server;
	List	   *ids = NIL;
	MlcCall    *call;

	if (target->guest)
		return true;
	foreach_ptr(MlcRelayRule, rule, streamed_rules(server))
		ids = lappend(ids, psprintf("%d", rule->id));
	call = mlc_call_stream(server->ns, (int) server->stream, mlc_stream_is_at(target), target->frontier->applied, ids);
	return mlc_target_call(target, call) != NULL && (server->stream == 0 || read_record(target));
}

/* ---- appending ---- */

static MlcBatchEvent *
gap_event(MlcTarget *target, MlcRelayRule *rule, char *pattern)
{
	MlcBatchEvent *event = palloc0(sizeof(MlcBatchEvent));

	event->op = pattern ? MLC_OP_PATTERN : MLC_OP_TRUNCATE;
	event->rule = rule;
	event->key = pattern;
	event->keylen = pattern ? strlen(pattern) : 0;
	event->version = target->frontier->applied;
	return event;
}

/* These are the events of mlc_stream() in Lua.  As parcels they follow a stream that migrates. */
void
mlc_stream_queue_gap(MlcTarget *target)
{
	static MlcRelayRule no_rule = {.id = MLC_RULE_FREE};
	List	   *events = NIL;

	foreach_ptr(MlcRelayRule, rule, streamed_rules(target->server))
		events = lappend(events, gap_event(target, rule, NULL));
	events = lappend(events, gap_event(target, &no_rule, "*"));
	foreach_ptr(MlcParcel, parcel, mlc_plan_make(NIL, events, target->dialect->limits, false).parcels)
		target->dialect->queue(target, parcel);
}

static uint64
noted_rank(const MlcStreamLog *log, uint64 subject)
{
	StreamEntry *entry = journal_lookup(log->journal, subject);

	return entry ? entry->note.rank : 0;
}

/* Has the stream this event, or a later one that stands for it? */
static bool
is_covered(const MlcStreamLog *log, const MlcBatchEvent *event, StreamNote note)
{
	if (event->version.lsn > log->highest)
		return false;
	if (event->version.lsn <= log->complete || noted_rank(log, note.subject) >= note.rank)
		return true;
	return !mlc_batch_goes_last(event->op) && noted_rank(log, (uint32) event->rule->id) / 2 > event->version.lsn;
}

/*
 * Most events are of a key, later than all that was sent, and below the mark that their batch
 * will set.  They need no note.  A batch has no other event of that key.
 */
static bool
needs_no_note(const MlcBatchEvent *event, XLogRecPtr highest, MlcVersion end)
{
	if (event->op == MLC_OP_TRUNCATE || mlc_batch_goes_last(event->op))
		return false;
	return event->version.lsn > highest && event->version.lsn <= end.lsn;
}

/* Notes the event in the target's log, unless one of the logs covers it already. */
static bool
note_if_new(MlcTarget *target, List *logs, const MlcBatchEvent *event)
{
	StreamNote	note = {subject_of(event), rank_of(event)};

	foreach_ptr(MlcStreamLog, log, logs)
	{
		if (is_covered(log, event, note))
			return false;
	}
	remember(target->stream_log, note);
	return true;
}

List *
mlc_stream_admit(MlcTarget *target, List *events, MlcVersion end)
{
	List	   *logs = NIL;
	List	   *admitted = NIL;
	XLogRecPtr	highest = InvalidXLogRecPtr;

	if (MLC_FAULT_SKIP("relay-stream-once"))
		return events;
	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		if (other->server == target->server && mlc_target_is_live(other))
			logs = lappend(logs, other->stream_log);
	}
	foreach_ptr(MlcStreamLog, log, logs)
		highest = Max(highest, log->highest);
	foreach_ptr(MlcBatchEvent, event, events)
	{
		if (event->op == MLC_OP_FETCHED)
			continue;
		if (needs_no_note(event, Max(highest, target->stream_log->highest), end) || note_if_new(target, logs, event))
			admitted = lappend(admitted, event);
	}
	return admitted;
}

/* A page of the journal: the parcel's highest version, and its events above its mark.  Empty without any. */
static const char *
write_page(const MlcParcel *parcel)
{
	MlcVersion	highest = parcel->events[parcel->nevents - 1]->version;
	char	   *page;
	char	   *end;

	if (highest.lsn <= parcel->complete.lsn)
		return "";
	page = palloc(MLC_VERSION_LEN + 2 * sizeof(StreamNote) * parcel->nevents + 1);
	mlc_version_print(highest, page);
	end = page + MLC_VERSION_LEN;
	for (int i = parcel->nevents - 1; i >= 0 && parcel->events[i]->version.lsn > parcel->complete.lsn; i--)
	{
		StreamNote	note = {subject_of(parcel->events[i]), rank_of(parcel->events[i])};

		end += hex_encode((char *) &note, sizeof(note), end);
	}
	*end = '\0';
	return page;
}

void
mlc_stream_label(MlcTarget *target, List *parcels, MlcVersion end)
{
	MlcStreamLog *log = target->stream_log;

	end = mlc_version_later(end, target->frontier->applied);
	for (int i = 0; i < list_length(parcels); i++)
	{
		MlcParcel  *parcel = list_nth(parcels, i);

		if (parcel->kind != MLC_PARCEL_STREAM)
			continue;
		parcel->turn = ++log->turn;
		parcel->complete = end;

		/* The stream's parcels come last, in the order of their versions. */
		if (i + 1 < list_length(parcels))
		{
			MlcParcel  *next = list_nth(parcels, i + 1);

			parcel->complete.lsn = Min(end.lsn, next->events[0]->version.lsn - 1);
		}
		parcel->page = write_page(parcel);
		log->complete = Max(log->complete, parcel->complete.lsn);
	}
	log->highest = Max(log->highest, log->complete);
	if (log->journal->members >= log->prune_at)
		prune(log);
}

bool
mlc_stream_read(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR)
		return false;
	target->stream_log->answered = Max(target->stream_log->answered, reply->integer);
	return true;
}

void
mlc_stream_redirected(MlcTarget *target, MlcParcel *parcel)
{
	if (parcel->turn > 0)
		target->stream_log->turn--;
	parcel->turn = 0;
}

/* No commit ends one byte after another, so that position is free if nothing else has happened. */
MlcVersion
mlc_stream_version_after(MlcTarget *target, MlcVersion begun)
{
	MlcVersion	version = target->frontier->applied;

	version.lsn = Max(Max(version.lsn, target->stream_log->highest), begun.lsn + 1);
	return version;
}
