/*-------------------------------------------------------------------------
 *
 * depend/recording.c
 *	  What the loads under way in this session have read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "common/hashfn.h"
#include "depend/recording.h"
#include "depend/scope_check.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "rule/disabled.h"
#include "rule/inval.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/memutils.h"

#define MAX_TAGS 16384
#define RESERVE 100				/* values of one relation, for each fallback */
#define MAX_ROWS 2000			/* beside MAX_TAGS */

typedef struct Entry
{
	MlcReadTag	tag;
	MlcTagKinds kinds;
	int			values;			/* of a relation: how many are named */
	char		status;
} Entry;

#define SH_PREFIX tagtable
#define SH_ELEMENT_TYPE Entry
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
static uint64 begun = 0;

/* Why this transaction sees more, or less, than a cache may show; or NULL. */
static const MlcReason *
why_transaction(void)
{
	if (RecoveryInProgress())
		return mlc_reason(MLC_WHY_LOAD_ON_STANDBY);
	if (IsolationUsesXactSnapshot())
		return mlc_reason(MLC_WHY_LOAD_KEEPS_SNAPSHOT);
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return mlc_reason(MLC_WHY_LOAD_AFTER_WRITE);
	return mlc_disabled_refresh() ? mlc_reason(MLC_WHY_DISABLED) : NULL;
}

static MlcRecording *
begin(void)
{
	MemoryContext context = AllocSetContextCreate(TopTransactionContext, "mlcache recording", ALLOCSET_DEFAULT_SIZES);
	MlcRecording *recording = MemoryContextAllocZero(context, sizeof(MlcRecording));

	recording->outer = mlc_recording;
	recording->context = context;
	recording->depth = mlc_recording_depth;
	recording->serial = ++begun;
	recording->subxact = GetCurrentSubTransactionId();
	recording->tags = tagtable_create(context, 32, NULL);
	return recording;
}

MlcRecording *
mlc_recording_begin_stamped(MlcReasonCode (*stamped) (Relation relation))
{
	MlcRecording *recording = begin();

	recording->stamped = stamped;
	recording->meanings = mlc_inval_meanings;
	return mlc_recording = recording;
}

MlcRecording *
mlc_recording_begin_scoped(void)
{
	MlcRecording *recording = begin();

	recording->since = mlc_directory_since();

	/* DDL from before "since" must not stay unnoticed in a cached plan. */
	AcceptInvalidationMessages();
	recording->meanings = mlc_inval_meanings;

	/* Earlier plans do not list their objects (depend/object_tags.c). */
	if (!mlc_recording_was_used)
		ResetPlanCache();
	mlc_recording_was_used = true;
	recording->reader = mlc_scope_check_create(recording->context, &recording->scope);
	recording->refusal = why_transaction();
	return mlc_recording = recording;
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

/* Goes by the first bits of the name, so a few of other tables are kept too. */
static inline bool
keeps(const MlcRecording *recording, uint64 name)
{
	ListCell   *lc;

	foreach(lc, recording->only)
	{
		if ((name ^ mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc))) >> (64 - MLC_READTAG_RELATION_BITS) == 0)
			return true;
	}
	return recording->only == NIL && !mlc_recording_is_fetch(recording);
}

/* Returns NULL if there is no room.  Other entries may move. */
static Entry *
add_tag(MlcRecording *recording, uint64 name, uint64 columns)
{
	Entry	   *entry;
	bool		found;

	if (recording->tags->members - recording->rows >= MAX_TAGS)
	{
		if (recording->refusal == NULL)
			recording->refusal = mlc_reason(MLC_WHY_TOO_MANY_TAGS);
		return NULL;
	}
	entry = tagtable_insert(recording->tags, name, &found);
	entry->tag.columns = (found ? entry->tag.columns : 0) | columns;
	if (!found)
	{
		entry->values = 0;
		entry->kinds.schema = entry->kinds.untested = 0;
	}
	entry->kinds.untested |= recording->is_tested ? 0 : columns;
	return entry;
}

static bool
has_room(MlcRecording *recording, const uint64 *names, int count, int room)
{
	int			fresh = count;

	for (int i = 0; i < count && fresh > room; i++)
		fresh -= tagtable_lookup(recording->tags, names[i]) != NULL;
	return fresh <= Max(room, 0);
}

/* Returns how many of them were new. */
static int
add_names(MlcRecording *recording, const uint64 *names, int count, uint64 columns)
{
	uint32		before = recording->tags->members;

	for (int i = 0; i < count; i++)
		mlc_recording_add_to(recording, names[i], columns);
	return (int) (recording->tags->members - before);
}

bool
mlc_recording_fits(MlcRecording *recording, uint64 relation, const uint64 *names, int count, int fallback)
{
	const Entry *entry = tagtable_lookup(recording->tags, relation);
	int			most = MLC_FAULT_SKIP("record-room") ? 1 + 2 * fallback : MLC_RECORDING_VALUES + fallback * RESERVE;

	return has_room(recording, names, count, most - (entry ? entry->values : 0));
}

void
mlc_recording_add_values(MlcRecording *recording, uint64 relation, const uint64 *names, int count, uint64 columns)
{
	int			fresh = add_names(recording, names, count, columns);
	Entry	   *entry = fresh > 0 ? add_tag(recording, relation, columns) : NULL;

	if (entry != NULL)
		entry->values += fresh;
}

bool
mlc_recording_add_rows(MlcRecording *recording, uint64 relation, const uint64 *names, int count, uint64 columns)
{
	/*
	 * One for each kB of the directory, which refuses an entry that would
	 * take much of it.
	 */
	int			most = recording->stamped ? MAX_ROWS : Min(MAX_ROWS, mlc_read_set_size);

	if (!has_room(recording, names, count, most - recording->rows))
		return false;
	mlc_recording_add_to(recording, relation, columns);
	recording->rows += add_names(recording, names, count, columns);
	return true;
}

void
mlc_recording_add_to(MlcRecording *recording, uint64 name, uint64 columns)
{
	if (keeps(recording, name))
		add_tag(recording, name, columns);
}

static void
add_unforgiven(MlcRecording *recording, uint64 name, uint64 columns)
{
	Entry	   *entry = keeps(recording, name) ? add_tag(recording, name, columns) : NULL;

	if (entry != NULL)
		entry->kinds.untested |= entry->kinds.schema |= columns;
}

void
mlc_recording_add(uint64 name, uint64 columns)
{
	foreach_recording(recording)
		add_unforgiven(recording, name, columns);
}

void
mlc_recording_add_table(uint64 relation)
{
	mlc_recording_add(relation, MLC_COLUMNS_ALL);
	mlc_recording_add(mlc_readtag_rows(relation), MLC_COLUMNS_ALL);
	foreach_recording(recording)
	{
		if (!recording->stamped)
			continue;
		add_unforgiven(recording, mlc_readtag_logged(relation), MLC_COLUMNS_ALL);
		add_unforgiven(recording, mlc_readtag_unseen(relation), MLC_COLUMNS_ALL);
	}
}

void
mlc_recording_add_all_rows(uint64 relation, uint64 columns)
{
	foreach_recording(recording)
	{
		const Entry *entry = tagtable_lookup(recording->tags, relation);
		uint64		read = entry != NULL ? entry->tag.columns | columns : MLC_COLUMNS_ALL;

		add_unforgiven(recording, relation, read);
		mlc_recording_add_to(recording, mlc_readtag_rows(relation), read);
		if (!recording->stamped)
			continue;
		mlc_recording_add_to(recording, mlc_readtag_logged(relation), read);
		mlc_recording_add_to(recording, mlc_readtag_unseen(relation), read);
	}
}

MlcTagKinds
mlc_recording_kinds(MlcRecording *recording, uint64 name)
{
	const Entry *entry = tagtable_lookup(recording->tags, name);

	Assert(entry != NULL);
	return entry->kinds;
}

static void
refuse(MlcRecording *recording, const MlcReason *reason)
{
	if (reason == NULL || recording->refusal != NULL)
		return;
	if (recording->is_lenient && mlc_reason_kind(reason->code) == MLC_REASON_UNFOLLOWED)
		recording->has_unfollowed = true;
	else
		recording->refusal = mlc_reason_copy(recording->context, reason);
}

void
mlc_recording_refuse_one(MlcRecording *recording, const MlcReason *reason)
{
	if (recording->only == NIL)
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
	MlcReadTag *tags = MemoryContextAlloc(recording->context, sizeof(MlcReadTag) * recording->tags->members);
	tagtable_iterator iterator;
	const Entry *entry;

	tagtable_start_iterate(recording->tags, &iterator);
	for (*count = 0; (entry = tagtable_iterate(recording->tags, &iterator)) != NULL; ++*count)
		tags[*count] = entry->tag;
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
		add_tag(recording, mlc_readtag_entry(MyDatabaseId, load->inner + i * MLC_READ_KEY_LEN), MLC_COLUMNS_ALL);
	if (recording->refusal == NULL)
		recording->refusal = why_transaction();
	if (recording->refusal != NULL)
		return mlc_reason_copy(CurrentMemoryContext, recording->refusal);

	load->since = recording->since;
	load->tags = mlc_recording_tags(recording, &load->ntags);
	MLC_FAULT("recording-before-register");
	outcome = mlc_directory_register(load);
	recording->overtaken = outcome == MLC_REGISTER_CHANGED;
	return mlc_reason(reasons[outcome]);
}

char *
mlc_recording_key(const char *ns, const uint8 *key)
{
	/* Every hit comes here, and psprintf() is slow. */
	char	   *text = palloc(sizeof(MLC_READ_PREFIX ":") + strlen(ns) + (Size) 2 * MLC_READ_KEY_LEN);
	char	   *hex = stpcpy(stpcpy(stpcpy(text, MLC_READ_PREFIX), ns), ":");

	hex[hex_encode((const char *) key, MLC_READ_KEY_LEN, hex)] = '\0';
	return text;
}

void
mlc_recording_abort_subxact(SubTransactionId subxact)
{
	while (mlc_recording && mlc_recording->subxact >= subxact)
		mlc_recording_end(mlc_recording);
}
