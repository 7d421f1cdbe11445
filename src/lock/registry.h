/*-------------------------------------------------------------------------
 *
 * lock/registry.h
 *	  The locks that sessions of this server hold, in shared memory: where the
 *	  keeper finds what to renew and what to release.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_REGISTRY_H
#define MLC_LOCK_REGISTRY_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "port/atomics.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "utils/timestamp.h"

#define MLC_LOCK_NAME_LEN 256	/* with the terminator */
#define MLC_LOCK_OWNER_LEN 48
#define MLC_MAX_KEEPERS 64		/* databases with locks */
#define MLC_LOCK_POSITIONS 8192

/*
 * A copy in another Redis lives so many ms longer than its lock.  That gives the relay time
 * to find that a silent server is down, before a lock is lost for want of its copy.
 */
#define MLC_LOCK_COPY_GRACE 5000

typedef enum MlcLockState
{
	MLC_LOCK_VACANT,			/* in the free list */
	MLC_LOCK_PENDING,			/* its session is taking or releasing it */
	MLC_LOCK_HELD,
	MLC_LOCK_LOST,				/* held by its session, but not in Redis */
	MLC_LOCK_RELEASE			/* the keeper is to release it in Redis */
} MlcLockState;

/*
 * One lock of one session.  Its session writes everything while the state is
 * PENDING; then deadline and ttl (under the lock).  State: the session, but
 * from HELD to LOST and from RELEASE to VACANT, which the keeper does.  A session
 * that finds no free cell may take over one in the state RELEASE.
 */
typedef struct MlcLockCell
{
	pg_atomic_uint32 state;
	int			skip;			/* lock; cells up to the next vacant one */
	Oid			dbid;
	int			pid;
	Oid			role;			/* that took the lock */
	Oid			login;			/* of its session, which a policy may test */
	char		name[MLC_LOCK_NAME_LEN];
	char		owner[MLC_LOCK_OWNER_LEN];	/* in Redis */
	Oid			serverid;		/* the lock server that was asked */
	uint32		armings;		/* the keeper's, when all servers were last
								 * told */
	uint64		missed;			/* lock; that of the keeper's last errand */
	int64		serial;			/* of this acquisition, in Redis */
	bool		shared;
	bool		is_alias;		/* lock; see lock/pair.c */
	bool		xact;			/* ends with the transaction */
	int64		ttl;			/* ms */
	pg_atomic_uint64 token;		/* 0: not drawn yet */
	pg_atomic_uint64 deadline;	/* TimestampTz; Redis forgets it no sooner. 0:
								 * no Redis has it */
	pg_atomic_uint64 copied_until;	/* TimestampTz; no other armed Redis
									 * forgets it sooner */
	pg_atomic_uint64 kept_until;	/* TimestampTz; in the state RELEASE it is
									 * not taken over before */
} MlcLockCell;

/* A copy of a cell, to renew or release its lock while the cell may change. */
typedef struct MlcLockErrand
{
	MlcLockCell *cell;
	char		name[MLC_LOCK_NAME_LEN];
	char		owner[MLC_LOCK_OWNER_LEN];
	Oid			serverid;
	bool		shared;
	int64		serial;
	int64		ttl;			/* ms to renew it for; 0: release it */
	int			answer;			/* 1: done, 0: not held, -1: nobody knows */
	bool		lacks_copy;		/* another armed Redis did not answer */
	uint64		missed;			/* a bit for each of the relay's targets that
								 * is catching up and did not answer */
} MlcLockErrand;

/* The keeper of one database, and its range of fencing tokens. */
typedef struct MlcKeeper
{
	Oid			dbid;			/* lock; 0: free, its database was dropped */
	bool		in_use;			/* lock: the database has drawn tokens */
	bool		orphans;		/* lock: Redis may have locks without a cell */
	int64		checks;			/* lock; read without: of tokens, since old
								 * ones were looked for */
	bool		wanted;			/* lock: started, or being started */
	pid_t		pid;			/* lock */
	Latch	   *latch;			/* lock; read without */
	pg_atomic_uint64 next_look; /* keeper: TimestampTz, when it wakes */
	pg_atomic_uint64 program_at;	/* any session: mlc_clock_ms() of the last
									 * lock of a program, or 0 */
	pg_atomic_uint64 session_at;	/* likewise, of a session */
	pg_atomic_uint32 nheld;		/* any session: how many locks sessions hold */
	pg_atomic_uint32 armings;	/* relay: how often it has asked for copies */
	Oid			serverid;		/* any session sets it: the lock server, once
								 * a session has locked */
	bool		has_programs;	/* any session sets it: programs take locks */
	pg_atomic_uint64 barrier;	/* any session raises it: see lock/barrier.c */
	pg_atomic_uint64 followed;	/* likewise: near caches have passed this LSN */
	int64		token_next;		/* lock */
	int64		token_end;		/* lock; none left at token_next */
} MlcKeeper;

typedef struct MlcLockShared
{
	LWLock	   *lock;			/* a leaf */
	int			ncells;
	int			nused;			/* lock; the cells from here on have always
								 * been vacant */
	int			nclaimed[2];	/* lock; cells in use, by is_alias */
	int			first_vacant;	/* lock; ncells: none */
	bool		crowded;		/* launcher: idle keepers are to make room */
	pg_atomic_uint32 nkeepers;
	MlcKeeper	keepers[MLC_MAX_KEEPERS];
	pg_atomic_uint64 positions[MLC_LOCK_POSITIONS]; /* of lock/barrier.c */
	pg_atomic_uint64 by_holders[MLC_LOCK_POSITIONS];	/* of writes under locks */
	pg_atomic_uint32 holders[MLC_LOCK_POSITIONS][2];	/* exclusive and shared
														 * ones that are yet to
														 * raise the position */
	MlcLockCell cells[FLEXIBLE_ARRAY_MEMBER];
} MlcLockShared;

extern MlcLockShared *mlc_lock_shared;

/* Hooks for shared memory.  From _PG_init only. */
extern void mlc_registry_init(void);

/*
 * This database's keeper entry, claimed if need be.  ERROR 53400 when there
 * are too many.
 */
extern MlcKeeper *mlc_registry_keeper(void);

/* The same, but NULL for a database without locks. */
extern MlcKeeper *mlc_registry_find_keeper(void);

/*
 * A cell in state PENDING.  ERROR 53400 when all are held; for those of locks
 * that have ended it waits, a second at most.  *start: nobody has started a
 * keeper; the caller is to.
 */
extern MlcLockCell *mlc_registry_claim(MlcKeeper *keeper, bool is_alias, bool *start);

/* Fills an errand.  For the cell's session, or under the lock. */
extern void mlc_registry_errand(MlcLockCell *cell, int64 ttl,
								MlcLockErrand *errand);

/* Does the cell stand for the errand's acquisition?  Under the lock. */
extern bool mlc_registry_matches(MlcLockCell *cell, const MlcLockErrand *errand);

/* Updates copied_until after a renewal that was sent no earlier than "sent", and returns it. */
extern TimestampTz mlc_registry_note_copies(const MlcLockErrand *errand, TimestampTz sent);

/* Frees the entry and the cells of a database that has been dropped. */
extern void mlc_registry_forget(MlcKeeper *keeper);

/* mlc_registry_vacate() for who holds the lock exclusively. */
extern void mlc_registry_vacate_locked(MlcLockCell *cell);

/* The shortest ttl of a lock that is held in this database, in ms; INT_MAX if there is none. */
extern int64 mlc_registry_shortest_ttl(void);

/* Errands for the locks that the keeper has yet to release: this session's, or all of its database. */
extern List *mlc_registry_ended(bool of_all);

/* Vacates it, or hands it to the keeper if a Redis may have the lock.  Never throws. */
extern void mlc_registry_abandon(MlcLockCell *cell);

/* Wakes the keeper of this database.  Never throws; callable at commit. */
extern void mlc_registry_wake(void);

/* When a third of its ttl is over. */
static inline TimestampTz
mlc_registry_renewal(MlcLockCell *cell)
{
	return (TimestampTz) pg_atomic_read_u64(&cell->deadline) -
		cell->ttl * 1000 / 3 * 2;
}

/* Is it lost, by what the keeper says or by the clock? */
extern bool mlc_registry_is_lost(MlcLockCell *cell);

#endif							/* MLC_LOCK_REGISTRY_H */
