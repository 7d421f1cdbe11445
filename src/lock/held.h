/*-------------------------------------------------------------------------
 *
 * lock/held.h
 *	  Which locks this session holds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_HELD_H
#define MLC_LOCK_HELD_H

#include "postgres.h"

#include "lib/ilist.h"
#include "lock/registry.h"
#include "nodes/pg_list.h"
#include "utils/hsearch.h"

/* A lock that Redis forgot, or that the clock says it may have forgotten. */
#define MLC_ERRCODE_LOCK_LOST MAKE_SQLSTATE('M', 'L', '0', '0', '1')

typedef struct MlcHeld
{
	char		name[MLC_LOCK_NAME_LEN];	/* hash key */
	MlcLockCell *cell;
	bool		shared;
	bool		granted;		/* its token has been drawn */
	bool		told;			/* an error has said that it is lost */
	int			sessions;		/* how often for the session */
	dlist_node	node;			/* among the session's, while sessions > 0 */
	HTAB	   *members;		/* of lock/members.c; NULL: it comes from no
								 * escalation */
	int			released;		/* members, since it tried to give the path
								 * back */
	int			former_path;	/* length of the path that has stood for it;
								 * 0: none */
	int			level;			/* nest level of the transaction's; 0: none */
	int64		first_token;	/* its own, or the oldest that it took over */
	TimestampTz asked_in;		/* start of the statement that last asked
								 * Redis */
} MlcHeld;

/* All of them, to walk over; NULL before mlc_held_begin(). */
extern HTAB *mlc_held;

static inline bool
mlc_held_any(void)
{
	return unlikely(mlc_held != NULL) && hash_get_num_entries(mlc_held) > 0;
}

/* ERROR if a lock has been lost, or if the transaction has taken one and is to be prepared. */
extern void mlc_held_before_commit(bool prepare);

/* Releases the locks of the transaction or subtransaction, or hands them to its parent. */
extern void mlc_held_end(void);
extern void mlc_held_end_subxact(bool committed);

/* Before each request for a lock. */
extern void mlc_held_begin(void);

/* NULL: it holds none of this name. */
extern MlcHeld *mlc_held_find(const char *name);

/* The lock on a path above name that holds it, too; NULL: none. */
extern MlcHeld *mlc_held_cover(const char *name);

/*
 * A new one with a pending cell.  It is the transaction's until it is granted, so whatever
 * ends the statement ends it too.  *start and errors: as mlc_registry_claim().
 */
extern MlcHeld *mlc_held_add(const char *name, bool shared, bool is_alias, int64 ttl, bool *start);

/* It has been taken, for the transaction or the session. */
extern void mlc_held_grant(MlcHeld *lock, int64 token, bool xact);

/* The token must have been drawn while the lock was held. */
extern void mlc_held_set_token(MlcHeld *lock, int64 token);

/* Once more for the session, or for the transaction if it is not its yet. */
extern void mlc_held_enter(MlcHeld *lock, bool xact);

/* Once less for the session, and tells Redis if that ends it.  ERROR ML001 if it had been lost. */
extern void mlc_held_leave(MlcHeld *lock);

/* Ends it, and leaves Redis to the keeper.  The transaction's part in the lock manager stays. */
extern void mlc_held_drop(MlcHeld *lock);

/* Ends the locks that DISCARD ALL or pg_advisory_unlock_all() has taken away.  Callable at commit. */
extern void mlc_held_reconcile(void);

/* ERROR ML001. */
extern void mlc_held_report_lost(const char *name);

/*
 * Asks Redis, in one round trip, whether it still has these locks (of MlcHeld),
 * and marks the others as lost.  Where it does not answer, a lock counts as held
 * until its ttl is over.
 */
extern void mlc_held_verify(List *locks);

/* Verifies it; ERROR ML001 if it has been lost. */
extern void mlc_held_check(MlcHeld *lock);

/* The same for what is done row by row: asks Redis once a statement. */
extern void mlc_held_check_once(MlcHeld *lock);

/* Is this transaction known to work for the holder of a lock? */
extern bool mlc_held_or_fenced(void);

#endif							/* MLC_LOCK_HELD_H */
