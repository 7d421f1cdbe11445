/*-------------------------------------------------------------------------
 *
 * shm/segment.h
 *	  The shared memory of mlcache: one fixed structure, made at start-up.
 *
 * Lock order: MlcShared.lock is a leaf; nothing else is taken under it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_SEGMENT_H
#define MLC_SHM_SEGMENT_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "model/redis_error.h"
#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "utils/timestamp.h"

#define MLC_MAX_RELAYS 64		/* databases with rules */
#define MLC_MAX_TARGETS 64		/* servers a database, masters of clusters
								 * each */
#define MLC_MAX_RULE_STATS 4096 /* rules with counters, all databases */
#define MLC_SPARE_RULE_STATS 256	/* cells that further rules share */
#define MLC_RELAY_IDLE 200		/* ms between the turns of a relay that nobody
								 * wakes */
#define MLC_ERROR_LEN 256
#define MLC_NODE_LEN 264		/* "host:port" of a master of a cluster */

typedef enum MlcTargetState
{
	MLC_TARGET_UNUSED,
	MLC_TARGET_DOWN,			/* not reached; retried with backoff */
	MLC_TARGET_CATCHUP,			/* delivering, not armed yet */
	MLC_TARGET_ARMED,
	MLC_TARGET_PAUSED,
	MLC_TARGET_GIVEN_UP			/* held too much WAL; purged on return */
} MlcTargetState;

/* Counters of the former masters of a cluster, which still count for the server. */
typedef struct MlcFormerCounts
{
	int64		invalidated;
	int64		updated;
	int64		skipped;
	int64		batches;
	int64		purges;
	int64		errors;
	int64		reconnects;
} MlcFormerCounts;

/* One server of one database.  Written by its relay only, under the lock. */
typedef struct MlcTargetStat
{
	Oid			serverid;
	MlcTargetState state;
	char		node[MLC_NODE_LEN]; /* "": no cluster, or not known yet */
	int			host_len;		/* node begins with the host */
	int			port;
	uint64		process;		/* see redis/endpoint.h; 0: not asked */
	TimeLineID	applied_tli;
	XLogRecPtr	applied_lsn;
	XLogRecPtr	refill_lsn;		/* the same, but for purges that wait for a
								 * refill */
	TimestampTz applied_commit; /* commit time of the last applied change */
	int64		events;			/* applied, after coalescing */
	int64		invalidated;
	int64		updated;		/* set by a versioned update or replicate */
	int64		skipped;		/* versioned and not newer, or already there */
	int64		batches;
	int64		purges;
	int64		errors;
	int64		reconnects;
	MlcFormerCounts former;
	uint64		closings;		/* so many of the relay's are over here */
	int64		repeat_due;		/* mlc_clock_ms() for the next repeated
								 * deletion; 0: none */
	bool		served;			/* this relay has had it armed */
	bool		obstructed;		/* it cannot serve all rules before some
								 * transaction ends */
	bool		clearing;		/* a new rule's keys cannot be cached yet */
	XLogRecPtr	catch_up_from;	/* where it stood when it was reached again */
	TimestampTz catch_up_at;	/* ... or since when it is to be reached */
	double		lag_ms;			/* oldest commit of a batch to applied */
	double		lag_ms_max;
	char		error[MLC_ERROR_LEN];	/* the last, without secrets */
	MlcRedisError error_kind;
	TimestampTz error_at;
} MlcTargetStat;

/* The fields of these names in MlcRelayShared, for one server and what L1 has copied from it. */
typedef struct MlcServerProgress
{
	Oid			serverid;
	XLogRecPtr	passed_lsn;
	TimestampTz fresh_at;
	int64		vouched_at;
} MlcServerProgress;

typedef enum MlcSleep
{
	MLC_SLEEP_NONE,
	MLC_SLEEP_IDLE,				/* until there is something to do */
	MLC_SLEEP_DOZE,				/* collects commits that concern no cache */
	MLC_SLEEP_NAP				/* collects all that is in no hurry */
} MlcSleep;

/* Why no relay delivers, in the order of gravity; see launch/disarmer.c. */
typedef enum MlcOutage
{
	MLC_OUTAGE_NONE,			/* one does, or will go on from its slot */
	MLC_OUTAGE_PROMOTED,		/* Redis may hold another timeline */
	MLC_OUTAGE_NO_DECODING		/* there is no slot, relays keep failing, or
								 * the SQL objects are outdated */
} MlcOutage;

/* One relay, that is one database with rules. */
typedef struct MlcRelayShared
{
	Oid			dbid;			/* lock; 0: free, its database was dropped */
	bool		wanted;			/* asks the launcher to start it; lock */
	bool		impossible;		/* it is needed, but wal_level is too low;
								 * lock */
	bool		outdated;		/* the relay waits for ALTER EXTENSION UPDATE;
								 * lock */
	bool		settled;		/* the relay found that it is needed; lock */
	bool		awaited;		/* an attach() has waited for the slot in vain */
	bool		ready;			/* the relay has its slot: later commits are
								 * delivered; lock */
	bool		retired;		/* the last relay left of its own accord; lock */
	bool		needs_monitor;	/* keys may be stale although no relay is
								 * wanted; the monitor clears it */
	bool		uninstalled;	/* the extension has been dropped; lock */
	bool		dropping;		/* DROP DATABASE waits for the workers; it
								 * sets, the launcher clears */
	bool		attended;		/* launcher: a worker has been started */
	bool		lacks_worker;	/* launcher: none is free for the relay */
	bool		lacks_monitor;	/* launcher: or for what stands beside it */
	bool		stores_free_keys;	/* any session sets it: set() or fetch()
									 * has been called */
	MlcOutage	outage;			/* launcher; lock */
	MlcOutage	disarmed_for;	/* disarmer: it is done with that; a relay
								 * that gets ready clears; lock */
	pg_atomic_uint32 holds;		/* transactions that are about to attach */
	pid_t		pid;			/* the relay itself; lock */
	TimestampTz began_at;		/* the same */
	Latch	   *latch;			/* the relay itself; lock; read without */
	pg_atomic_uint32 sleeping;	/* relay sets to an MlcSleep, whoever wakes it
								 * clears */
	pg_atomic_uint64 want_lsn;	/* highest commit end of any backend */
	pg_atomic_uint64 due_lsn;	/* the same, but for commits that concern no
								 * cache and that nobody awaits */
	pg_atomic_uint64 hurry_lsn; /* the same, but for commits that have done
								 * themselves what the relay is to do */
	pg_atomic_uint64 applied_lsn;	/* relay: minimum over its targets */
	pg_atomic_uint64 safe_lsn;	/* relay: every server without exception has
								 * applied all before; 0: unknown */
	pg_atomic_uint64 passed_lsn;	/* relay: the highest that safe_lsn has
									 * been */
	pg_atomic_uint64 live_lsn;	/* relay: as safe_lsn, of the servers that it
								 * reaches; the highest value if none */
	pg_atomic_uint64 away_since;	/* relay: since when it or a server is
									 * away; 0: none is */
	pg_atomic_uint64 fresh_at;	/* relay: safe_lsn covers all commits visible
								 * at this time; 0: unknown */
	pg_atomic_uint64 start_lsn; /* relay: the commits that want_lsn has not
								 * seen end before this; 0: unknown */
	pg_atomic_uint64 caught_up_at;	/* relay: mlc_clock_ms() up to which it
									 * has sent all commits, or of its last
									 * connect */
	pg_atomic_uint64 vouched_at;	/* relay: mlc_clock_ms() up to which L1
									 * has all removals of read sets */
	pg_atomic_uint32 tracker_calls; /* anybody adds one to ask for a tracker,
									 * which clears it when it has nothing to
									 * follow */
	Latch	   *tracker;		/* the tracker itself */
	pg_atomic_uint64 published_at;	/* tracker: what the publishers had
									 * committed at this time */
	pg_atomic_uint64 arrived_at;	/* was visible here at that one */
	pg_atomic_uint64 covered_lsn;	/* tracker: up to here the publisher sent
									 * all changes of cached tables */
	pg_atomic_uint64 stopped;	/* tracker: see mlc_subscription_stopped() */
	pg_atomic_uint32 generation;	/* bumped to make the relay reload */
	pg_atomic_uint32 hurry;		/* waiters want all changes now */
	pg_atomic_uint32 quiescing; /* the pid of a session in sql/quiesce.c */
	pg_atomic_uint64 quiet_lsn; /* relay, for that session: no work is left
								 * for the commits up to here */
	pg_atomic_uint32 reloads;	/* relay: replicas that are to be loaded again */
	pg_atomic_uint64 reloaded;	/* relay: how often there were none left */
	pg_atomic_uint64 refills_asked; /* relay: a server may lack replicated
									 * rows */
	pg_atomic_uint64 refill_rounds; /* refiller: it has got on so often */
	uint64		refills_seen;	/* refiller: so many it has dealt with; lock */
	TimestampTz refill_again_at;	/* refiller: one has failed; 0: none; lock */
	pid_t		refiller_pid;	/* the refiller itself; lock */
	pg_atomic_uint64 sweeps;	/* anybody: marks may have lost their owner */
	pg_atomic_uint64 closings;	/* anybody: commits that have closed a rule */
	pg_atomic_uint64 prepared;	/* strong transactions that began to PREPARE */
	pg_atomic_uint64 resolved;	/* relay: those of them that are over */
	bool		has_prepared;	/* relay alone: some were found prepared */
	TimeLineID	tli;			/* relay; lock */
	int64		transactions;	/* relay; lock */
	ConditionVariable progress; /* broadcast when applied_lsn or live_lsn
								 * moves, or a target changes its state */
	MlcTargetStat targets[MLC_MAX_TARGETS];

	/* Of several servers, the live ones.  Relay; lock. */
	int			nservers;
	MlcServerProgress servers[MLC_MAX_TARGETS];
} MlcRelayShared;

/* What readers count for a rule. */
typedef enum MlcRuleCounter
{
	MLC_RULE_HITS_L1,
	MLC_RULE_HITS_L2,
	MLC_RULE_MISSES,			/* the cache was asked, the row was read */
	MLC_RULE_BYPASSED,			/* the cache was not to be asked */
	MLC_RULE_FILLS,				/* that a Redis took */
	MLC_RULE_REFUSED			/* or did not take */
} MlcRuleCounter;

#define MLC_RULE_COUNTERS (MLC_RULE_REFUSED + 1)

/* Commits that give rows another meaning; sessions write it, see ddl/open_writers.c. */
typedef struct MlcRedefinitions
{
	pg_atomic_uint32 under_way;
	pg_atomic_uint64 ended_at;	/* of the last one, as a TimestampTz */
} MlcRedefinitions;

/* Counters of one rule; cells are claimed under the lock, freed with the database. */
typedef struct MlcRuleStat
{
	Oid			dbid;
	int32		rule;
	pg_atomic_uint64 events;	/* relay: decoded */
	pg_atomic_uint64 null_keys; /* changes skipped for a NULL in the key */
	pg_atomic_uint64 purges;
	pg_atomic_uint32 inheriting;	/* sessions: see rule/succession.c */
	pg_atomic_uint64 inherited_at;	/* the same */
	MlcRedefinitions redefinitions;
	pg_atomic_uint64 counters[MLC_RULE_COUNTERS];	/* readers; shm/stats.h */
} MlcRuleStat;

/* Which failover made the master that Sentinel names; see redis/sentinel.c. */
#define MLC_MAX_SENTINELS 64
typedef struct MlcSentinelEpoch
{
	pg_atomic_uint64 name;		/* a hash; 0: free; claimed once */
	pg_atomic_uint64 epoch;		/* anybody who asks a sentinel; grows */
} MlcSentinelEpoch;

/* The master that was last seen at an address; see redis/endpoint.c.  Lock. */
#define MLC_MAX_ENDPOINTS 256
#define MLC_ENDPOINT_EPOCHS 4096
typedef struct MlcEndpoint
{
	uint64		address;		/* a hash; 0: free */
	uint64		process;
	TimestampTz changed_at;
} MlcEndpoint;

typedef struct MlcShared
{
	LWLock	   *lock;
	Latch	   *launcher;		/* the launcher itself; lock */
	pid_t		launcher_pid;
	pg_atomic_uint32 nrelays;	/* entries ever used; raised under the lock */
	pg_atomic_uint32 claims;	/* how often one was claimed; the same */
	Oid			scouted;		/* scout: the database that it has finished */
	MlcRelayShared relays[MLC_MAX_RELAYS];
	MlcSentinelEpoch sentinels[MLC_MAX_SENTINELS];
	MlcEndpoint endpoints[MLC_MAX_ENDPOINTS];
	pg_atomic_uint64 endpoint_epochs[MLC_ENDPOINT_EPOCHS];	/* by hash of the
															 * address */
	MlcRedefinitions redefinitions; /* of all rules */
	pg_atomic_uint32 nrule_stats;
	MlcRuleStat rule_stats[MLC_MAX_RULE_STATS];
	MlcRuleStat spare_rule_stats[MLC_SPARE_RULE_STATS];
} MlcShared;

/* NULL when the library was not preloaded. */
extern MlcShared *mlc_shared;

/* In a relay, its own entry. */
extern MlcRelayShared *mlc_relay;

/* Hooks for the request and start-up of shared memory.  From _PG_init only. */
extern void mlc_segment_init(void);

/* ERROR 55000 with the line to type when the library was not preloaded. */
extern void mlc_segment_require(void);

/* The relay of a database, NULL if it has none and create is false. */
extern MlcRelayShared *mlc_segment_relay(Oid dbid, bool create);

/* The same with create, but NULL instead of an ERROR when there are too many. */
extern MlcRelayShared *mlc_segment_claim(Oid dbid);

/* Frees the entry and the rules' counters of a database that has been dropped. */
extern void mlc_segment_forget(Oid dbid);

/* The relay of this database, cached; cheap enough for a commit callback. */
extern MlcRelayShared *mlc_segment_my_relay(void);

/* Lets health() know that this database calls set() or fetch(), which no catalog shows. */
static inline void
mlc_segment_note_free_keys(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay && !relay->stores_free_keys)
		relay->stores_free_keys = true;
}

/* Wakes the relay if it sleeps.  Never throws; callable at commit. */
extern void mlc_segment_wake(MlcRelayShared *relay);

/* The same, unless its sleep is deeper than this. */
extern void mlc_segment_wake_from(MlcRelayShared *relay, MlcSleep deepest);

/*
 * Has this database's relay started, or made to read the catalogs again.
 * Never throws; callable at commit.  Its entry must have been claimed.
 */
extern void mlc_segment_want_relay(void);

/*
 * Has the relay started where it does not run, and waits up to timeout ms until
 * it has its slot.  Its entry must have been claimed.  False: it has none yet.
 */
extern bool mlc_segment_await_slot(MlcRelayShared *relay, int timeout);

/* For the relay: it has its slot, or is about to make a new one. */
extern void mlc_segment_set_ready(bool ready);

/* For another worker that uses targets: gives it an mlc_relay that nobody else sees. */
extern void mlc_segment_stand_in(void);

/* Wakes the launcher.  Never throws. */
extern void mlc_segment_wake_launcher(void);

/*
 * May a prepared transaction hold strong keys of this database?  Its COMMIT
 * PREPARED has no callback that could close their lines in L1, so nobody uses
 * L1 for strong keys meanwhile.
 */
static inline bool
mlc_segment_is_prepared(MlcRelayShared *relay)
{
	return pg_atomic_read_u64(&relay->prepared) !=
		pg_atomic_read_u64(&relay->resolved);
}

/*
 * The cell of a rule; NULL without shared memory.  When the table is full it is a spare
 * one, whose dbid is invalid and whose counters may be those of several rules.
 */
extern MlcRuleStat *mlc_segment_rule_stat(Oid dbid, int32 rule);

/*
 * Copies MLC_MAX_TARGETS entries, one a server: of the masters of a cluster
 * the worst and the sums.  State UNUSED: none.
 */
extern void mlc_segment_read_servers(MlcRelayShared *relay,
									 MlcTargetStat *servers);

/* Frees a target's entry.  Another master of its cluster, if there is one, keeps its counters. */
extern void mlc_segment_drop_target(MlcRelayShared *relay, MlcTargetStat *stat);

#endif							/* MLC_SHM_SEGMENT_H */
