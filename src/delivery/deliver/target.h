/*-------------------------------------------------------------------------
 *
 * delivery/deliver/target.h
 *	  One Redis process that the relay delivers to: who it is, and whether it is up.
 *
 * Nothing in this room throws for trouble with the network.  A function that meets
 * some fails the target and returns false or NULL, and the relay connects again later.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_TARGET_H
#define MLC_DELIVER_TARGET_H

#include "postgres.h"

#include "redis/cursor.h"
#include "redis/server.h"
#include "shm/segment.h"

#define MLC_REFUSAL_GRACE 1000	/* ms for which a target may fail and serve on */

#define MLC_NONCE_LEN 32

/* How far a purge of all entries has come, if it goes on between the batches of others. */
typedef struct MlcEmptying
{
	MlcVersion	applied;		/* the relay's position when it began */
	int64		pause_at;		/* mlc_clock_ms() at which this slice ends; 0:
								 * there is no such purge */
	MlcCursor	indexes;
	MlcCursor	keys;
} MlcEmptying;

typedef struct MlcTarget
{
	MlcServer  *server;
	const struct MlcDialect *dialect;
	char	   *label;			/* for messages */
	int			number;			/* unique among the targets that exist */
	MlcTargetStat *stat;
	MemoryContext context;

	MlcRedisOptions options;
	MlcConn    *conn;
	uint64		connection;		/* changes when conn opens or closes; never
								 * reused */
	uint32		awaits;			/* socket events that opening waits for, or 0 */
	pgsocket	awaits_socket;
	bool		was_opened;		/* conn, since it was last given up */
	MlcTargetState state;
	bool		aside;			/* live, but not waited for: see aside.c */
	TimestampTz retry_at;
	int			backoff;		/* ms */
	int64		refusing_since; /* mlc_clock_ms() of the first failure on an
								 * open connection; 0: it has caught up since */
	XLogRecPtr	owed;			/* the end of WAL at that time */
	bool		keeps_refusing; /* it is to be disarmed at the next connection */
	bool		lacked_library; /* since it was last live; see copied.c */
	MlcEmptying emptying;

	/* Each of these belongs to the file of its name. */
	struct MlcPipeline *pipeline;
	struct MlcSpare *spare;
	struct MlcFrontier *frontier;
	struct MlcTerm *term;
	struct MlcTenure *tenure;
	struct MlcArming *arming;
	struct MlcReopen *reopen;
	struct MlcStreamLog *stream_log;	/* NULL until it is live with a stream */
	struct MlcSibling *sibling; /* NULL: it has its declared namespace */
	struct MlcGuest *guest;		/* NULL: the Redis is not another database's */
	struct MlcProbe *probe;		/* NULL until a plain server is reached */
	uint64		sentinel_process;	/* the master last reached; 0: none */
} MlcTarget;

/* The targets of all destinations. */
extern List *mlc_targets;

/* These move when any connection opens or closes, and when opening takes a step. */
extern uint64 mlc_target_connections;
extern uint64 mlc_target_openings;

/* Is there room for one more?  Warns if not. */
extern bool mlc_target_has_room(void);

/* size is that of a struct that begins with an MlcTarget.  There must be room. */
extern MlcTarget *mlc_target_create(MlcServer *server, Size size);
extern void mlc_target_destroy(MlcTarget *target);

/*
 * Clears the shared records that no target has.  An earlier relay has left its own
 * as down, and may have numbered them differently.
 */
extern void mlc_target_clear_unused(void);

/* Live: it is armed or being caught up.  Reached: live, and not set aside. */
static inline bool
mlc_target_is_live(MlcTarget *target)
{
	return target->state == MLC_TARGET_CATCHUP ||
		target->state == MLC_TARGET_ARMED;
}

static inline bool
mlc_target_is_reached(MlcTarget *target)
{
	return mlc_target_is_live(target) && !target->aside;
}

/* Is it connected, and being purged in slices? */
static inline bool
mlc_target_is_emptying(const MlcTarget *target)
{
	return target->emptying.pause_at != 0;
}

/* After a step of a scan, which is kept in saved for the next slice: may another follow now? */
extern bool mlc_target_may_scan_on(MlcTarget *target, const MlcCursor *cursor, MlcCursor *saved);

/* Is it down, and is it time to try again? */
extern bool mlc_target_is_due(MlcTarget *target);
extern bool mlc_target_any(MlcTargetState state);
extern bool mlc_target_any_live(void);
extern void mlc_target_set_state(MlcTarget *target, MlcTargetState state);

/* Tells wait_applied() whether it takes the end of a transaction to serve again. */
extern void mlc_target_set_obstructed(MlcTarget *target, bool obstructed);

/* Takes a step of opening the connection, without waiting.  True once it is open. */
extern bool mlc_target_open(MlcTarget *target);

/* Then makes sure that Redis has the function library.  Waits. */
extern bool mlc_target_load_library(MlcTarget *target);

/* One round trip, with nothing in flight.  An error fails the target. */
extern MlcReply *mlc_target_call(MlcTarget *target, MlcCall *call);

/* The same for a step of SCAN: moves the cursor, and returns the names. */
extern MlcReply *mlc_target_scan(MlcTarget *target, MlcCursor *cursor, const char *glob);

/* Is the reply there, and no error?  If not, fails the target and names what. */
extern bool mlc_target_good(MlcTarget *target, MlcReply *reply, const char *what);

/* Closes it and tells why.  The pause before the next try grows. */
extern void mlc_target_fail(MlcTarget *target, const char *reason);

/* The same for a failure that its connection does not know of. */
extern void mlc_target_fail_as(MlcTarget *target, MlcRedisError kind, const char *reason);

/* Shows a reason as its last error, though nothing has failed. */
extern void mlc_target_show_reason(MlcTarget *target, const char *reason);

/* Closes it for so many ms though nothing has failed.  reason may be NULL. */
extern void mlc_target_put_off(MlcTarget *target, int pause, const char *reason);

/* Its server has been paused or resumed. */
extern void mlc_target_pause(MlcTarget *target, bool paused);

#endif							/* MLC_DELIVER_TARGET_H */
