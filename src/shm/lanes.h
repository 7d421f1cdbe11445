/*-------------------------------------------------------------------------
 *
 * shm/lanes.h
 *	  Where strong commits of one moment meet, so that one speaks for all.
 *
 * A route is a hash of everything that commits must have in common to share a
 * call.  Only mlc_lanes_join() waits or throws; the rest may be called when a
 * transaction ends.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_LANES_H
#define MLC_SHM_LANES_H

#include "postgres.h"

#define MLC_LANES_REQUEST 2048	/* bytes that one commit can ask for */
#define MLC_LANES_MEMBERS 64	/* commits in one call */
#define MLC_LANES_SERVERS 8		/* of a route */
#define MLC_LANES_LOAD (16 * 1024)	/* bytes that a socket takes at once */

/* Requests or releases, end to end.  This module does not look into them. */
typedef struct MlcLoad
{
	Size		len;
	char		data[MLC_LANES_LOAD];
} MlcLoad;

/* The commits of one call, in its leader's own memory.  He is the first. */
typedef struct MlcConvoy
{
	int			n;
	Size		ends[MLC_LANES_MEMBERS];	/* of their requests */
	bool		marked[MLC_LANES_MEMBERS];
	int64		directories[MLC_LANES_SERVERS]; /* of near caches, by server */
	MlcLoad		requests;
} MlcConvoy;

typedef enum MlcLaneRole
{
	MLC_LANE_ALONE,				/* nobody has seen the request */
	MLC_LANE_LEADER,
	MLC_LANE_FOLLOWER			/* a leader has taken the request */
} MlcLaneRole;

/* Hooks for shared memory.  From _PG_init only. */
extern void mlc_lanes_init(void);

/*
 * Waits until this commit leads, has been answered, or has waited long enough.
 * mlc_lanes_leave() must follow in every case, also after an interrupt.
 */
extern MlcLaneRole mlc_lanes_join(uint64 route, const MlcLoad *request);

/*
 * For a leader: appends the requests that wait to his own, which the convoy
 * holds already, and takes the releases that were posted.
 */
extern void mlc_lanes_collect(MlcConvoy *convoy, MlcLoad *releases);

/*
 * For a leader: tells each follower whether its keys are marked.  marked
 * becomes false for those that have left.
 */
extern void mlc_lanes_answer(MlcConvoy *convoy);

/*
 * Leaves the lane, if any.  The caller must send the releases that he is given.
 * Returns true if a leader has marked this commit's keys and handed them over;
 * the convoy then gets his directories.
 */
extern bool mlc_lanes_leave(MlcConvoy *convoy, MlcLoad *releases);

/* Leaves releases to a commit that is in the lane.  False: none takes them. */
extern bool mlc_lanes_post(uint64 route, const MlcLoad *releases);

#endif							/* MLC_SHM_LANES_H */
