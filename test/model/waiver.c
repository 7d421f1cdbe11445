/*
 * waiver.c
 *	  Masters of a cluster that are not told of every batch.
 *
 * One key moves between two masters.  Commits 1 and 3 replicate its row, and commit 2
 * removes it.  The primary and a standby fill it, and the relay may die.  The law: no
 * hit is older than what wait_applied() has reported.
 */
#include "model.h"

#define COMMITS 3

enum
{
	INTACT, NO_WAIVER, NO_UNKNOWN, NO_TELLING, NO_REFUSAL, VARIANTS
};

static const char *const variant_names[VARIANTS] = {
	"intact", "without a waiver from the master that is left out", "with applying in its leases",
	"without telling it before the waiver ends", "with a new relay that adopts it"
};

enum
{
	COPY_NONE, COPY_LEASE, COPY_ENTRY
};

typedef struct Master
{
	uint8_t		armed;
	uint8_t		applied;
	uint8_t		applying;
	uint8_t		waived;
}			Master;

typedef struct World
{
	Master		masters[2];
	uint8_t		owner;
	uint8_t		copy;
	uint8_t		content;		/* of a lease: what its holder has loaded */
	uint8_t		committed;
	uint8_t		replayed;
	uint8_t		reported;
	uint8_t		applied;		/* this and the rest are the relay's */
	uint8_t		batch;			/* 0: none is in flight */
	uint8_t		sent;
	uint8_t		goal;			/* of arming */
}			World;

static int	variant;

static int
later(int a, int b)
{
	return a > b ? a : b;
}

static void
commits_or_replays(World * w, int i)
{
	if (i == 0)
		w->committed += w->committed < COMMITS;
	else
		w->replayed += w->replayed < w->committed;
}

static bool
standby_may_fill(const World * w, const Master * m)
{
	return (!m->waived || variant == NO_UNKNOWN) && w->replayed >= m->applying;
}

static void
reader_leases(World * w, int on_standby)
{
	const		Master *m = &w->masters[w->owner];

	if (!m->armed || w->copy != COPY_NONE || (on_standby && !standby_may_fill(w, m)))
		return;
	w->copy = COPY_LEASE;
	w->content = on_standby ? w->replayed : w->committed;
}

static void
fills_or_moves(World * w, int i)
{
	if (i == 1)
		w->owner = !w->owner;
	else if (w->copy == COPY_LEASE && w->masters[w->owner].armed)
		w->copy = COPY_ENTRY;
}

static void
relay_takes_batch(World * w, int i)
{
	if (w->batch || w->applied == w->committed)
		return;
	w->batch = w->applied + 1;
	w->sent = later(w->sent, w->batch);
}

static void
relay_publishes(World * w, int i)
{
	Master	   *m = &w->masters[i];

	m->applied = w->applied;
	m->applying = later(m->applying, later(w->applied, w->batch));
}

static void
relay_delivers(World * w, int i)
{
	for (int m = 0; m < 2; m++)
	{
		bool		is_left_out = w->masters[m].waived || (variant == NO_WAIVER && m != w->owner);

		if (w->masters[m].applying < w->batch && !is_left_out)
			return;
	}
	if (!w->batch)
		return;
	if (w->batch % 2 == 0)
		w->copy = w->content = 0;
	else if (w->copy != COPY_ENTRY || w->content < w->batch)
	{
		w->copy = COPY_ENTRY;
		w->content = w->batch;
	}
	w->applied = w->batch;
	w->reported = later(w->reported, w->applied);
	w->batch = 0;
}

static void
waiver_begins_or_ends(World * w, int i)
{
	Master	   *m = &w->masters[i];

	if (m->waived && variant != NO_TELLING)
		m->applying = later(m->applying, w->sent);
	m->waived = m->armed && !m->waived;
}

static void
relay_arms(World * w, int i)
{
	if (w->applied >= w->goal)
		w->masters[i].armed = true;
}

/* Its successor goes back to the master that has applied least.  New nonces end leases and waivers. */
static void
relay_dies(World * w, int i)
{
	int			a = w->masters[0].applied;
	int			b = w->masters[1].applied;

	w->applied = a < b ? a : b;
	for (Master * m = w->masters; m < w->masters + 2; m++)
	{
		bool		is_adopted = m->armed && m->applying == w->applied && (!m->waived || variant == NO_REFUSAL);

		*m = (Master)
		{
			is_adopted, w->applied, w->applied, false
		};
	}
	if (w->copy == COPY_LEASE)
		w->copy = w->content = 0;
	w->batch = w->sent = 0;
	w->goal = w->committed;
}

static bool
visit(const void *world)
{
	static void (*const moves[]) (World *, int) = {
		commits_or_replays, reader_leases, fills_or_moves, relay_takes_batch, relay_publishes,
		relay_delivers, waiver_begins_or_ends, relay_arms, relay_dies, NULL
	};
	const		World *w = world;

	for (int i = 0; moves[i / 2]; i++)
	{
		World		next = *w;

		moves[i / 2] (&next, i % 2);
		small_reach(&next);
	}
	return w->copy != COPY_ENTRY || !w->masters[w->owner].armed || w->content >= w->reported;
}

int
check_waiver(int *tests)
{
	World		first = {0};
	int			failed = 0;

	for (variant = 0; variant < VARIANTS; variant++)
		failed += !small_check(++*tests, "masters that are left out", variant_names[variant],
							   variant == INTACT, &first, sizeof(first), visit);
	return failed;
}
