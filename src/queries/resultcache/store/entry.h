/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/entry.h
 *	  Entries in L1 that are kept true by stamps: when one may be stored, and when served.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_ENTRY_H
#define MLC_STORE_ENTRY_H

#include "postgres.h"

#include "model/siphash.h"
#include "queries/recording/depend/recording.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "queries/resultcache/store/miss_reasons.h"
#include "queries/resultcache/store/revalidate.h"

/* A varlena.  The tags are followed by its MlcRecheck and its clock, if any, and by its value. */
typedef struct MlcEntry
{
	int32		vl_len_;
	uint16		ntags;			/* 0: the value is lists of
								 * queries/resultcache/store/vary.h */
	bool		open_ended;		/* a session's temporary objects could change
								 * what the statement reads */
	uint8		saving_log2;	/* a hit saves at least 2 to this power of ns */
	MlcTick		tick;			/* read before the load's snapshot */
	int			recheck_size;	/* bytes; 0: there is no MlcRecheck */
	uint32		clock_len;		/* bytes, aligned; 0: the clock was not read */
	MlcReadTag	tags[FLEXIBLE_ARRAY_MEMBER];	/* sorted */
} MlcEntry;

#define mlc_entry_clock(entry) ((char *) &(entry)->tags[(entry)->ntags] + (entry)->recheck_size)
#define mlc_entry_value(entry) (mlc_entry_clock(entry) + (entry)->clock_len)
#define mlc_entry_end(entry) ((char *) (entry) + VARSIZE(entry))

/* An entry with the way that leads to it. */
typedef struct MlcFoundEntry
{
	MlcEntry   *entry;			/* or NULL */
	MlcHash128	key;			/* under which it lies or would lie */
	const char *vary;			/* its list of
								 * queries/resultcache/store/vary.h, or NULL */
} MlcFoundEntry;

/* A run whose result is to be stored. */
typedef struct MlcEntryLoad
{
	/* Set by mlc_entry_begin(). */
	MlcHash128	key;			/* of the statement, before
								 * queries/resultcache/store/vary.c extends it */
	MlcHash128	settings;		/* mlc_key_settings() at the start */
	uint64		defined;		/* the serial of the list of settings */
	uint32		generation;		/* mlc_mode_generation() at the start */
	MlcTick		tick;			/* read before the snapshot */
	MlcRecording *recording;	/* the caller ends the recording */

	/* Set by the caller. */
	bool		open_ended;		/* see MlcEntry */
	bool		dry_run;		/* judge the result, but store nothing */
	bool		keeps_stale;	/* store it even if a write has overtaken it */
	int64		saving;			/* the ns that a hit saves */
	MlcRecheckLoad *statement;	/* NULL, except for a client's statement */

	/* Set by mlc_entry_store(). */
	bool		overtaken;		/* the entry is out of date already */
	MlcFoundEntry made;			/* the entry without its value */
	List	   *read_settings;	/* names of the settings that were read */
} MlcEntryLoad;

/* Ticks from before this transaction began, and from before its first snapshot. */
extern MlcTick mlc_entry_catalogs_tick;
extern MlcTick mlc_entry_snapshot_tick;

/*
 * Looks up a statement's entry and judges it.  Sets *entry to a copy in the
 * current context, or to NULL, and *key to the key under which the entry lies
 * or would lie.  The caller must have seen the cache on since the statement
 * took its snapshot.
 */
extern MlcEntryState mlc_entry_find(MlcHash128 *key, MlcEntry **entry);

/* The same, for a caller who may inherit from the entry. */
extern MlcEntryState mlc_entry_find_varied(MlcHash128 key, MlcFoundEntry *found);

/*
 * Do the stamps and the ring know of every commit that is visible?  A standby first reads as
 * much WAL as a hit of the entry is worth.
 */
extern bool mlc_entry_stamps_are_complete(const MlcEntry *entry);

/*
 * Returns MLC_ENTRY_GOOD if the entry is what this transaction would read now,
 * or else what stands in the way.  May run a recheck.
 */
extern MlcEntryState mlc_entry_judge(const MlcEntry *entry);

/*
 * May an entry that is not good be served under mlcache.result_max_age?  This
 * can claim the reload; see mlc_revalidate_forgives().
 */
extern bool mlc_entry_is_recent(const MlcEntry *entry);

/* What a maximum age would do for an entry in this state.  For advice only. */
extern MlcAgeEffect mlc_entry_age_effect(const MlcEntry *entry, MlcEntryState state);

/* The names of the settings by which the entries of a statement's key vary. */
extern List *mlc_entry_settings(MlcHash128 key);

/*
 * False if this transaction may still use a function or type that is gone.  A
 * load reads the catalogs, so the session would hear of that in the middle of
 * its statement, and fail.
 */
extern bool mlc_entry_may_load(void);

/* Is it certain that this transaction has heard of all DDL? */
extern bool mlc_entry_catalogs_are_current(void);

/* Readies the session for loads.  Call this before making a plan that a load may run. */
extern void mlc_entry_prepare(void);

/*
 * Fills *load and opens its recording.  Under READ COMMITTED the load must
 * take its snapshot afterwards, so that it sees every commit up to its tick.
 */
extern void mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key);

/* Makes a load that has just begun depend on all that an entry does, whose value it will use. */
extern void mlc_entry_inherit(MlcEntryLoad *load, const MlcFoundEntry *from);

/*
 * Stores the value of a finished load.  Returns NULL, or the reason for
 * refusing the value.  Allocates in the current context.
 */
extern const MlcReason *mlc_entry_store(MlcEntryLoad *load, const char *value, int len);

#endif							/* MLC_STORE_ENTRY_H */
