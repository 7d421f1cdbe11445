/*-------------------------------------------------------------------------
 *
 * http/backlog.c
 *	  A queue of surrogate keys in which each stands once.
 *
 * A key that is added again keeps its place, so that one which changes all the
 * time is not put off for ever.  If its purge began too early for the later
 * change, it goes to the end for another.  The empty key stands for all pages,
 * and is always the first.  MLC_PAGE_PREFIX stands for all recorded pages.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "http/backlog.h"
#include "model/readtag.h"
#include "utils/timestamp.h"

typedef struct WaitingKey
{
	char		key[MLC_SURROGATE_LEN + 1];
	dlist_node	link;
	uint64		settled;		/* nothing up to this reading waits for it */
	uint64		due;			/* the first reading that it was added for */
	uint64		last_due;		/* the latest */
	uint64		mark;
	TimestampTz since;
} WaitingKey;

void
mlc_backlog_init(MlcBacklog *backlog)
{
	HASHCTL		ctl = {
		.keysize = MLC_SURROGATE_LEN + 1,
		.entrysize = sizeof(WaitingKey),
		.hcxt = CurrentMemoryContext
	};

	backlog->keys = hash_create("mlcache surrogate keys", 64, &ctl,
								HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
	dlist_init(&backlog->order);
	backlog->page_keys = 0;
}

/* Is it the key of one recorded page, or that of them all? */
static bool
is_page_key(const char *key)
{
	size_t		len = strlen(MLC_PAGE_PREFIX);

	if (strncmp(key, MLC_PAGE_PREFIX, len) != 0)
		return false;
	return key[len] == '\0' || (key[len] == ':' && strlen(key + len + 1) == 2 * MLC_READ_KEY_LEN);
}

static void
take_out(MlcBacklog *backlog, WaitingKey *waiting)
{
	backlog->page_keys -= is_page_key(waiting->key);
	dlist_delete(&waiting->link);
	hash_search(backlog->keys, waiting->key, HASH_REMOVE, NULL);
}

/* Takes out a key for which the purge of a wider one answers. */
static void
absorb(MlcBacklog *backlog, WaitingKey *wider, WaitingKey *waiting)
{
	wider->last_due = Max(wider->last_due, waiting->last_due);
	wider->mark = Max(wider->mark, waiting->mark);
	take_out(backlog, waiting);
}

static WaitingKey *
first(MlcBacklog *backlog)
{
	return dlist_is_empty(&backlog->order) ? NULL :
		dlist_head_element(WaitingKey, link, &backlog->order);
}

static WaitingKey
pop(MlcBacklog *backlog)
{
	WaitingKey	copy = *first(backlog);

	take_out(backlog, first(backlog));
	return copy;
}

static WaitingKey *
enter(MlcBacklog *backlog, const char *key, uint64 settled, uint64 due, uint64 mark)
{
	bool		found;
	WaitingKey *waiting = hash_search(backlog->keys, key, HASH_ENTER, &found);

	if (!found)
	{
		waiting->settled = settled;
		waiting->due = waiting->last_due = due;
		waiting->mark = mark;
		waiting->since = GetCurrentTimestamp();
		dlist_push_tail(&backlog->order, &waiting->link);
		backlog->page_keys += is_page_key(key);
	}
	waiting->last_due = Max(waiting->last_due, due);
	waiting->mark = Max(waiting->mark, mark);
	return waiting;
}

static void
replace_by_all(MlcBacklog *backlog, uint64 settled, uint64 due, uint64 mark)
{
	TimestampTz since = GetCurrentTimestamp();
	uint64		first_due = 0;

	while (first(backlog))
	{
		WaitingKey	gone = pop(backlog);

		settled = Min(settled, gone.settled);
		since = Min(since, gone.since);
		due = Max(due, gone.last_due);
		mark = Max(mark, gone.mark);
		if (gone.key[0] == '\0')
			first_due = gone.due;
	}
	enter(backlog, "", settled, first_due ? first_due : due, mark)->since = since;
	first(backlog)->last_due = due;

	/* A purge of all pages that is under way still counts. */
	if (first_due == 0)
		backlog->offered = 0;
}

/*
 * Replaces the keys of recorded pages that are due by this reading with the one
 * that they share, in the place of the oldest.  Those on offer stay, so that their
 * purge still counts.
 */
static void
replace_page_keys(MlcBacklog *backlog, uint64 due_by)
{
	WaitingKey *shared = hash_search(backlog->keys, MLC_PAGE_PREFIX, HASH_FIND, NULL);
	bool		is_placed = false;
	int			place = 0;
	dlist_mutable_iter iter;

	dlist_foreach_modify(iter, &backlog->order)
	{
		WaitingKey *waiting = dlist_container(WaitingKey, link, iter.cur);

		is_placed |= waiting == shared;
		if (place++ < backlog->offered || waiting == shared || !is_page_key(waiting->key))
			continue;
		if (waiting->last_due > due_by)
			continue;
		if (!is_placed)
		{
			shared = enter(backlog, MLC_PAGE_PREFIX, waiting->settled, waiting->due, waiting->mark);
			if (iter.next == &shared->link)
				iter.next = shared->link.next;
			dlist_delete(&shared->link);
			dlist_insert_before(&waiting->link, &shared->link);
			shared->settled = Min(shared->settled, waiting->settled);
			shared->due = Min(shared->due, waiting->due);
			shared->since = waiting->since;
			is_placed = true;
		}
		absorb(backlog, shared, waiting);
	}
}

void
mlc_backlog_add(MlcBacklog *backlog, const char *key, uint64 now, uint64 due,
				uint64 mark, int limit)
{
	/* The first key speaks for all, also for those about to go to the end. */
	if (backlog->offered > 0)
		now = Min(now, backlog->offered_at);
	if (key)
		(void) enter(backlog, key, now, due, mark);
	if (key == NULL || hash_get_num_entries(backlog->keys) - backlog->page_keys > limit)
		replace_by_all(backlog, now, due, mark);
	else if (backlog->page_keys > limit)
		replace_page_keys(backlog, PG_UINT64_MAX);
}

bool
mlc_backlog_is_due(MlcBacklog *backlog, uint64 now)
{
	return first(backlog) && first(backlog)->due <= now;
}

List *
mlc_backlog_offer(MlcBacklog *backlog, uint64 now, int most, int most_bytes)
{
	bool		all = first(backlog)->key[0] == '\0';
	WaitingKey *shared = hash_search(backlog->keys, MLC_PAGE_PREFIX, HASH_FIND, NULL);
	List	   *keys = NIL;
	int			bytes = 0;
	dlist_mutable_iter iter;

	/* Once all recorded pages are to go, their own keys need not be sent. */
	backlog->offered = 0;
	if (!all && shared && shared->due <= now)
		replace_page_keys(backlog, now);
	backlog->offered_mark = first(backlog)->mark;
	dlist_foreach_modify(iter, &backlog->order)
	{
		WaitingKey *waiting = dlist_container(WaitingKey, link, iter.cur);

		if (!all)
		{
			bytes += strlen(waiting->key) + 1;
			if (waiting->due > now || bytes > most_bytes || list_length(keys) == most)
				break;
			keys = lappend(keys, pstrdup(waiting->key));
			backlog->offered_mark = Max(backlog->offered_mark, waiting->mark);
		}
		else if (waiting->key[0] != '\0' && waiting->last_due <= now)
		{
			absorb(backlog, first(backlog), waiting);
			backlog->offered_mark = first(backlog)->mark;
		}
	}
	backlog->offered = all ? 1 : list_length(keys);
	backlog->offered_at = now;
	return keys;
}

void
mlc_backlog_done(MlcBacklog *backlog)
{
	while (backlog->offered > 0)
	{
		WaitingKey	done = pop(backlog);

		backlog->offered--;
		if (done.last_due <= backlog->offered_at)
			continue;
		if (done.key[0] == '\0')
			replace_by_all(backlog, backlog->offered_at, done.last_due, done.mark);
		else
			(void) enter(backlog, done.key, backlog->offered_at, done.last_due, done.mark);
	}
}

uint64
mlc_backlog_settled(MlcBacklog *backlog, uint64 now)
{
	return first(backlog) ? Min(first(backlog)->settled, now) : now;
}

double
mlc_backlog_age(MlcBacklog *backlog)
{
	return first(backlog) ? (GetCurrentTimestamp() - first(backlog)->since) / 1000.0 : 0;
}

bool
mlc_backlog_has_all(MlcBacklog *backlog)
{
	return first(backlog) && first(backlog)->key[0] == '\0';
}

void
mlc_backlog_rewind(MlcBacklog *backlog, uint64 now)
{
	dlist_iter	iter;

	backlog->offered = 0;
	dlist_foreach(iter, &backlog->order)
	{
		WaitingKey *waiting = dlist_container(WaitingKey, link, iter.cur);

		waiting->settled = Min(waiting->settled, now);
	}
}

List *
mlc_backlog_list(MlcBacklog *backlog)
{
	List	   *keys = NIL;
	dlist_iter	iter;

	dlist_foreach(iter, &backlog->order)
		keys = lappend(keys, dlist_container(WaitingKey, link, iter.cur)->key);
	return keys;
}

void
mlc_backlog_remove(MlcBacklog *backlog, const char *key)
{
	WaitingKey *waiting = hash_search(backlog->keys, key, HASH_FIND, NULL);

	Assert(backlog->offered == 0);
	if (waiting)
		take_out(backlog, waiting);
}
