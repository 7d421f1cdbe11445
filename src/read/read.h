/*-------------------------------------------------------------------------
 *
 * read/read.h
 *	  What all kinds of read share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_READ_H
#define MLC_READ_READ_H

#include "postgres.h"

#include "l1/l1.h"
#include "lib/ilist.h"
#include "model/version.h"
#include "session/link.h"

/* Where a value came from. */
typedef enum MlcSource
{
	MLC_FROM_NOWHERE,			/* the key was NULL */
	MLC_FROM_L1,
	MLC_FROM_L2,
	MLC_FROM_STALE,				/* what was removed, while somebody else loads */
	MLC_FROM_LOAD,				/* the row, and the cache was filled with it */
	MLC_FROM_ROW				/* the row; nothing was cached */
} MlcSource;

/* What a read may not be older than. */
typedef struct MlcBound
{
	bool		has_version;
	MlcVersion	version;
	bool		met;			/* by whatever its server gives from now on */
	bool		awaited;		/* the relay has been waited for in vain */
	bool		has_age;
	int64		age;			/* ms */
} MlcBound;

/* How far a read has come. */
typedef enum MlcReadState
{
	MLC_READ_ASK,				/* Redis is to be asked */
	MLC_READ_LEASE,				/* we load and fill */
	MLC_READ_ROW,				/* we load */
	MLC_READ_BUSY,				/* another session loads; we come back to it */
	MLC_READ_DONE
} MlcReadState;

/* What read/lease.c keeps of a read.  It begins all zeros. */
typedef struct MlcReadLease
{
	bool		is_held;
	bool		has_yielded;	/* to another session, and has looked again */
	bool		has_line;		/* did L1 have one when it gave the ticket? */
	dlist_node	node;			/* among those that the session holds */
	uint64		key;			/* its hash */
	int64		began;			/* ms; 0: the loader has not run */
	int32		took;			/* ms */
	uint64		round;			/* of its own load (read/flight.h) */
	uint64		awaited_round;	/* of another session's; 0: none yet */
	int64		seen_running;	/* ms; when that load was last seen to run */
} MlcReadLease;

typedef struct MlcRead
{
	const char *key;			/* the caller's; NULL: no key */
	uint32		keylen;

	/* the answer */
	text	   *value;			/* NULL: there is no such row */
	MlcSource	source;
	MlcVersion	lo;				/* no older; lsn 0 where it is not known */

	/* on the way */
	MlcReadState state;
	MlcRule    *rule;
	uint64		rules_seen;		/* mlc_rule_changes before the rule was found */
	XLogRecPtr	own_commit;		/* mlc_read_own_commit() before the first look */
	MlcLink    *link;
	MlcL1Ticket ticket;
	const char *token;			/* of the lease */
	MlcVersion	applied;		/* as the lease said */
	MlcVersion	applying;
	bool		moved;			/* another node of the cluster has it */
	int64		busy;			/* ms that somebody else's lease lasts */
	int64		pttl;			/* ms that the entry lives; -1: for ever */
	bool		own;			/* what was loaded may be cached */
	bool		impatient;		/* do not wait for another session's lease */
	MlcReadLease lease;

	/* where rule is NULL, for the result of a query (queries/read/result.h) */
	int64		ttl;			/* ms; 0: none */
	uint32		query;			/* a hash of its text */

	/* Makes the call that replaces both the look and mlc_get; or NULL. */
	struct MlcCall *(*question) (struct MlcRead *read, const char *token);
} MlcRead;

/* Is a recording open?  A hit reads no table, so it would add no tags. */
extern bool mlc_read_is_recorded(void);

/* Must this transaction see more, or less, than a cache shows? */
extern bool mlc_read_bypasses(void);

/* Does the session hold a lock?  Then it must see all that has been committed. */
extern bool mlc_read_is_locked(void);

/* The session has committed changes that caches show only once they are delivered.  Callable at commit. */
extern void mlc_read_note_commit(XLogRecPtr end);

/* The end of the last such commit, or InvalidXLogRecPtr if the server has passed it.  Ask before reading there. */
extern XLogRecPtr mlc_read_own_commit(Oid serverid);

/* Is the relay so late that L1 may serve only strong keys?  Redis keeps its own deadline. */
extern bool mlc_read_l1_has_lapsed(Oid serverid);

/* What a lock or the bound's version demands of a free key; InvalidXLogRecPtr if it is delivered. */
extern XLogRecPtr mlc_read_owed(MlcBound *bound);

/* May whoever reads this free key hold a lock?  Such a reader gets the value or an error. */
extern bool mlc_read_is_for_holder(const char *key, uint32 keylen);

/*
 * For a free key, which has no row to fall back on: waits until Redis has that position.
 * Raises 55000 if the relay is too late and the reader may hold a lock.
 */
extern void mlc_read_await(const char *key, uint32 keylen, XLogRecPtr owed, MlcBound *bound);

/* A bound that demands this one's version, if any, and lsn. */
extern const MlcBound *mlc_read_raise_bound(const MlcBound *bound, XLogRecPtr lsn);

/* Has the server all that is older than the bound's age?  May wait a moment for that. */
extern bool mlc_read_young_enough(const MlcBound *bound, Oid serverid);

/* Before the first look: raises 22023 for a version that is yet to come, and sets "met". */
extern void mlc_read_check_bound(MlcBound *bound, Oid serverid);

/* Does content that is no older than version meet the bound? */
static inline bool
mlc_read_new_enough(const MlcBound *bound, MlcVersion version)
{
	return bound == NULL || !bound->has_version || bound->met ||
		mlc_version_compare(version, bound->version) >= 0;
}

/* What a snapshot taken before this call can have seen at most. */
extern MlcVersion mlc_read_end_of_wal(void);

/* How this session's last read went; of several keys, the last one. */
extern void mlc_read_set_last(MlcSource source, MlcVersion lo);
extern void mlc_read_last(MlcSource *source, MlcVersion *lo);

#endif							/* MLC_READ_READ_H */
