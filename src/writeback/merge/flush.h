/*-------------------------------------------------------------------------
 *
 * writeback/merge/flush.h
 *	  What sessions, the flusher of their database and the launcher share.
 *
 * Times and positions in the queue are stamps of one clock, which never gives the
 * same stamp twice.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_FLUSH_H
#define MLC_MERGE_FLUSH_H

#include "postgres.h"

#include "shm/segment.h"

#define MLC_FLUSH_LANES 32
#define MLC_FLUSH_OPEN 64
#define MLC_FLUSH_WRITERS 64
#define MLC_FLUSH_DEFAULTS 32768	/* bytes */

/* How far the queue has been worked off.  Only the flusher writes it. */
typedef struct MlcFlushMark
{
	pg_atomic_uint64 emptied;	/* it holds nothing before this position */
	pg_atomic_uint64 shown;		/* the caches have heard of that, too */
} MlcFlushMark;

/*
 * Where a scan of the queue may begin.  Before its lane's position there are only
 * parked changes, and those of the transactions that were open.  See writeback/merge/horizon.h.
 */
typedef struct MlcFlushSweep
{
	int64		lanes[MLC_FLUSH_LANES];
	int			nopen;
	struct
	{
		TransactionId xid;
		int64		from;		/* it has no change before this position */
	}			open[MLC_FLUSH_OPEN];
} MlcFlushSweep;

typedef struct MlcFlushPending
{
	char		writer[160];	/* empty: this place is free */
	int64		keys;
	int64		oldest;
} MlcFlushPending;

typedef struct MlcFlushShared
{
	Oid			dbid;			/* under the lock */
	pg_atomic_uint32 pid;		/* the flusher claims it; 0: none runs */
	Latch	   *latch;			/* the flusher's own */
	pg_atomic_uint64 wanted;	/* anybody: when a flusher was last asked for */
	pg_atomic_uint32 wanted_by; /* anybody: the last transaction that asked */
	pg_atomic_uint64 retired;	/* flusher: when it found nothing to look
								 * after */
	pg_atomic_uint64 rounds;	/* flusher: how often it has been through its
								 * loop */
	pg_atomic_uint64 asked;		/* sessions: all before is wanted in the
								 * tables */
	pg_atomic_uint64 tried;		/* flusher: all before is disposed of, or
								 * stuck */
	pg_atomic_uint64 served;	/* flusher: all before is disposed of */
	ConditionVariable progress; /* broadcast when these two move */
	pg_atomic_uint64 backlog;	/* anybody: changes in the queue, roughly;
								 * signed */
	pg_atomic_uint64 deleter;	/* anybody: the highest full xid that has
								 * deleted a row */
	pg_atomic_uint64 finished;	/* anybody: when COMMIT PREPARED last ended */
	pg_atomic_uint32 sweeps;	/* flusher: odd while it writes the next */
	MlcFlushSweep sweep;
	MlcFlushMark all;
	MlcFlushMark lanes[MLC_FLUSH_LANES];	/* by the id of the rule */
	MlcFlushPending pending[MLC_FLUSH_WRITERS]; /* under the lock */
} MlcFlushShared;

/* From _PG_init. */
extern void mlc_flush_init(void);

/* That of a relay's database, and that of this one. */
extern MlcFlushShared *mlc_flush_of(MlcRelayShared *relay);
extern MlcFlushShared *mlc_flush_here(void);

static inline MlcFlushMark *
mlc_flush_lane(int32 rule)
{
	return &mlc_flush_here()->lanes[rule % MLC_FLUSH_LANES];
}

/* Only the flusher sets it.  Neither call takes a lock. */
extern void mlc_flush_set_sweep(const MlcFlushSweep *sweep);
extern void mlc_flush_get_sweep(MlcFlushSweep *sweep);

/* Microseconds since 1970, later than any stamp given before. */
extern int64 mlc_flush_stamp(void);

/* The latest position that a key with this hash, or a similar one, was queued at. */
extern void mlc_flush_touch(uint32 hash, int64 position);
extern uint64 mlc_flush_touched(uint32 hash);

/*
 * Has this database's flusher started if it does not run.  It stays until the
 * present transaction has ended, since it may see none of its work before.
 */
extern void mlc_flush_want(void);

/* The server's own settings, for merge/owner.  The second returns a copy. */
extern void mlc_flush_set_defaults(const char *text, Size size);
extern char *mlc_flush_get_defaults(void);

/* How many flushers run, in other databases than this one. */
extern int	mlc_flush_count(void);

/*
 * Waits until the flusher has disposed of all that writers have now.  False: for
 * patience ms a writer was stuck, no flusher ran, or it waited for our locks.
 */
extern bool mlc_flush_await(int patience);

/* What a writer has pending, for mlcache.stat_writers.  oldest is a stamp, or 0. */
extern void mlc_flush_report(const char *writer, int64 keys, int64 oldest);

/* Returns a copy of all MLC_FLUSH_WRITERS places. */
extern MlcFlushPending *mlc_flush_pending(void);

#endif							/* MLC_MERGE_FLUSH_H */
