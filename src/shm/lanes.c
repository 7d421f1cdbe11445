/*-------------------------------------------------------------------------
 *
 * shm/lanes.c
 *	  Where strong commits of one moment meet, so that one speaks for all.
 *
 * A commit that finds room in its lane leads at once.  Those that come while
 * the lane is full queue up, and the first of them leads the others when there
 * is room again.  The model is ProcArrayGroupClearXid(), but a leader here waits
 * for the network, so anybody may leave at any time.
 *
 * A call fills the lane until its last follower has woken.  With idle CPUs that
 * takes no time and convoys stay small; with busy ones they grow.  A lane to a
 * distant server has room for several calls, or each commit would wait for two
 * round trips.  A lane that has not moved for PATIENCE holds nobody back.
 *
 * While a call is under way, releases are posted for the next leader, since Redis
 * spends more on a request than on a key.  Whoever makes room appoints that leader,
 * and whoever leaves the lane idle takes the releases along, so none stay behind.
 *
 * Locks: one a lane, a leaf, which also guards the seats of those in the lane.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

/* Not every system can share a semaphore among processes, and wait for it with a timeout. */
#if (defined(__linux__) || defined(__FreeBSD__)) && !defined(MLC_PORTABLE)
#define USE_SEMAPHORES
#include <semaphore.h>
#endif

#include "base/area.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "shm/lanes.h"
#include "utils/wait_event.h"

#define LANES 32
#define PATIENCE 100			/* ms */
#define HEADWAY 100				/* us of round trip that make room for a call */
#define SAMPLES 256				/* calls of which the fastest tells the
								 * distance */

typedef enum SeatState
{
	SEAT_QUEUED,
	SEAT_LEADING,
	SEAT_TAKEN,
	SEAT_MARKED,
	SEAT_REFUSED
} SeatState;

/* One a backend. */
typedef struct Seat
{
	SeatState	state;
	dlist_node	node;			/* in the queue, or among a leader's followers */
	dlist_head	followers;
	int			place;			/* in the convoy that has taken it */
#ifdef USE_SEMAPHORES
	sem_t		bell;
#endif
	int64		directories[MLC_LANES_SERVERS];
	Size		len;
	char		request[MLC_LANES_REQUEST];
} Seat;

typedef struct Lane
{
	LWLock	   *lock;
	uint64		route;			/* changes only while the lane is empty */
	int			leaders;
	int			waking;			/* followers that have yet to see their answer */
	int64		moved_at;		/* us; when a leader last found room */
	int			width;			/* calls that there is room for */
	int			samples;
	int64		fastest;		/* us; among the samples */
	dlist_head	queue;
	MlcLoad		releases;
} Lane;

static Lane *lanes = NULL;
static Seat *seats = NULL;

static Lane *my_lane = NULL;
static int64 departed_at;

static Size
area_size(void)
{
	return add_size(sizeof(Lane) * LANES, mul_size(MaxBackends, sizeof(Seat)));
}

static int
count_locks(void)
{
	return LANES;
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	lanes = memory;
	seats = (Seat *) (lanes + LANES);
#ifdef USE_SEMAPHORES
	for (int i = 0; i < MaxBackends && !found; i++)
		if (sem_init(&seats[i].bell, 1, 0) != 0)
			elog(FATAL, "sem_init failed: %m");
#endif
	for (int i = 0; i < LANES && !found; i++)
	{
		memset(&lanes[i], 0, sizeof(Lane));
		lanes[i].lock = &locks[i].lock;
		dlist_init(&lanes[i].queue);
	}
}

static const MlcArea area = {
	.name = "mlcache lanes",
	.size = area_size,
	.tranche = "mlcache lane",
	.count_locks = count_locks,
	.attach = attach
};

void
mlc_lanes_init(void)
{
	mlc_area_want(&area);
}

static bool
is_long_ago(int64 then, int64 now)
{
	return now - then >= PATIENCE * 1000 && mlc_deadline_applies("convoy-leader");
}

static bool
has_room(Lane *lane)
{
	return lane->leaders + (lane->waking > 0) < lane->width;
}

static bool
is_open(Lane *lane, int64 now)
{
	return has_room(lane) || is_long_ago(lane->moved_at, now);
}

/* Is somebody in the lane who is about to leave it, and to see to the posted releases? */
static bool
is_attended(Lane *lane, int64 now)
{
	return (lane->leaders > 0 || !has_room(lane)) && !is_long_ago(lane->moved_at, now);
}

static void
appoint(Lane *lane, Seat *seat, int64 now)
{
	if (has_room(lane))
		lane->moved_at = now;
	lane->leaders++;
	seat->state = SEAT_LEADING;
	dlist_init(&seat->followers);
}

static bool
append(MlcLoad *load, const char *data, Size len)
{
	if (load->len + len > sizeof(load->data))
		return false;
	memcpy(load->data + load->len, data, len);
	load->len += len;
	return true;
}

static void
take_releases(Lane *lane, MlcLoad *releases)
{
	releases->len = lane->releases.len;
	memcpy(releases->data, lane->releases.data, releases->len);
	lane->releases.len = 0;
}

/* False: the lane is in use for another route. */
static bool
claim(Lane *lane, uint64 route)
{
	if (lane->route == route)
		return true;
	if (lane->leaders > 0 || lane->waking > 0)
		return false;
	Assert(dlist_is_empty(&lane->queue) && lane->releases.len == 0);
	lane->route = route;
	lane->width = 1;
	lane->samples = 0;
	return true;
}

#ifdef USE_SEMAPHORES

/*
 * A latch would cost each follower a signal and two more system calls.  Signals
 * end this wait, too, and one that came just before is noticed after PATIENCE.
 */
static void
doze(Seat *seat)
{
	struct timespec until = mlc_clock_deadline(PATIENCE);

	pgstat_report_wait_start(PG_WAIT_EXTENSION);
	(void) sem_timedwait(&seat->bell, &until);
	pgstat_report_wait_end();
}

static void
wake(Seat *seat)
{
	(void) sem_post(&seat->bell);
}

#else

static void
doze(Seat *seat)
{
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, PATIENCE, PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
}

static void
wake(Seat *seat)
{
	SetLatch(&GetPGProcByNumber(seat - seats)->procLatch);
}

#endif

MlcLaneRole
mlc_lanes_join(uint64 route, const MlcLoad *request)
{
	Lane	   *lane = &lanes[route % LANES];
	Seat	   *seat = &seats[mlc_my_proc_number()];
	int64		start = mlc_clock_us();
	bool		leads;

	Assert(my_lane == NULL && route != 0 && request->len <= MLC_LANES_REQUEST);
	seat->len = request->len;
	memcpy(seat->request, request->data, request->len);

	LWLockAcquire(lane->lock, LW_EXCLUSIVE);
	if (!claim(lane, route))
	{
		LWLockRelease(lane->lock);
		return MLC_LANE_ALONE;
	}
	my_lane = lane;
	seat->state = SEAT_QUEUED;
	if (is_open(lane, start))
		appoint(lane, seat, start);
	else
		dlist_push_tail(&lane->queue, &seat->node);
	while ((seat->state == SEAT_QUEUED ||
			(seat->state == SEAT_TAKEN && !MLC_FAULT_SKIP("convoy-follow"))) &&
		   !is_long_ago(start, mlc_clock_us()))
	{
		LWLockRelease(lane->lock);
		CHECK_FOR_INTERRUPTS();
		doze(seat);
		LWLockAcquire(lane->lock, LW_EXCLUSIVE);
	}
	if (seat->state == SEAT_QUEUED)
	{
		dlist_delete(&seat->node);
		appoint(lane, seat, mlc_clock_us());
	}
	leads = seat->state == SEAT_LEADING;
	LWLockRelease(lane->lock);
	CHECK_FOR_INTERRUPTS();
	return leads ? MLC_LANE_LEADER : MLC_LANE_FOLLOWER;
}

void
mlc_lanes_collect(MlcConvoy *convoy, MlcLoad *releases)
{
	Seat	   *leader = &seats[mlc_my_proc_number()];

	convoy->n = 1;
	convoy->ends[0] = convoy->requests.len;
	LWLockAcquire(my_lane->lock, LW_EXCLUSIVE);
	while (!dlist_is_empty(&my_lane->queue) && convoy->n < MLC_LANES_MEMBERS)
	{
		Seat	   *seat = dlist_head_element(Seat, node, &my_lane->queue);

		if (!append(&convoy->requests, seat->request, seat->len))
			break;
		dlist_delete(&seat->node);
		dlist_push_tail(&leader->followers, &seat->node);
		seat->state = SEAT_TAKEN;
		seat->place = convoy->n;
		convoy->ends[convoy->n++] = convoy->requests.len;
	}
	take_releases(my_lane, releases);
	LWLockRelease(my_lane->lock);
	departed_at = mlc_clock_us();
}

void
mlc_lanes_answer(MlcConvoy *convoy)
{
	Seat	   *leader = &seats[mlc_my_proc_number()];
	Seat	   *answered[MLC_LANES_MEMBERS] = {NULL};

	LWLockAcquire(my_lane->lock, LW_EXCLUSIVE);
	while (!dlist_is_empty(&leader->followers))
	{
		Seat	   *seat = dlist_container(Seat, node, dlist_pop_head_node(&leader->followers));

		seat->state = convoy->marked[seat->place] ? SEAT_MARKED : SEAT_REFUSED;
		memcpy(seat->directories, convoy->directories, sizeof(seat->directories));
		answered[seat->place] = seat;
		my_lane->waking++;
	}
	LWLockRelease(my_lane->lock);
	for (int i = 1; i < convoy->n; i++)
	{
		if (answered[i])
			wake(answered[i]);
		else
			convoy->marked[i] = false;
	}
}

static void
learn_distance(Lane *lane, int64 took)
{
	if (lane->samples++ == 0 || took < lane->fastest)
		lane->fastest = took;
	if (lane->samples < SAMPLES)
		return;
	lane->width = Min(Max(lane->fastest / HEADWAY, 1), MaxBackends);
	lane->samples = 0;
}

bool
mlc_lanes_leave(MlcConvoy *convoy, MlcLoad *releases)
{
	Lane	   *lane = my_lane;
	Seat	   *seat = &seats[mlc_my_proc_number()];
	Seat	   *next = NULL;
	int64		now;

	releases->len = 0;
	if (lane == NULL)
		return false;
	now = mlc_clock_us();
	LWLockAcquire(lane->lock, LW_EXCLUSIVE);
	if (seat->state == SEAT_QUEUED || seat->state == SEAT_TAKEN)
		dlist_delete(&seat->node);
	else if (seat->state != SEAT_LEADING)
		lane->waking--;
	else
	{
		Assert(dlist_is_empty(&seat->followers));
		lane->leaders--;
		learn_distance(lane, now - departed_at);
	}
	if (is_open(lane, now) && !dlist_is_empty(&lane->queue))
	{
		next = dlist_container(Seat, node, dlist_pop_head_node(&lane->queue));
		appoint(lane, next, now);
	}
	else if (!is_attended(lane, now))
		take_releases(lane, releases);
	LWLockRelease(lane->lock);
	my_lane = NULL;
	if (next)
		wake(next);
	if (seat->state == SEAT_MARKED)
		memcpy(convoy->directories, seat->directories, sizeof(seat->directories));
	return seat->state == SEAT_MARKED;
}

bool
mlc_lanes_post(uint64 route, const MlcLoad *releases)
{
	Lane	   *lane = &lanes[route % LANES];
	int64		now = mlc_clock_us();
	bool		posted;

	LWLockAcquire(lane->lock, LW_EXCLUSIVE);
	posted = lane->route == route && is_attended(lane, now) &&
		append(&lane->releases, releases->data, releases->len);
	LWLockRelease(lane->lock);
	return posted;
}
