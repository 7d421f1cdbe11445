/*-------------------------------------------------------------------------
 *
 * queries/shared/directory.h
 *	  Which entries carry which tags, for all databases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_DIRECTORY_H
#define MLC_QUERIES_SHARED_DIRECTORY_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "lib/stringinfo.h"
#include "model/readtag.h"

/* What the relay is told of an entry that has gone. */
typedef struct MlcReadRemoval
{
	XLogRecPtr	commit;
	uint8		key[MLC_READ_KEY_LEN];
	Oid			dbid;
	uint16		query;
	bool		page;
	bool		document;		/* its key begins with the id of the rule */
} MlcReadRemoval;

typedef struct MlcRegistration
{
	uint8		key[MLC_READ_KEY_LEN];
	uint16		query;			/* its number in the statistics; 0: none */
	bool		page;			/* HTTP caches may hold it */
	const char *text;			/* the key of a document, or NULL */
	uint32		textlen;
	uint64		since;			/* of mlc_directory_since() */
	int			ntags;
	MlcReadTag *tags;			/* sorted by name, each name once */

	/*
	 * Entries whose hits the load has used, after a lease with this
	 * "applied". Their mlc_readtag_entry() must be among the tags.
	 */
	int			ninner;
	const uint8 *inner;
	XLogRecPtr	applied;
} MlcRegistration;

typedef enum MlcRegistered
{
	MLC_REGISTERED,
	MLC_REGISTER_CHANGED,		/* what it read may have changed since */
	MLC_REGISTER_FULL,
	MLC_REGISTER_UNFOLLOWED
} MlcRegistered;

typedef struct MlcDirectoryStat
{
	int64		budget;			/* bytes for entries of all databases */
	int64		used;			/* by all databases */
	int64		used_here;
	int64		entries;		/* of this database, like all below */
	int64		outcomes[MLC_REGISTER_UNFOLLOWED + 1];	/* of registrations */
	int64		evicted;
} MlcDirectoryStat;

/* From _PG_init only. */
extern void mlc_directory_init(void);

/* ---- sessions, for their own database ---- */

/*
 * Called before a load takes its first snapshot: every commit that was named
 * before the position returned is visible.  0: no relay follows watched tables.
 */
extern uint64 mlc_directory_since(void);

/* From now on a commit that names one of the tags removes the key. */
extern MlcRegistered mlc_directory_register(const MlcRegistration *load);

extern void mlc_directory_stat(MlcDirectoryStat *stat);
extern void mlc_directory_reset_stat(void);

/* This committed transaction has changed roles.  Wakes the relays of other databases; never throws. */
extern void mlc_directory_tell_roles(TransactionId xid);

/* Notes the name of a dropped role, and tells whether a name may have been noted. */
extern void mlc_directory_drop_role(const char *name);
extern bool mlc_directory_had_role(const char *name);

/* ---- the relay ---- */

#define MLC_REMOVALS 256		/* that one call makes at most */

/* What outlives a relay.  Only the relay of the database uses it, but for "lost". */
typedef struct MlcDirectoryState
{
	bool		lost;			/* Redis may hold entries that are not here */
	XLogRecPtr	highest;		/* the last commit that has been looked up */
	XLogRecPtr	finished;		/* the same, once a server may have applied it */
	XLogRecPtr	purged;			/* the last commit that purges */
	XLogRecPtr	doubted;		/* any message up to here purges */
} MlcDirectoryState;

/* Says whether tables are watched, and returns the state of this database. */
extern MlcDirectoryState *mlc_directory_follow(bool watched, bool has_slot);

/* Notes the names for loads that are under way.  Comes before their removals. */
extern void mlc_directory_name(const char *names, uint32 count, uint64 columns);

/*
 * Removes and logs entries that carry one of the names, which need not be aligned.
 * Returns how many, and takes the names that it is done with off the front.
 * Appends the key of each document to texts, with a NUL.
 */
extern int	mlc_directory_remove(const char **names, uint32 *count, uint64 columns, XLogRecPtr commit,
								 MlcReadRemoval *removals, StringInfo texts);

/* Is the relay asked to make room?  mlc_directory_evict() does it, until it returns 0. */
extern bool mlc_directory_is_crowded(void);
extern int	mlc_directory_evict(XLogRecPtr commit, MlcReadRemoval *removals, StringInfo texts);

/* Drops all entries without logging them, and refuses the loads that are under way. */
extern void mlc_directory_purge(void);

/* Refuses the loads that are under way. */
extern void mlc_directory_interrupt(void);

/* The last transaction of mlc_directory_tell_roles(), unless that is handled; or invalid. */
extern TransactionId mlc_directory_roles_told(TransactionId handled);

/* All commits that have been named are visible. */
extern void mlc_directory_seen(void);

/*
 * The logged removals of commits after start, in order, in the current context.
 * Some of the commits up to *forgotten are no longer in the log.
 */
extern MlcReadRemoval *mlc_directory_log(XLogRecPtr start, int *count, XLogRecPtr *forgotten);

#endif							/* MLC_QUERIES_SHARED_DIRECTORY_H */
