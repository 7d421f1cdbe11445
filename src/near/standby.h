/*-------------------------------------------------------------------------
 *
 * near/standby.h
 *	  What the sessions of a standby share with the follower of their database.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_STANDBY_H
#define MLC_NEAR_STANDBY_H

#include "postgres.h"

#include "model/version.h"
#include "shm/segment.h"
#include "storage/spin.h"

#define MLC_STANDBY_ID_LEN 32

/* For so many ms after its start or its last hold, a follower is waited for. */
#define MLC_STANDBY_HOPE 5000

/* Times are of mlc_clock_ms(). */
typedef struct MlcFollowing
{
	Oid			serverid;
	Latch	   *latch;			/* of the follower; NULL: none runs */
	char		id[MLC_STANDBY_ID_LEN + 1]; /* by which Redis knows it */
	bool		streams;		/* it keeps up with mlc:events */
	int64		retry_at;		/* none is started before */
	int64		hope_until;
	int64		asked;			/* how often sessions have wanted a position */
	int64		answered;		/* position was read after so many of these */
	MlcVersion	position;		/* the primary's end of WAL */
} MlcFollowing;

typedef struct MlcStandby
{
	slock_t		mutex;
	MlcFollowing state;			/* under the mutex */
	ConditionVariable answer;	/* broadcast with each position */
} MlcStandby;

/* From _PG_init. */
extern void mlc_standby_init(void);

extern MlcStandby *mlc_standby_of(MlcRelayShared *relay);

/*
 * Starts a follower for this server unless the database has one, and copies its
 * state.  False: there is no hope of a hold from this server just now.
 */
extern bool mlc_standby_follow(Oid serverid, MlcFollowing *copy);

/*
 * Learns where the primary's WAL ended at some moment after this call began.
 * False: the deadline has come first.  Only after mlc_standby_follow() said true.
 */
extern bool mlc_standby_position(int64 deadline, MlcVersion *position);

#endif							/* MLC_NEAR_STANDBY_H */
