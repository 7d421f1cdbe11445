/*
 * void.c
 *	  Purges that go on between deliveries.
 *
 * One key moves between two masters.  Commit 1 attaches its rule, where an
 * entry of another database may lie, and commits 2 and 3 truncate the table.
 * The relay may die, a replica that lags may replace the key's master, and the
 * other master may begin anew.  Arming is taken for granted.  The laws: no hit is
 * older than what its master has applied, and no entry at all is older than what
 * wait_applied() reports.
 */
#include "model.h"

#define COMMITS 3
#define TOTAL (COMMITS + 2)		/* a floor above every version */

enum
{
	INTACT, NO_FLOOR, NO_TOTAL, NO_LIMIT, NO_LEARNING, NO_TELLING,
	NO_SECOND_ROUND, NO_NEW_PASS, NO_NEXT_PASS, VARIANTS
};

static const char *const variant_names[VARIANTS] = {
	"intact", "without the readers' floor", "with a mere floor for a new rule",
	"without holding wait_applied back",
	"without asking a master for its floors", "without telling a new master",
	"without a second round", "without a new pass after a failover",
	"without another pass for a later purge"
};

enum { COPY_NONE, COPY_LEASE, COPY_ENTRY };

typedef struct Copy
{
	uint8_t		kind;
	uint8_t		lo;
	uint8_t		content;		/* of a lease: what its holder has loaded */
} Copy;

typedef struct Master
{
	uint8_t		applied;
	uint8_t		floor;			/* 0: none */
	uint8_t		since;			/* the oldest purge that it stands for */
} Master;

typedef struct World
{
	Master		masters[2];
	Copy		copy;
	uint8_t		owner;
	Master		replica;		/* of the owner */
	Copy		replica_copy;
	uint8_t		committed;
	uint8_t		faults;
	uint8_t		told;			/* a bit a master: of the next purge */
	Master		relay;
	uint8_t		later;			/* the oldest purge that came during the pass */
	uint8_t		round;			/* 0: no pass; 3: floors are being lifted */
	uint8_t		visited;		/* a bit a master */
	uint8_t		moved;			/* during the pass */
} World;

static int	variant;

static void
add_floor(Master *m, int floor, int since)
{
	if (floor > m->floor)
		m->floor = floor;
	if (since && (!m->since || since < m->since))
		m->since = since;
}

static bool
is_void(const World *w)
{
	return w->copy.lo < w->masters[w->owner].floor;
}

static void
commits(World *w, int i)
{
	w->committed += w->committed < COMMITS;
}

static void
reader_leases(World *w, int i)
{
	Master	   *m = &w->masters[w->owner];

	if (m->floor != TOTAL && (w->copy.kind == COPY_NONE || is_void(w)))
		w->copy = (Copy) {COPY_LEASE, m->floor > m->applied ? m->floor : m->applied, w->committed};
}

static void
reader_fills(World *w, int i)
{
	if (w->copy.kind == COPY_LEASE && !is_void(w))
		w->copy.kind = COPY_ENTRY;
}

static void
relay_voids(World *w, int i)
{
	int			version = w->relay.applied + 1;
	int			floor = version == 1 && variant != NO_TOTAL ? TOTAL : version;

	if (version > w->committed || w->told & 1 << i || w->round == 3)
		return;
	add_floor(&w->masters[i], floor, version);
	add_floor(&w->relay, floor, version);
	if (w->round && !w->later && variant != NO_NEXT_PASS)
		w->later = version;
	w->told |= 1 << i;
	if (w->told != 3)
		return;
	w->masters[0].applied = w->masters[1].applied = w->relay.applied = version;
	w->told = 0;
}

static void
end_pass(World *w)
{
	w->round = w->visited = w->moved = w->later = 0;
}

static void
relay_scans(World *w, int i)
{
	if (!w->relay.since || w->told || w->visited & 1 << i)
		return;
	w->round += w->round == 0;
	if (w->round < 3 && w->owner == i && is_void(w))
		w->copy = (Copy) {0};
	if (w->round == 3 && !w->later)
		w->masters[i].floor = w->masters[i].since = 0;
	w->visited |= 1 << i;
	if (w->visited != 3)
		return;
	w->visited = 0;
	w->round += variant == NO_SECOND_ROUND ? 2 : 1;
	if (w->round <= 3)
		return;
	w->relay.since = w->later;
	if (!w->later)
		w->relay.floor = 0;
	end_pass(w);
}

static void
replica_follows(World *w, int i)
{
	if (w->faults > 0)
		return;
	w->replica = w->masters[w->owner];
	w->replica_copy = w->copy;
}

/* A second move shows in the map and costs more scans; the relay stops at five. */
static void
key_moves(World *w, int i)
{
	w->owner = !w->owner;
	if (w->round == 1 || w->round == 2)
		w->moved++;
	if (w->moved > 1)
		end_pass(w);
	replica_follows(w, i);
}

static void
relay_connects(World *w)
{
	for (Master *m = w->masters; m < w->masters + 2; m++)
	{
		if (m->applied < w->relay.applied)
			w->relay.applied = m->applied;
		if (variant != NO_LEARNING)
			add_floor(&w->relay, m->floor, m->since);
	}
	for (Master *m = w->masters; m < w->masters + 2; m++)
	{
		m->applied = w->relay.applied;
		if (variant != NO_TELLING)
			add_floor(m, w->relay.floor, w->relay.since);
	}
	if (variant != NO_NEW_PASS)
		end_pass(w);
	w->told = 0;
}

static void
relay_dies(World *w, int i)
{
	w->relay.floor = w->relay.since = 0;
	end_pass(w);
	relay_connects(w);
}

/* The owner is replaced by its replica, the other master by an empty one. */
static void
master_fails(World *w, int i)
{
	if (w->faults > 0)
		return;
	w->masters[i] = i == w->owner ? w->replica : (Master) {.applied = w->relay.applied};
	if (i == w->owner)
		w->copy = w->replica_copy;
	w->faults++;
	w->replica = (Master) {0};
	w->replica_copy = (Copy) {0};
	relay_connects(w);
}

static bool
visit(const void *world)
{
	static void (*const moves[]) (World *, int) = {
		commits, reader_leases, reader_fills, relay_voids, relay_scans, replica_follows,
		key_moves, relay_dies, master_fails, NULL
	};
	const World *w = world;
	int			reported = w->relay.applied;

	for (int i = 0; moves[i / 2]; i++)
	{
		World		next = *w;

		moves[i / 2] (&next, i % 2);
		small_reach(&next);
	}
	if (w->relay.since && w->relay.since <= reported && variant != NO_LIMIT)
		reported = w->relay.since - 1;
	return w->copy.kind != COPY_ENTRY ||
		(w->copy.content >= reported &&
		 (w->copy.content >= w->masters[w->owner].applied ||
		  (is_void(w) && variant != NO_FLOOR)));
}

int
check_void(int *tests)
{
	Copy		foreign = {COPY_ENTRY, COMMITS + 1, 0};
	World		first = {.copy = foreign,.replica_copy = foreign};
	int			failed = 0;

	for (variant = 0; variant < VARIANTS; variant++)
		failed += !small_check(++*tests, "purge in steps", variant_names[variant],
							   variant == INTACT, &first, sizeof(first), visit);
	return failed;
}
