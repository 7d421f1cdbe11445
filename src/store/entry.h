/*-------------------------------------------------------------------------
 *
 * store/entry.h
 *	  Entries in L1 that are kept true by stamps: when one may be stored, and when served.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_ENTRY_H
#define MLC_STORE_ENTRY_H

#include "postgres.h"

#include "depend/recording.h"
#include "invalidate/stamps.h"
#include "model/siphash.h"
#include "store/miss_reasons.h"
#include "store/revalidate.h"

/* A varlena.  The tags are followed by its MlcRecheck and its clock, if any, and by its value. */
typedef struct MlcEntry
{
	int32		vl_len_;
	uint16		ntags;			/* 0: the value is lists of store/vary.h */
	bool		open_ended;		/* a session's temporary objects could change
								 * what it reads */
	MlcTick		tick;			/* before its snapshot */
	int			recheck_size;
	uint32		clock_len;		/* aligned; 0: it has not read the clock */
	MlcReadTag	tags[FLEXIBLE_ARRAY_MEMBER];	/* sorted */
} MlcEntry;

#define mlc_entry_clock(entry) ((char *) &(entry)->tags[(entry)->ntags] + (entry)->recheck_size)
#define mlc_entry_value(entry) (mlc_entry_clock(entry) + (entry)->clock_len)
#define mlc_entry_end(entry) ((char *) (entry) + VARSIZE(entry))

typedef struct MlcEntryLoad
{
	MlcHash128	key;
	MlcHash128	settings;
	uint64		defined;		/* the serial of their list */
	uint32		generation;
	MlcTick		tick;
	bool		open_ended;		/* the caller sets it */
	int64		saving;			/* likewise: the ns that a hit saves */
	bool		dry_run;		/* likewise: it is judged, and not stored */
	bool		overtaken;		/* it was stored, but needs a recheck already */
	MlcRecording *recording;	/* the caller ends it */
	MlcRecheckLoad *statement;	/* NULL, unless it is a client's */
	List	   *read_settings;	/* their names, once it is stored */
} MlcEntryLoad;

/* Ticks from before this transaction began, and from before its first snapshot. */
extern MlcTick mlc_entry_catalogs_tick;
extern MlcTick mlc_entry_snapshot_tick;

/*
 * Copies the entry into the current context, and makes *key the one under which it would
 * lie.  The caller has seen the cache on since the statement took its snapshot.
 */
extern MlcEntryState mlc_entry_find(MlcHash128 *key, MlcEntry **entry);

/* Is the entry what this transaction would read now? */
extern MlcEntryState mlc_entry_judge(const MlcEntry *entry);

/* For one that is not: may it be served under mlcache.result_max_age?  See mlc_revalidate_forgives(). */
extern bool mlc_entry_is_recent(const MlcEntry *entry);

/* The names of the settings by which the entries of a statement's key vary. */
extern List *mlc_entry_settings(MlcHash128 key);

/*
 * False if this transaction may still use a function or type that is gone.  A load reads the
 * catalogs, so the session would hear of that in the middle of its statement, and fail.
 */
extern bool mlc_entry_may_load(void);

/* Is it certain that this transaction has heard of all DDL? */
extern bool mlc_entry_catalogs_are_current(void);

/* Before a session makes a plan that a load may run. */
extern void mlc_entry_prepare(void);

/* Opens the recording of a load.  Under READ COMMITTED that must take its snapshot afterwards. */
extern void mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key);

/* Returns NULL if the value is stored, or else why not.  Allocates in the current context. */
extern const MlcReason *mlc_entry_store(MlcEntryLoad *load, const char *value, int len);

#endif							/* MLC_STORE_ENTRY_H */
