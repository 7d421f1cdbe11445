/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/recording.c
 *	  What the loads under way in this session have read.
 *
 * A recording collects the tags that one load depends on, each with a mask of columns, and the
 * first reason to refuse the load.  Loads nest, so the open recordings form a stack.  The number
 * of tags is limited: a caller that finds no room for fine tags takes coarser ones, and past
 * MAX_TAGS the load is refused.
 *
 * Locks: only those that queries/shared/directory.c takes.  Must not: drop a tag for lack of room without
 * refusing the load or telling the caller.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "common/hashfn.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope_check.h"
#include "rule/disabled.h"
#include "rule/inval.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/memutils.h"

/* The most tags of one recording, not counting those of returned rows. */
#define MAX_TAGS 16384
#define MAX_ROW_TAGS 2000

/* Room beyond MLC_RECORDING_VALUES; see mlc_recording_fits(). */
#define VALUES_PER_FALLBACK 100

typedef struct RecordedTag
{
	MlcReadTag	tag;			/* with all columns that were read */
	MlcTagKinds kinds;			/* subsets of those columns */
	int			values;			/* in a relation's tag: its number of value
								 * tags */
	char		status;			/* for simplehash */
} RecordedTag;

#define SH_PREFIX tagtable
#define SH_ELEMENT_TYPE RecordedTag
#define SH_KEY_TYPE uint64
#define SH_KEY tag.name
#define SH_HASH_KEY(tb, key) murmurhash32((uint32) ((key) ^ (key) >> 32))
#define SH_EQUAL(tb, a, b) ((a) == (b))
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"
#include "utils/plancache.h"

MlcRecording *mlc_recording = NULL;
int			mlc_recording_depth = 0;
bool		mlc_recording_was_used = false;
static uint64 last_serial = 0;

/* Why this transaction sees more, or less, than a cache may show; or NULL. */
static const MlcReason *
transaction_refusal(void)
{
	if (RecoveryInProgress())
		return mlc_reason(MLC_WHY_LOAD_ON_STANDBY);
	if (IsolationUsesXactSnapshot())
		return mlc_reason(MLC_WHY_LOAD_KEEPS_SNAPSHOT);
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return mlc_reason(MLC_WHY_LOAD_AFTER_WRITE);
	if (mlc_disabled_refresh())
		return mlc_reason(MLC_WHY_DISABLED);
	return NULL;
}

/* The caller pushes the recording onto the stack once nothing more can fail. */
static MlcRecording *
create_recording(MlcRecordingKind kind)
{
	MemoryContext context = AllocSetContextCreate(TopTransactionContext, "mlcache recording",
												  ALLOCSET_DEFAULT_SIZES);
	MlcRecording *recording = MemoryContextAllocZero(context, sizeof(MlcRecording));

	recording->kind = kind;
	recording->outer = mlc_recording;
	recording->context = context;
	recording->depth = mlc_recording_depth;
	recording->serial = ++last_serial;
	recording->subxact = GetCurrentSubTransactionId();
	recording->tags = tagtable_create(context, 32, NULL);
	return recording;
}

MlcRecording *
mlc_recording_begin_stamped(MlcReasonCode (*relation_obstacle) (Relation relation))
{
	MlcRecording *recording = create_recording(MLC_RECORDING_RESULT);

	recording->relation_obstacle = relation_obstacle;
	recording->meanings = mlc_inval_meanings;
	mlc_recording = recording;
	return recording;
}

void
mlc_recording_prepare(void)
{
	/*
	 * Earlier plans do not list their objects
	 * (queries/recording/depend/object_tags.c).
	 */
	if (!mlc_recording_was_used)
		ResetPlanCache();
	mlc_recording_was_used = true;
}

MlcRecording *
mlc_recording_begin_scoped(void)
{
	MlcRecording *recording = create_recording(MLC_RECORDING_READ_SET);

	recording->since = mlc_directory_since();

	/* DDL from before "since" must not stay unnoticed in a cached plan. */
	AcceptInvalidationMessages();
	recording->meanings = mlc_inval_meanings;

	mlc_recording_prepare();
	recording->scope_check = mlc_scope_check_create(recording->context, &recording->scope);
	recording->refusal = transaction_refusal();
	mlc_recording = recording;
	return recording;
}

void
mlc_recording_end(MlcRecording *recording)
{
	for (MlcRecording **link = &mlc_recording; *link != NULL; link = &(*link)->outer)
	{
		if (*link == recording)
		{
			*link = recording->outer;
			MemoryContextDelete(recording->context);
			return;
		}
	}
}

void
mlc_recording_start_over(MlcRecording *recording)
{
	tagtable_reset(recording->tags);
	recording->rows = 0;
	recording->refusal = NULL;
}

/*
 * Does the recording want this tag?  A document wants only the tags of some tables.  A tag holds
 * just the high bits of its table's hash, so a few of other tables are kept too.
 */
static inline bool
keeps_tag(const MlcRecording *recording, uint64 tag)
{
	ListCell   *lc;

	foreach(lc, recording->only)
	{
		uint64		table = mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc));
		uint64		differing_bits = (tag ^ table) >> (64 - MLC_READTAG_RELATION_BITS);

		if (differing_bits == 0)
			return true;
	}
	return recording->kind != MLC_RECORDING_DOCUMENT && !mlc_recording_is_fetch(recording);
}

/*
 * Adds a tag, or more columns to a known one, and returns its entry.  Other entries may move.
 * If there is no room, refuses the recording and returns NULL.
 */
static RecordedTag *
add_tag(MlcRecording *recording, uint64 tag, uint64 columns)
{
	RecordedTag *entry;
	bool		found;

	if (recording->tags->members - recording->rows >= MAX_TAGS)
	{
		if (recording->refusal == NULL)
			recording->refusal = mlc_reason(MLC_WHY_TOO_MANY_TAGS);
		return NULL;
	}
	entry = tagtable_insert(recording->tags, tag, &found);
	if (!found)
	{
		entry->tag.columns = 0;
		entry->values = 0;
		entry->kinds.schema = 0;
		entry->kinds.untested = 0;
	}
	entry->tag.columns |= columns;
	if (!recording->is_tested)
		entry->kinds.untested |= columns;
	Assert((entry->kinds.untested & ~entry->tag.columns) == 0);
	return entry;
}

/* Are at most "room" of these tags new to the recording?  A negative "room" counts as 0. */
static bool
has_room(MlcRecording *recording, const uint64 *tags, int count, int room)
{
	int			new_tags = count;

	for (int i = 0; i < count && new_tags > room; i++)
	{
		if (tagtable_lookup(recording->tags, tags[i]) != NULL)
			new_tags--;
	}
	return new_tags <= Max(room, 0);
}

/* Returns how many of the tags were new. */
static int
add_tags(MlcRecording *recording, const uint64 *tags, int count, uint64 columns)
{
	uint32		before = recording->tags->members;

	for (int i = 0; i < count; i++)
		mlc_recording_add_to(recording, tags[i], columns);
	return (int) (recording->tags->members - before);
}

bool
mlc_recording_fits(MlcRecording *recording, uint64 relation, const uint64 *tags, int count,
				   int fallback)
{
	const RecordedTag *entry = tagtable_lookup(recording->tags, relation);
	int			room = MLC_RECORDING_VALUES + fallback * VALUES_PER_FALLBACK;

	if (MLC_FAULT_SKIP("record-room"))
		room = 1 + 2 * fallback;
	if (entry != NULL)
		room -= entry->values;
	return has_room(recording, tags, count, room);
}

void
mlc_recording_add_values(MlcRecording *recording, uint64 relation, const uint64 *tags, int count,
						 uint64 columns)
{
	int			new_tags = add_tags(recording, tags, count, columns);
	RecordedTag *entry;

	Assert(new_tags >= 0);
	if (new_tags == 0)
		return;
	entry = add_tag(recording, relation, columns);
	if (entry != NULL)
		entry->values += new_tags;
}

bool
mlc_recording_add_rows(MlcRecording *recording, uint64 relation, const uint64 *tags, int count,
					   uint64 columns)
{
	int			limit = MAX_ROW_TAGS;

	/*
	 * The directory refuses an entry that would take much of its space, so
	 * allow one row for each kB.
	 */
	if (!mlc_recording_is_stamped(recording))
		limit = Min(limit, mlc_read_set_size);

	if (!has_room(recording, tags, count, limit - recording->rows))
		return false;
	mlc_recording_add_to(recording, relation, columns);
	recording->rows += add_tags(recording, tags, count, columns);
	return true;
}

void
mlc_recording_add_to(MlcRecording *recording, uint64 tag, uint64 columns)
{
	if (keeps_tag(recording, tag))
		add_tag(recording, tag, columns);
}

/* Adds a tag whose invalidation no recheck and no maximum age forgives. */
static void
add_strict_tag(MlcRecording *recording, uint64 tag, uint64 columns)
{
	RecordedTag *entry;

	if (!keeps_tag(recording, tag))
		return;
	entry = add_tag(recording, tag, columns);
	if (entry == NULL)
		return;
	entry->kinds.schema |= columns;
	entry->kinds.untested |= entry->kinds.schema;
}

void
mlc_recording_add(uint64 tag, uint64 columns)
{
	foreach_recording(recording)
		add_strict_tag(recording, tag, columns);
}

void
mlc_recording_add_table(uint64 relation)
{
	mlc_recording_add(relation, MLC_COLUMNS_ALL);
	mlc_recording_add(mlc_readtag_rows(relation), MLC_COLUMNS_ALL);
	foreach_recording(recording)
	{
		if (!mlc_recording_is_stamped(recording))
			continue;
		add_strict_tag(recording, mlc_readtag_logged(relation), MLC_COLUMNS_ALL);
		add_strict_tag(recording, mlc_readtag_unseen(relation), MLC_COLUMNS_ALL);
		add_strict_tag(recording, mlc_readtag_unseen_in(relation, InvalidOid), MLC_COLUMNS_ALL);
	}
}

void
mlc_recording_add_all_rows(uint64 relation, uint64 columns)
{
	foreach_recording(recording)
	{
		const RecordedTag *entry = tagtable_lookup(recording->tags, relation);
		uint64		read = MLC_COLUMNS_ALL;

		if (entry != NULL)
			read = entry->tag.columns | columns;

		add_strict_tag(recording, relation, read);
		mlc_recording_add_to(recording, mlc_readtag_rows(relation), read);
		if (!mlc_recording_is_stamped(recording))
			continue;
		mlc_recording_add_to(recording, mlc_readtag_logged(relation), read);
		mlc_recording_add_to(recording, mlc_readtag_unseen(relation), read);
		mlc_recording_add_to(recording, mlc_readtag_unseen_in(relation, InvalidOid), read);
	}
}

void
mlc_recording_relax(MlcRecording *recording, uint64 tag)
{
	RecordedTag *entry = tagtable_lookup(recording->tags, tag);

	if (entry != NULL)
		entry->kinds.schema = 0;
}

MlcTagKinds
mlc_recording_kinds(MlcRecording *recording, uint64 tag)
{
	const RecordedTag *entry = tagtable_lookup(recording->tags, tag);

	Assert(entry != NULL);
	Assert((entry->kinds.schema & ~entry->kinds.untested) == 0);
	return entry->kinds;
}

/* Keeps the first reason.  A lenient recording only notes a read that cannot be followed. */
static void
refuse(MlcRecording *recording, const MlcReason *reason)
{
	if (reason == NULL || recording->refusal != NULL)
		return;
	if (mlc_recording_is_lenient(recording) && mlc_reason_kind(reason->code) == MLC_REASON_UNFOLLOWED)
		recording->has_unfollowed = true;
	else
		recording->refusal = mlc_reason_copy(recording->context, reason);
}

void
mlc_recording_refuse_one(MlcRecording *recording, const MlcReason *reason)
{
	/* A document's scope and ttl were judged when it was attached. */
	if (recording->kind != MLC_RECORDING_DOCUMENT)
		refuse(recording, reason);
}

void
mlc_recording_refuse_for(const MlcReason *reason)
{
	foreach_recording(recording)
		refuse(recording, reason);
}

void
mlc_recording_refuse(MlcReasonCode code,...)
{
	va_list		arguments;

	va_start(arguments, code);
	mlc_recording_refuse_for(mlc_reason_va(code, arguments));
	va_end(arguments);
}

MlcReadTag *
mlc_recording_tags(MlcRecording *recording, int *count)
{
	Size		size = sizeof(MlcReadTag) * recording->tags->members;
	MlcReadTag *tags = MemoryContextAlloc(recording->context, size);
	tagtable_iterator iterator;

	*count = 0;
	tagtable_start_iterate(recording->tags, &iterator);
	for (;;)
	{
		const RecordedTag *entry = tagtable_iterate(recording->tags, &iterator);

		if (entry == NULL)
			break;
		tags[(*count)++] = entry->tag;
	}
	Assert((uint32) *count == recording->tags->members);
	qsort(tags, *count, sizeof(MlcReadTag), mlc_readtag_compare);
	return tags;
}

const MlcReason *
mlc_recording_register(MlcRecording *recording, MlcRegistration *load)
{
	static const MlcReasonCode reasons[] = {
		[MLC_REGISTERED] = MLC_WHY_NONE,
		[MLC_REGISTER_CHANGED] = MLC_WHY_OVERTAKEN,
		[MLC_REGISTER_FULL] = MLC_WHY_NO_ROOM_FOR_TAGS,
		[MLC_REGISTER_UNFOLLOWED] = MLC_WHY_NO_RELAY
	};
	MlcRegistered outcome;

	for (Size i = 0; i < (Size) load->ninner; i++)
	{
		uint64		inner = mlc_readtag_entry(MyDatabaseId, load->inner + i * MLC_READ_KEY_LEN);

		add_tag(recording, inner, MLC_COLUMNS_ALL);
	}

	/* The load itself may have written since the recording began. */
	if (recording->refusal == NULL)
		recording->refusal = transaction_refusal();
	if (recording->refusal != NULL)
		return mlc_reason_copy(CurrentMemoryContext, recording->refusal);

	load->since = recording->since;
	load->tags = mlc_recording_tags(recording, &load->ntags);
	MLC_FAULT("recording-before-register");
	outcome = mlc_directory_register(load);
	recording->overtaken = outcome == MLC_REGISTER_CHANGED;
	Assert((Size) outcome < lengthof(reasons));
	return mlc_reason(reasons[outcome]);
}

char *
mlc_recording_key(const char *ns, const uint8 *key)
{
	Size		hex_length = (Size) 2 * MLC_READ_KEY_LEN;
	char	   *text = palloc(sizeof(MLC_READ_PREFIX ":") + strlen(ns) + hex_length);
	char	   *end;

	/* Every hit comes here, and psprintf() is slow. */
	end = stpcpy(text, MLC_READ_PREFIX);
	end = stpcpy(end, ns);
	end = stpcpy(end, ":");
	end += hex_encode((const char *) key, MLC_READ_KEY_LEN, end);
	*end = '\0';
	return text;
}

void
mlc_recording_abort_subxact(SubTransactionId subxact)
{
	while (mlc_recording && mlc_recording->subxact >= subxact)
		mlc_recording_end(mlc_recording);
}
