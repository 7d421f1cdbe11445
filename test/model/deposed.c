/*
 * deposed.c
 *	  Two masters that both answer, and armings that run out.
 *
 * The main model has one Redis and no clock.  This one takes what that proves
 * for granted, so a fill and a catch-up are single steps, and adds a second
 * master and time.  Readers, the writer and the relay may each turn to either
 * master at any moment, which covers every failover and every outdated map.
 * The law: no master serves a row older than the last strong commit.
 */
#include "model.h"

#define TICKS 2					/* in a term */

enum
{
	INTACT, NO_TERM, NO_DEADLINE, NO_RELAY_WAIT, NO_COMMIT_WAIT, NO_REVOCATION, VARIANTS
};

static const char *const variant_names[VARIANTS] = {
	"intact", "without a term", "with a span in place of a deadline",
	"without the relay's wait", "without the commit's wait", "without revocation"
};

enum { COPY_NONE, COPY_FRESH, COPY_STALE };
enum { TARGET_DOWN, TARGET_CATCH_UP, TARGET_ARMED };
enum { COMMIT_NONE, COMMIT_WAITING, COMMIT_CLEAR };

/* Times are ticks from now. */
typedef struct Master
{
	uint8_t		armed;
	uint8_t		term;			/* as Redis has it */
	uint8_t		copy;
	uint8_t		late;			/* 1 + the deadline of a call on its way */
	uint8_t		grant;			/* the term as shared memory has it */
	uint8_t		revoked;
} Master;

typedef struct World
{
	Master		masters[2];
	uint8_t		current;		/* the relay's master */
	uint8_t		target;
	uint8_t		awaits_commit;
	uint8_t		marked;			/* the writer's master */
	uint8_t		commit;
} World;

static int	variant;

static bool
serving(const Master *m)
{
	return m->armed && (m->term > 0 || variant == NO_TERM);
}

/* Each step is about master i, and changes nothing where it cannot be taken. */

static void
tick(World *w, int i)
{
	for (Master *m = w->masters; m < w->masters + 2; m++)
	{
		m->term -= m->term > 0;
		m->grant -= m->grant > 0;
		m->late -= m->late > 1 && variant != NO_DEADLINE;
	}
}

static void
reader_fills(World *w, int i)
{
	if (serving(&w->masters[i]) && !(w->commit != COMMIT_NONE && w->marked == i))
		w->masters[i].copy = COPY_FRESH;
}

static void
relay_turns_to(World *w, int i)
{
	w->current = i;
	w->target = TARGET_DOWN;
}

static void
relay_dismisses(World *w, int i)
{
	Master	   *m = &w->masters[i];

	if (w->current != i)
		m->armed = m->late = m->grant = 0;
}

static void
relay_connects(World *w, int i)
{
	Master	   *m = &w->masters[i];

	if (w->current != i || w->target != TARGET_DOWN ||
		(w->masters[!i].grant > 0 && variant != NO_RELAY_WAIT))
		return;
	m->late = 0;				/* it is of another nonce */
	m->armed = serving(m) && !m->revoked;
	m->revoked = false;
	w->target = m->armed ? TARGET_ARMED : TARGET_CATCH_UP;
	w->awaits_commit = !m->armed && w->commit != COMMIT_NONE;
}

static void
relay_arms(World *w, int i)
{
	Master	   *m = &w->masters[i];

	if (w->current != i || w->target != TARGET_CATCH_UP || w->awaits_commit || m->revoked)
		return;
	if (m->copy == COPY_STALE)
		m->copy = COPY_NONE;
	m->armed = true;
	m->term = m->grant = TICKS;
	w->target = TARGET_ARMED;
}

static void
relay_prolongs(World *w, int i)
{
	Master	   *m = &w->masters[i];

	if (w->current != i || w->target != TARGET_ARMED || m->revoked || m->late)
		return;
	m->grant = TICKS;
	m->late = 1 + TICKS;
}

static void
call_arrives(World *w, int i)
{
	Master	   *m = &w->masters[i];

	if (m->late)
		m->term = m->late - 1;
	m->late = 0;
}

static void
writer_marks(World *w, int i)
{
	if (w->commit != COMMIT_NONE)
		return;
	w->marked = i;
	w->masters[i].copy = COPY_NONE;
	w->commit = serving(&w->masters[i]) ? COMMIT_CLEAR : COMMIT_WAITING;
}

static void
writer_outwaits(World *w, int i)
{
	if (w->commit != COMMIT_WAITING || w->marked == i)
		return;
	w->masters[i].revoked = variant != NO_REVOCATION;
	if (w->masters[i].grant == 0 || variant == NO_COMMIT_WAIT)
		w->commit = COMMIT_CLEAR;
}

static void
writer_commits(World *w, int i)
{
	if (w->commit != COMMIT_CLEAR)
		return;
	for (Master *m = w->masters; m < w->masters + 2; m++)
		if (m->copy == COPY_FRESH)
			m->copy = COPY_STALE;
	w->commit = COMMIT_NONE;
	w->awaits_commit = false;
}

static bool
visit(const void *world)
{
	static void (*const moves[]) (World *, int) = {
		tick, reader_fills, relay_turns_to, relay_dismisses, relay_connects, relay_arms,
		relay_prolongs, call_arrives, writer_marks, writer_outwaits, writer_commits, NULL
	};

	for (int i = 0; i < 2; i++)
	{
		const Master *m = &((const World *) world)->masters[i];

		if (serving(m) && m->copy == COPY_STALE)
			return false;
		for (int move = 0; moves[move]; move++)
		{
			World		w = *(const World *) world;

			moves[move] (&w, i);
			small_reach(&w);
		}
	}
	return true;
}

int
check_deposed(int *tests)
{
	int			failed = 0;

	for (variant = 0; variant < VARIANTS; variant++)
		failed += !small_check(++*tests, "two masters", variant_names[variant],
							   variant == INTACT, &(World) {0}, sizeof(World), visit);
	return failed;
}
