/*-------------------------------------------------------------------------
 *
 * queries/shared/directory.c
 *	  Which entries carry which tags, for all databases.
 *
 * A load knows its tags only at its end, and a commit may have been decoded by then.
 * So the relay notes each name in a ring before it looks for entries, and a load is
 * registered only if none of its tags is in the ring since it began.  Either the
 * relay finds the entry, or the load finds the name.
 *
 * An entry leaves only with a commit, and that is logged in a second ring.  A relay
 * that decodes the commit again finds its removals there (queries/watch/readsets.c).
 *
 * Locks: one of its own, a leaf.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/area.h"
#include "base/fault.h"
#include "base/guc.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "queries/shared/directory.h"
#include "queries/shared/postings.h"
#include "shm/segment.h"
#include "utils/timestamp.h"

#define RELATIONS (1 << MLC_READTAG_RELATION_BITS)
#define RING_SHARE 16			/* of the memory, for each of the two rings */
#define MIN_SIZE ((Size) 64 * 1024)
#define MAX_OF_KEY 256			/* registrations of one key */
#define PATIENCE 1000			/* ms that a relay has to begin evicting */
#define NAMES_A_CALL 1024		/* that are looked up under one hold of the
								 * lock */

/* The Bloom filter of dropped roles errs once in a hundred times after 10,000 names. */
#define ROLE_BITS (128 * 1024)
#define ROLE_PROBES 3

/* Eviction begins when less than an eighth is free, and frees a 32nd. */
#define LOW_WATER (directory->index.ncells / 8)
#define HIGH_WATER (LOW_WATER + directory->index.ncells / 32)

typedef struct DirectoryDatabase
{
	Oid			dbid;
	bool		followed;		/* its relay has watched tables and a slot */
	bool		crowded;		/* its relay is to evict */
	TimestampTz crowded_at;		/* when it was asked, or has last evicted */
	uint64		unseen;			/* its first name that may not be visible; 0:
								 * none */
	uint64		floor;			/* loads from before are refused */
	XLogRecPtr	last_removed;
	XLogRecPtr	forgotten;		/* the last commit that the log has lost */
	TransactionId roles_xid;	/* has changed roles in another database */
	MlcIndexQueue queue;
	MlcDirectoryState state;
	int64		outcomes[MLC_REGISTER_UNFOLLOWED + 1];
	int64		evicted;
} DirectoryDatabase;

typedef struct Directory
{
	LWLock	   *lock;
	MlcIndex	index;
	uint64		named;			/* the position of the next name; from 1 */
	uint64		nnames;
	MlcReadTag *names;			/* a ring */
	uint64		named_at[RELATIONS];	/* the last position of each relation */
	uint64		logged;
	uint64		nlog;
	MlcReadRemoval *log;		/* a ring */
	DirectoryDatabase databases[MLC_MAX_RELAYS];
	uint8		dropped_roles[ROLE_BITS / BITS_PER_BYTE];
} Directory;

static Directory *directory = NULL;

static Size
directory_size(void)
{
	return mlc_read_set_size == 0 ? 0 : MAXALIGN(sizeof(Directory)) + Max((Size) mlc_read_set_size * 1024, MIN_SIZE);
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	char	   *rest = (char *) memory + MAXALIGN(sizeof(Directory));
	Size		size = directory_size() - MAXALIGN(sizeof(Directory));
	Size		ring = size / RING_SHARE;

	directory = memory;
	directory->lock = &locks->lock;
	directory->named = 1;
	directory->nnames = ring / sizeof(MlcReadTag);
	directory->names = (MlcReadTag *) rest;
	directory->nlog = ring / sizeof(MlcReadRemoval);
	directory->log = (MlcReadRemoval *) (rest + ring);
	mlc_postings_init(&directory->index, rest + 2 * ring, size - 2 * ring);
}

void
mlc_directory_init(void)
{
	static MlcArea area = {.name = "mlcache read sets",.tranche = "mlcache_read_sets",.attach = attach};

	area.on_demand = directory_size();
	if (area.on_demand > 0)
		mlc_area_want(&area);
}

/* Takes the lock, unless there is no directory or no relay. */
static DirectoryDatabase *
lock_database(LWLockMode mode)
{
	MlcRelayShared *relay = directory ? mlc_segment_my_relay() : NULL;

	if (relay == NULL)
		return NULL;
	LWLockAcquire(directory->lock, mode);
	return &directory->databases[relay - mlc_shared->relays];
}

static uint8
number_of(const DirectoryDatabase *database)
{
	return (uint8) (database - directory->databases);
}

static bool
is_followed(const DirectoryDatabase *database)
{
	return database->dbid == MyDatabaseId && database->followed;
}

static const uint8 *
key_of(uint32 entry)
{
	return directory->index.cells[directory->index.cells[entry].entry.key].key.bytes;
}

static void
note_name(DirectoryDatabase *database, uint64 name, uint64 columns)
{
	if (database->unseen == 0)
		database->unseen = directory->named;
	directory->named_at[name >> (64 - MLC_READTAG_RELATION_BITS)] = directory->named;
	directory->names[directory->named++ % directory->nnames] = (MlcReadTag)
	{
		name, columns
	};
}

static void
refuse_loads(DirectoryDatabase *database)
{
	note_name(database, 0, 0);
	database->floor = directory->named;
}

/* Drops up to so many entries.  False: none is left. */
static bool
drop_entries(DirectoryDatabase *database, uint32 most)
{
	for (; most > 0 && database->queue.oldest != 0; most--)
		mlc_postings_remove(&directory->index, &database->queue, database->queue.oldest);
	return database->queue.oldest != 0;
}

/* ---- sessions ---- */

uint64
mlc_directory_since(void)
{
	DirectoryDatabase *database = lock_database(LW_SHARED);
	uint64		since = 0;

	if (database == NULL)
		return 0;
	if (is_followed(database))
		since = database->unseen != 0 && !MLC_FAULT_SKIP("directory-unseen") ? database->unseen : directory->named;
	LWLockRelease(directory->lock);
	return since;
}

/* Where the ring does not reach back, any change of one of the load's relations counts. */
static bool
was_named(const MlcRegistration *load)
{
	bool		touched = false;

	for (int i = 0; i < load->ntags; i++)
		touched |= directory->named_at[load->tags[i].name >> (64 - MLC_READTAG_RELATION_BITS)] >= load->since;
	if (!touched)
		return false;
	if (directory->named - load->since > directory->nnames)
		return !MLC_FAULT_SKIP("directory-wrapped");
	for (uint64 position = load->since; position < directory->named; position++)
	{
		const MlcReadTag *named = &directory->names[position % directory->nnames];
		const MlcReadTag *tag = bsearch(named, load->tags, load->ntags, sizeof(MlcReadTag), mlc_readtag_compare);

		if (tag && (tag->columns & named->columns) != 0)
			return true;
	}
	return false;
}

/* May the hit of an inner entry have been older than a commit that has been looked up? */
static bool
lost_inner(const DirectoryDatabase *database, const MlcRegistration *load)
{
	uint64		first = directory->logged - Min(directory->logged, directory->nlog);

	if (load->ninner == 0)
		return false;
	if (Max(database->forgotten, database->state.purged) > load->applied)
		return true;
	for (Size i = 0; i < (Size) load->ninner; i++)
		if (mlc_postings_by_key(&directory->index, number_of(database), load->inner + i * MLC_READ_KEY_LEN, 0) == 0)
			return true;
	for (uint64 at = directory->logged; database->last_removed > load->applied && at > first; at--)
	{
		const MlcReadRemoval *removal = &directory->log[(at - 1) % directory->nlog];
		MlcReadTag	tag = {mlc_readtag_entry(MyDatabaseId, removal->key), 0};

		if (removal->dbid != MyDatabaseId)
			continue;
		if (removal->commit <= load->applied)
			break;
		if (bsearch(&tag, load->tags, load->ntags, sizeof(MlcReadTag), mlc_readtag_compare))
			return true;
	}
	return false;
}

static void
ask_to_evict(DirectoryDatabase *database)
{
	if (!database->crowded)
		database->crowded_at = GetCurrentTimestamp();
	database->crowded = true;
	mlc_segment_wake(&mlc_shared->relays[number_of(database)]);
}

static DirectoryDatabase *
largest_database(void)
{
	DirectoryDatabase *largest = directory->databases;

	for (int i = 1; i < MLC_MAX_RELAYS; i++)
		if (directory->databases[i].queue.cells > largest->queue.cells)
			largest = &directory->databases[i];
	return largest;
}

/* Drops its entries without removing them.  Its relay purges before it applies any more. */
static void
take_room(DirectoryDatabase *database)
{
	database->state.lost = true;
	refuse_loads(database);
	(void) drop_entries(database, PG_UINT32_MAX);
}

/*
 * Dropped databases give way first, and then the one with the most entries.  That
 * loses them all if its relay does not evict, as when its Redis is away.
 */
static bool
has_room(const DirectoryDatabase *database, uint32 cells)
{
	DirectoryDatabase *largest;

	for (int i = 0; i < MLC_MAX_RELAYS && directory->index.nfree < LOW_WATER + cells; i++)
		if (directory->databases[i].queue.entries > 0 && directory->databases[i].dbid != mlc_shared->relays[i].dbid &&
			!MLC_FAULT_SKIP("directory-dropped"))
			take_room(&directory->databases[i]);
	if (directory->index.nfree >= LOW_WATER + cells)
		return true;
	largest = largest_database();
	ask_to_evict(largest);
	if (directory->index.nfree < cells && largest != database &&
		TimestampDifferenceExceeds(largest->crowded_at, GetCurrentTimestamp(), PATIENCE) &&
		!MLC_FAULT_SKIP("directory-stalled"))
		take_room(largest);
	return directory->index.nfree >= cells;
}

/*
 * A key may be registered by several loads, and then goes with the tags of any.
 * None replaces another, since nobody knows whose fill Redis has taken.
 */
static MlcRegistered
add_entry(DirectoryDatabase *database, const MlcRegistration *load)
{
	MlcIndex   *index = &directory->index;
	uint64		digest = mlc_postings_digest(load->tags, load->ntags);
	uint32		cells = MLC_INDEX_CELLS(load->ntags) + MLC_INDEX_TEXT_CELLS(load->textlen);
	uint32		entry = 0;
	int			others = 0;

	while ((entry = mlc_postings_by_key(index, number_of(database), load->key, entry)) != 0 &&
		   index->cells[index->cells[entry].entry.key].key.digest != digest)
	{
		if (++others < MAX_OF_KEY)
			continue;
		index->cells[entry].entry.doomed = true;
		mlc_postings_move(index, &database->queue, entry, false);
		ask_to_evict(database);
		return MLC_REGISTER_FULL;
	}
	if (entry != 0)
		mlc_postings_move(index, &database->queue, entry, !index->cells[entry].entry.doomed);
	else if (cells <= LOW_WATER && has_room(database, cells))
	{
		entry = mlc_postings_add(index, &database->queue, number_of(database), load->key, load->tags, load->ntags);
		if (load->text)
			mlc_postings_set_text(index, &database->queue, entry, load->text, load->textlen);
	}
	else
		return MLC_REGISTER_FULL;
	index->cells[entry].entry.query = load->query;
	index->cells[entry].entry.page |= load->page;
	return MLC_REGISTERED;
}

MlcRegistered
mlc_directory_register(const MlcRegistration *load)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);
	MlcRegistered outcome;

	if (database == NULL)
		return MLC_REGISTER_UNFOLLOWED;
	if (!is_followed(database) || load->since == 0)
		outcome = MLC_REGISTER_UNFOLLOWED;
	else if (load->since < database->floor || (was_named(load) && !MLC_FAULT_SKIP("directory-named")) ||
			 lost_inner(database, load))
		outcome = MLC_REGISTER_CHANGED;
	else
		outcome = add_entry(database, load);
	database->outcomes[outcome]++;
	LWLockRelease(directory->lock);
	return outcome;
}

void
mlc_directory_stat(MlcDirectoryStat *stat)
{
	DirectoryDatabase *database = lock_database(LW_SHARED);

	memset(stat, 0, sizeof(*stat));
	if (directory == NULL)
		return;
	stat->budget = (int64) (directory->index.ncells * sizeof(MlcIndexCell));
	stat->used = stat->budget - (int64) (directory->index.nfree * sizeof(MlcIndexCell));
	if (database == NULL)
		return;
	if (database->dbid == MyDatabaseId)
	{
		stat->used_here = (int64) (database->queue.cells * sizeof(MlcIndexCell));
		stat->entries = database->queue.entries;
		stat->evicted = database->evicted;
		memcpy(stat->outcomes, database->outcomes, sizeof(stat->outcomes));
	}
	LWLockRelease(directory->lock);
}

void
mlc_directory_reset_stat(void)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);

	if (database == NULL)
		return;
	memset(database->outcomes, 0, sizeof(database->outcomes));
	database->evicted = 0;
	LWLockRelease(directory->lock);
}

/* ---- the relay ---- */

MlcDirectoryState *
mlc_directory_follow(bool watched, bool has_slot)
{
	static MlcDirectoryState without = {.lost = true};
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);

	if (database == NULL)
		return &without;
	if (database->dbid != MyDatabaseId)
	{
		(void) drop_entries(database, PG_UINT32_MAX);
		*database = (DirectoryDatabase)
		{
			.dbid = MyDatabaseId,.floor = directory->named,.state.lost = true
		};
	}
	database->followed = watched && (has_slot || database->followed);
	LWLockRelease(directory->lock);
	return &database->state;
}

void
mlc_directory_name(const char *names, uint32 count, uint64 columns)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);

	if (database == NULL)
		return;
	for (Size i = 0; i < count; i++)
	{
		uint64		name;

		memcpy(&name, names + i * sizeof(name), sizeof(name));
		note_name(database, name, columns);
	}
	LWLockRelease(directory->lock);
}

static void
log_removal(DirectoryDatabase *database, const MlcReadRemoval *removal)
{
	MlcReadRemoval *slot = &directory->log[directory->logged % directory->nlog];

	for (int i = 0; directory->logged >= directory->nlog && i < MLC_MAX_RELAYS; i++)
		if (directory->databases[i].dbid == slot->dbid)
			directory->databases[i].forgotten = Max(directory->databases[i].forgotten, slot->commit);
	*slot = *removal;
	directory->logged++;
	database->last_removed = removal->commit;
}

/* Removes the entry and the others of its key. */
static MlcReadRemoval
remove_key(DirectoryDatabase *database, uint32 entry, XLogRecPtr commit, StringInfo texts)
{
	MlcIndex   *index = &directory->index;
	MlcReadRemoval removal = {.commit = commit,.dbid = database->dbid,.query = index->cells[entry].entry.query};

	memcpy(removal.key, key_of(entry), MLC_READ_KEY_LEN);
	removal.document = index->cells[entry].entry.document;
	if (removal.document)
	{
		mlc_postings_append_text(index, entry, texts);
		appendStringInfoChar(texts, '\0');
	}
	while ((entry = mlc_postings_by_key(index, number_of(database), removal.key, 0)) != 0)
	{
		removal.page |= index->cells[entry].entry.page;
		mlc_postings_remove(index, &database->queue, entry);
	}
	log_removal(database, &removal);
	return removal;
}

int
mlc_directory_remove(const char **names, uint32 *count, uint64 columns, XLogRecPtr commit, MlcReadRemoval *removals,
					 StringInfo texts)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);
	int			removed = 0;

	if (database == NULL)
	{
		*count = 0;
		return 0;
	}
	for (int looked = 0; *count > 0 && removed < MLC_REMOVALS && looked < NAMES_A_CALL; looked++)
	{
		uint64		name;
		uint32		entry;

		memcpy(&name, *names, sizeof(name));
		entry = mlc_postings_by_tag(&directory->index, name, columns);

		/* Two databases share a name only by a collision of hashes. */
		if (entry != 0 && directory->index.cells[entry].entry.database != number_of(database))
		{
			DirectoryDatabase *other = &directory->databases[directory->index.cells[entry].entry.database];

			other->state.lost = true;
			mlc_postings_remove(&directory->index, &other->queue, entry);
			ask_to_evict(other);
		}
		else if (entry != 0)
			removals[removed++] = remove_key(database, entry, commit, texts);
		else
		{
			*names += sizeof(name);
			(*count)--;
		}
	}
	LWLockRelease(directory->lock);
	return removed;
}

/* Without the lock: a request that is missed is seen in the next turn. */
bool
mlc_directory_is_crowded(void)
{
	return directory && directory->databases[mlc_relay - mlc_shared->relays].crowded;
}

int
mlc_directory_evict(XLogRecPtr commit, MlcReadRemoval *removals, StringInfo texts)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);
	bool		largest;
	int			removed = 0;

	if (database == NULL)
		return 0;
	largest = largest_database() == database;
	while (removed < MLC_REMOVALS && database->queue.oldest != 0 &&
		   (directory->index.cells[database->queue.oldest].entry.doomed ||
			(largest && directory->index.nfree < HIGH_WATER)))
		removals[removed++] = remove_key(database, database->queue.oldest, commit, texts);
	database->crowded = removed > 0;
	database->evicted += removed;
	database->crowded_at = GetCurrentTimestamp();
	LWLockRelease(directory->lock);
	return removed;
}

void
mlc_directory_interrupt(void)
{
	DirectoryDatabase *database = lock_database(LW_EXCLUSIVE);

	if (database == NULL)
		return;
	refuse_loads(database);
	LWLockRelease(directory->lock);
}

void
mlc_directory_purge(void)
{
	DirectoryDatabase *database;
	bool		more = true;

	mlc_directory_interrupt();
	while (more && (database = lock_database(LW_EXCLUSIVE)) != NULL)
	{
		more = drop_entries(database, MLC_REMOVALS);
		LWLockRelease(directory->lock);
	}
}

void
mlc_directory_seen(void)
{
	DirectoryDatabase *database;

	if (directory == NULL || directory->databases[mlc_relay - mlc_shared->relays].unseen == 0 ||
		(database = lock_database(LW_EXCLUSIVE)) == NULL)
		return;
	database->unseen = 0;
	LWLockRelease(directory->lock);
}

MlcReadRemoval *
mlc_directory_log(XLogRecPtr start, int *count, XLogRecPtr *forgotten)
{
	DirectoryDatabase *database = lock_database(LW_SHARED);
	MlcReadRemoval *removals = NULL;

	*count = 0;
	*forgotten = InvalidXLogRecPtr;
	if (database == NULL)
		return NULL;
	*forgotten = database->forgotten;
	if (database->last_removed > start)
	{
		uint64		kept = Min(directory->logged, directory->nlog);

		removals = palloc_extended(sizeof(MlcReadRemoval) * kept, MCXT_ALLOC_HUGE);
		for (uint64 at = directory->logged - kept; at < directory->logged; at++)
			if (directory->log[at % directory->nlog].dbid == MyDatabaseId &&
				directory->log[at % directory->nlog].commit > start)
				removals[(*count)++] = directory->log[at % directory->nlog];
	}
	LWLockRelease(directory->lock);
	return removals;
}

void
mlc_directory_tell_roles(TransactionId xid)
{
	if (directory == NULL)
		return;
	LWLockAcquire(directory->lock, LW_EXCLUSIVE);
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		if (!directory->databases[i].followed || directory->databases[i].dbid == MyDatabaseId)
			continue;
		directory->databases[i].roles_xid = xid;
		mlc_segment_wake(&mlc_shared->relays[i]);
	}
	LWLockRelease(directory->lock);
}

/* Returns whether the filter had the name before. */
static bool
probe_role(const char *name, bool add)
{
	bool		found = true;

	if (directory == NULL)
		return false;
	LWLockAcquire(directory->lock, LW_EXCLUSIVE);
	for (int i = 0; i < ROLE_PROBES; i++)
	{
		uint64		bit = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), i) % (uint64) ROLE_BITS;
		uint8	   *byte = &directory->dropped_roles[bit / BITS_PER_BYTE];
		uint8		mask = (uint8) (1U << (bit % BITS_PER_BYTE));

		found &= (*byte & mask) != 0;
		if (add)
			*byte |= mask;
	}
	LWLockRelease(directory->lock);
	return found;
}

void
mlc_directory_drop_role(const char *name)
{
	(void) probe_role(name, true);
}

bool
mlc_directory_had_role(const char *name)
{
	return probe_role(name, false);
}

TransactionId
mlc_directory_roles_told(TransactionId handled)
{
	DirectoryDatabase *database = lock_database(TransactionIdIsValid(handled) ? LW_EXCLUSIVE : LW_SHARED);
	TransactionId xid;

	if (database == NULL)
		return InvalidTransactionId;
	if (TransactionIdIsValid(handled) && database->roles_xid == handled)
		database->roles_xid = InvalidTransactionId;
	xid = database->roles_xid;
	LWLockRelease(directory->lock);
	return xid;
}
