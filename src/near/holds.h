/*-------------------------------------------------------------------------
 *
 * near/holds.h
 *	  The holds that this server has granted, in shared memory.
 *
 * Times are milliseconds of mlc_clock_ms().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_HOLDS_H
#define MLC_NEAR_HOLDS_H

#include "postgres.h"

#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/lwlock.h"

#define MLC_MAX_DIRECTORIES 64	/* servers with near caches, of all databases */
#define MLC_MAX_SEATS 4096		/* near caches of all of them */

/* In the order of the columns of mlcache.stat_near. */
typedef enum MlcNearCounter
{
	MLC_NEAR_GRANTS,
	MLC_NEAR_INVALIDATIONS,
	MLC_NEAR_ACKNOWLEDGEMENTS,
	MLC_NEAR_WAITS,				/* commits that had holders to wait for */
	MLC_NEAR_TIMEOUTS,			/* those that waited for the end of a hold */
	MLC_NEAR_WAITED				/* us, of all waits */
} MlcNearCounter;

#define MLC_NEAR_COUNTERS (MLC_NEAR_WAITED + 1)

/* What is known of the directory in one server. */
typedef struct MlcDirectory
{
	Oid			dbid;
	Oid			serverid;
	bool		wanted;			/* the relay has asked for a granter */
	pid_t		pid;			/* of the granter; 0: none runs */
	int64		number;			/* by which Redis names it */
	int64		until;			/* no hold lasts longer */
	bool		revoked;		/* a commit has not found it: no more grants */
	int64		listens_until;	/* the granter counts as in touch with Redis */
	int64		bytes;			/* that it takes in Redis */
	ConditionVariable heard;	/* broadcast after acknowledgements */
	pg_atomic_uint64 counters[MLC_NEAR_COUNTERS];
} MlcDirectory;

/* One cache.  Its place is taken by another only after its hold is over. */
typedef struct MlcSeat
{
	int64		number;			/* never given twice; see mlc_holds_seat() */
	MlcDirectory *directory;	/* NULL: Redis has been told to forget it */
	int64		until;
	int64		acked;			/* the last message that it has acknowledged */
	char		name[64];
} MlcSeat;

/* All fields but the atomic ones are under the lock, which is a leaf. */
typedef struct MlcHolds
{
	LWLock	   *lock;
	pg_atomic_uint32 ndirectories;	/* places ever used */
	int64		last_seat;
	MlcDirectory directories[MLC_MAX_DIRECTORIES];
	MlcSeat		seats[MLC_MAX_SEATS];
} MlcHolds;

extern MlcHolds *mlc_holds;

/* From _PG_init. */
extern void mlc_holds_init(void);

/* The entry of a server of this database, or NULL.  The caller has the lock. */
extern MlcDirectory *mlc_holds_directory(Oid serverid);

/* The seat with this number, or NULL.  The caller has the lock. */
extern MlcSeat *mlc_holds_seat(int64 number);

/* For the relay: a cache waits for a hold at this server.  Never throws. */
extern void mlc_holds_want(Oid serverid);

/*
 * Notes a hold of so many ms, before the cache hears of it.  seat is 0 for a new
 * cache.  Returns its seat, or 0 if it gets no hold.
 */
extern int64 mlc_holds_grant(MlcDirectory *directory, int64 seat, const char *name,
							 int length);

/* Notes an acknowledgement.  PG_INT64_MAX says that the cache has left. */
extern void mlc_holds_acknowledge(MlcDirectory *directory, int64 seat, int64 message);

/* Frees the seats whose holds are over, and returns how many it put into seats. */
extern int	mlc_holds_expire(MlcDirectory *directory, int64 seats[MLC_MAX_SEATS]);

/* Sets the counters of this database to zero. */
extern void mlc_holds_reset_stats(void);

static inline void
mlc_holds_count(MlcDirectory *directory, MlcNearCounter counter, int64 n)
{
	pg_atomic_fetch_add_u64(&directory->counters[counter], n);
}

/* How long a hold may last by our clock, if that of its cache runs 5 % slower. */
static inline int
mlc_holds_with_drift(int length)
{
	return length + length / 20 + 2;
}

#endif							/* MLC_NEAR_HOLDS_H */
