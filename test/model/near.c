/*
 * near.c
 *	  Near caches that hold a strong key, writers that wait for them, and a
 *	  directory that may be lost.
 *
 * This model takes for granted what the main one and deposed.c prove: a master
 * that serves gives the committed row unless the key is marked, only one master
 * serves at a time, and none is armed while a strong commit is under way.  It
 * adds the rules of lua/near.lua, src/near and the clients' holders.
 *
 * Every message may take any time, and those to a cache may be lost.  A cache
 * that takes no step is paused or dead.  Each writer commits or aborts once;
 * failovers, restarts, reads and grants are not limited.  With two caches that
 * would be too many states, so there no message is lost, and those between Redis
 * and the granter take no time.
 *
 * The laws: no cache may use a copy older than the last commit, and one that has
 * kept a writer waiting to the end gets no hold before it has acknowledged.
 */
#include <string.h>

#include "model.h"

#define TICKS 2					/* in a hold */
#define CHANNEL 3				/* a grant, and a drop of each writer */

typedef enum Rule
{
	ALL_RULES, WRITER_WAITS, TICKET, LOOK_AT_CLOCK, FROM_QUESTION, COUNT_SUSPEND, BEGIN_EMPTY,
	EMPTY_THEN_LEAVE, NOTICE_GAP, NUMBERED_ACK, ENTRY_UNTIL_ACK, ENTRY_ANEW, ONLY_ENTERED,
	POSTGRES_GRANTS, DEAF_GETS_NONE, OUTWAIT_LOST, LOST_GRANTS_NONE, ONE_DIRECTORY, GRACE, RULES
} Rule;

static const char *const breaches[RULES] = {
	[ALL_RULES] = "intact",
	[WRITER_WAITS] = "a commit does not wait for the holders",
	[TICKET] = "a drop spares a read that is under way",
	[LOOK_AT_CLOCK] = "a hit does not look at the clock",
	[FROM_QUESTION] = "a hold counts from the answer",
	[COUNT_SUSPEND] = "the clock stands still in suspend",
	[BEGIN_EMPTY] = "copies outlive their hold",
	[EMPTY_THEN_LEAVE] = "a cache leaves before it is empty",
	[NOTICE_GAP] = "a lost message goes unnoticed",
	[NUMBERED_ACK] = "an acknowledgement has no number",
	[ENTRY_UNTIL_ACK] = "an entry goes with the quarantine",
	[ENTRY_ANEW] = "an acknowledgement removes a newer entry",
	[ONLY_ENTERED] = "a hit at another master is kept",
	[POSTGRES_GRANTS] = "a deposed master grants by itself",
	[DEAF_GETS_NONE] = "a deaf cache gets holds",
	[OUTWAIT_LOST] = "a lost directory is not waited out",
	[LOST_GRANTS_NONE] = "a lost directory goes on granting",
	[ONE_DIRECTORY] = "a directory opens while the last one's holds run",
	[GRACE] = "PostgreSQL commits at once after a restart",
};

enum { NOTHING, FRESH, OUTDATED };	/* a copy, or an answer on its way */
enum { AT_HOME, ELSEWHERE, NOWHERE };	/* the directory's master, or one without it */
enum { UNASKED, ASKED, NOTED, ANSWERED };
enum { IDLE, MARKED, WAITING, ENDED };
enum { DROP = 1, GRANT = 2, AFTER_GAP = 4 };
enum { NO_ENTRY = 0, SHARED = 9 };	/* or the number of the drop that is under way */

/* Times are ticks from now.  Only drops are numbered; a gap is a flag. */
typedef struct Near
{
	/* in the process */
	uint8_t		until;
	uint8_t		copy;
	uint8_t		answer;			/* of a read whose ticket is good */
	uint8_t		question;
	uint8_t		worth;			/* what is left of the hold that was asked for */
	uint8_t		heard;
	/* on the way */
	uint8_t		channel[CHANNEL];
	uint8_t		gap;			/* the last message was lost */
	/* in Redis */
	uint8_t		seated;
	uint8_t		entry;
	uint8_t		owed;
	uint8_t		acked;
	/* in PostgreSQL */
	uint8_t		seat_until;
	uint8_t		seat_acked;
	uint8_t		forgotten;		/* its seat is gone, for good */
	uint8_t		awaited[2];		/* by each writer: which drop, and how long */
	uint8_t		patience[2];
	uint8_t		outwaited;		/* for the law: a drop that was awaited in vain */
} Near;

typedef struct World
{
	Near		caches[2];
	struct
	{
		uint8_t		stage;
		uint8_t		master;
		uint8_t		sleep;
	}			writers[2];
	uint8_t		serving;
	uint8_t		revoked;
	uint8_t		grace;
	uint8_t		deaf_holds;
} World;

static Rule left_out;
static int	ncaches;

#define KEPT(rule) (left_out != (rule))
#define EACH_CACHE(c, w) for (Near *c = (w)->caches; c < (w)->caches + ncaches; c++)

static void
send(Near *c, int message)
{
	c->channel[strnlen((char *) c->channel, CHANNEL - 1)] = message | c->gap;
	c->gap = 0;
}

static int
receive(Near *c)
{
	int			message = c->channel[0];

	memmove(c->channel, c->channel + 1, CHANNEL - 1);
	c->channel[CHANNEL - 1] = 0;
	if (message & GRANT)
		c->question = UNASKED;
	return message;
}

static int
last_hold(const World *w)
{
	int			a = w->caches[0].seat_until;
	int			b = w->caches[1].seat_until;

	return a > b ? a : b;
}

static bool
is_committing(const World *w, int i)
{
	return w->writers[i].stage == MARKED || w->writers[i].stage == WAITING;
}

static void
forget_seats(World *w)
{
	EACH_CACHE(c, w)
	{
		c->forgotten |= c->seat_until > 0;
		c->seat_until = 0;
	}
}

/* ---- steps of one cache; each changes nothing where it cannot be taken ---- */

/* Nobody waits for the old id, which is the worst that leaving can lead to. */
static void
begins_anew(World *w, Near *c)
{
	*c = (Near) {
		.copy = KEPT(BEGIN_EMPTY) && KEPT(EMPTY_THEN_LEAVE) ? NOTHING : c->copy,
		.until = KEPT(EMPTY_THEN_LEAVE) ? 0 : c->until
	};
}

/* A question that waits for an acknowledgement is one that is asked late, and worth less. */
static void
asks(World *w, Near *c)
{
	if (c->question != UNASKED || (c->acked < c->owed && KEPT(DEAF_GETS_NONE)) ||
		(ncaches > 1 && c->seat_until == TICKS))
		return;
	w->deaf_holds |= c->acked < c->outwaited && c->seat_until > 0;
	c->question = ASKED;
	c->worth = TICKS;
}

static void
granter_notes(World *w, Near *c)
{
	if (c->question != ASKED || c->forgotten || (w->revoked && KEPT(LOST_GRANTS_NONE)))
		return;
	c->question = NOTED;
	c->seat_until = TICKS;
}

static void
redis_grants(World *w, Near *c)
{
	bool		deposed = w->serving != AT_HOME;

	if ((c->question == NOTED && (!deposed || !KEPT(LOST_GRANTS_NONE))) ||
		(c->question == ASKED && deposed && !KEPT(POSTGRES_GRANTS)))
	{
		c->question = ANSWERED;
		c->seated = true;
		send(c, GRANT);
	}
	else if (c->question == NOTED)
		c->question = c->worth = 0;
}

static void
hears(World *w, Near *c)
{
	int			message = receive(c);

	if (message & AFTER_GAP && KEPT(NOTICE_GAP))
		begins_anew(w, c);
	else if (message & GRANT)
	{
		c->until = KEPT(FROM_QUESTION) ? c->worth : TICKS;
		c->worth = 0;
	}
	else if (message & DROP)
	{
		c->heard++;
		c->copy = NOTHING;
		if (KEPT(TICKET))
			c->answer = NOTHING;
	}
}

static void
misses_message(World *w, Near *c)
{
	int			message = ncaches == 1 ? receive(c) : 0;

	if (message & GRANT)
		c->worth = 0;
	if (message)
		*(c->channel[0] ? &c->channel[0] : &c->gap) |= AFTER_GAP;
}

static void
ack_reaches_redis(World *w, Near *c)
{
	if (c->acked == c->heard)
		return;
	if (c->entry == ++c->acked || !KEPT(ENTRY_ANEW))
		c->entry = NO_ENTRY;
}

static void
ack_reaches_granter(World *w, Near *c)
{
	if (c->seat_acked == c->acked)
		return;
	c->seat_acked++;
	for (int i = 0; i < 2; i++)
		if (c->awaited[i] <= c->seat_acked || !KEPT(NUMBERED_ACK))
			c->awaited[i] = c->patience[i] = 0;
}

static void
reads(World *w, Near *c)
{
	if (!c->seated || c->answer || w->serving == NOWHERE ||
		(w->serving == ELSEWHERE && KEPT(ONLY_ENTERED)))
		return;
	for (int i = 0; i < 2; i++)
		if (is_committing(w, i) && w->writers[i].master == w->serving)
			return;
	c->answer = FRESH;
	if (w->serving == AT_HOME)
		c->entry = SHARED;
}

static void
keeps(World *w, Near *c)
{
	if (c->answer)
		c->copy = c->answer;
	c->answer = NOTHING;
}

/* ---- steps of the writers and the servers; i says which writer, or which master ---- */

static void
writer_marks(World *w, int master)
{
	int			i = w->writers[0].stage != IDLE;

	if (w->writers[i].stage != IDLE)
		return;
	w->writers[i].stage = MARKED;
	w->writers[i].master = master;
	EACH_CACHE(c, w)
	{
		if (master != AT_HOME || c->entry == NO_ENTRY || c->forgotten)
			continue;
		if (c->entry == SHARED)
		{
			send(c, DROP);
			c->owed++;
			c->entry = KEPT(ENTRY_UNTIL_ACK) ? c->owed : NO_ENTRY;
		}
		c->awaited[i] = KEPT(WRITER_WAITS) ? c->owed : 0;
	}
}

/* mlc_recall_await(), which comes when the other master's term is over. */
static void
writer_looks(World *w, int i)
{
	if (w->writers[i].stage != MARKED || w->serving == !w->writers[i].master)
		return;
	w->writers[i].stage = WAITING;
	EACH_CACHE(c, w)
		c->patience[i] = c->awaited[i] ? c->seat_until : 0;
	if (w->writers[i].master == ELSEWHERE && last_hold(w) > 0 && KEPT(OUTWAIT_LOST))
	{
		w->revoked = true;
		w->writers[i].sleep = last_hold(w);
	}
}

static void
writer_ends(World *w, int i)
{
	if (!is_committing(w, i))
		return;
	w->writers[i].stage = ENDED;
	w->writers[i].master = w->writers[i].sleep = 0;
	EACH_CACHE(c, w)
		c->awaited[i] = c->patience[i] = 0;
}

static void
writer_commits(World *w, int i)
{
	if (w->writers[i].stage != WAITING || w->writers[i].sleep || w->grace ||
		w->caches[0].patience[i] || w->caches[1].patience[i])
		return;
	EACH_CACHE(c, w)
	{
		c->copy = c->copy ? OUTDATED : NOTHING;
		c->answer = c->answer ? OUTDATED : NOTHING;
		if (c->awaited[i] && c->seat_until > 0)
			c->outwaited = c->awaited[i];
	}
	writer_ends(w, i);
}

/* A master's term ends, or the relay arms one. */
static void
fails_over(World *w, int master)
{
	if (w->serving == master)
		w->serving = NOWHERE;
	else if (w->serving == NOWHERE && !is_committing(w, 0) && !is_committing(w, 1))
		w->serving = master;
}

static void
directory_opens(World *w, int master)
{
	if (w->serving != master || is_committing(w, 0) || is_committing(w, 1) ||
		(last_hold(w) > 0 && KEPT(ONE_DIRECTORY)))
		return;
	forget_seats(w);
	w->serving = AT_HOME;
	w->revoked = false;
}

/* Or a standby is promoted.  What Redis may still know of the holders is not relied on. */
static void
postgres_restarts(World *w, int i)
{
	if (last_hold(w) == 0)
		return;
	writer_ends(w, 0);
	writer_ends(w, 1);
	forget_seats(w);
	w->revoked = true;
	w->grace = KEPT(GRACE) ? TICKS : 0;
}

static void
time_passes(World *w, int suspended)
{
	w->grace -= w->grace > 0;
	for (int i = 0; i < 2; i++)
		w->writers[i].sleep -= w->writers[i].sleep > 0;
	EACH_CACHE(c, w)
	{
		for (int i = 0; i < 2; i++)
			c->patience[i] -= c->patience[i] > 0;
		if (c->seat_until > 0 && --c->seat_until == 0)
			c->forgotten = true;
		if (suspended && !KEPT(COUNT_SUSPEND))
			continue;
		c->worth -= c->worth > 0;
		if (c->until > 0 && KEPT(LOOK_AT_CLOCK) && --c->until == 0)
			begins_anew(w, c);
	}
}

/* ---- the search ---- */

/* Takes the steps that are not delayed, and clears a cache that can never use a copy again. */
static void
settle(World *w, Near *c)
{
	if (ncaches > 1)
	{
		granter_notes(w, c);
		redis_grants(w, c);
		ack_reaches_granter(w, c);
		if (c->question == ASKED)
			c->question = c->worth = 0;
	}
	if (c->forgotten && c->until == 0 &&
		(c->question < NOTED || (c->worth == 0 && KEPT(FROM_QUESTION))))
		begins_anew(w, c);
}

/* The two caches are alike, so they are kept sorted. */
static void
reach(World *w, const World *from)
{
	if (memcmp(w, from, sizeof(World)) == 0)
		return;
	EACH_CACHE(c, w)
		settle(w, c);
	if (memcmp(&w->caches[0], &w->caches[1], sizeof(Near)) < 0)
	{
		Near		first = w->caches[0];

		w->caches[0] = w->caches[1];
		w->caches[1] = first;
	}
	small_reach(w);
}

static void
expand(const World *from)
{
	static void (*const of_cache[]) (World *, Near *) = {
		begins_anew, asks, granter_notes, redis_grants, hears, misses_message, ack_reaches_redis,
		ack_reaches_granter, reads, keeps, NULL
	};
	static void (*const of_others[]) (World *, int) = {
		writer_marks, writer_looks, writer_ends, writer_commits, fails_over, directory_opens,
		postgres_restarts, time_passes, NULL
	};

	for (int i = 0; i < 2; i++)
	{
		for (int step = 0; i < ncaches && of_cache[step]; step++)
		{
			World		w = *from;

			of_cache[step] (&w, &w.caches[i]);
			reach(&w, from);
		}
		for (int step = 0; of_others[step]; step++)
		{
			World		w = *from;

			of_others[step] (&w, i);
			reach(&w, from);
		}
	}
}

static bool
visit(const void *world)
{
	World		w = *(const World *) world;

	EACH_CACHE(c, &w)
		if (c->until > 0 && c->copy == OUTDATED)
			return false;
	expand(&w);
	return !w.deaf_holds;
}

static bool
check(int number, Rule rule, int caches)
{
	left_out = rule;
	ncaches = caches;
	return small_check(number, caches == 1 ? "a near cache" : "two near caches", breaches[rule],
					   rule == ALL_RULES, &(World) {0}, sizeof(World), visit);
}

int
check_near(int *tests)
{
	int			failed = !check(++*tests, ALL_RULES, 2);

	for (Rule rule = ALL_RULES; rule < RULES; rule++)
		failed += !check(++*tests, rule, 1);
	return failed;
}
