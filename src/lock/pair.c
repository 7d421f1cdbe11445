/*-------------------------------------------------------------------------
 *
 * lock/pair.c
 *	  Takes a lock under its name and an alias.
 *
 * get_locked() locks a key as it was given, since lock() and programs may use that spelling.  Its
 * alias is the name that all spellings of the key have in common.
 *
 * The name comes first, so where all spell a key alike, the alias is free and nobody loses a place.
 * But the alias' holder may go on to ask for that name.  So we wait only briefly for the alias, or
 * not at all if it has a queue, and then release the name and queue for the alias.
 *
 * With the alias in hand, we poll for the name, which other callers give up in time.  Queuing for it
 * would close a cycle, and however brief that is, the deadlock check of a third session can find it.
 *
 * If polling fails, lock() or a program has the name, and only its queue leads to it.  So we poll no
 * more, and with the name in hand we wait for the alias twice as long in each round.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/process.h"
#include "common/hashfn.h"
#include "lock/fence.h"
#include "lock/held.h"
#include "lock/manager.h"
#include "lock/pair.h"

/*
 * Waits for the second name in ms, well below the usual deadlock_timeout.  They differ so that of
 * two sessions with one name each, the one with the alias wins, unless the other has polled in vain.
 */
#define WAIT_FOR_ALIAS 10
#define WAIT_FOR_NAME 30
#define WAIT_AFTER_POLLING 50
#define POLL_PAUSE 2

/* A hash stands for a text that cannot name a lock. */
static const char *
valid_name(const char *text)
{
	if (mlc_lock_name_error(text) == NULL)
		return text;
	return psprintf("~%016llx", (unsigned long long) hash_bytes_extended((const unsigned char *) text, (int) strlen(text), 0));
}

static int64
ms_until(int64 deadline)
{
	int64		left = deadline - mlc_clock_ms();

	return Max(left, 0);
}

/* Returns the lock if this request has added it, so that releasing it breaks no promise. */
static MlcHeld *
acquire_first(const MlcLockRequest *request, int64 *token)
{
	bool		was_held;

	mlc_held_reconcile();
	was_held = mlc_held_find(request->name) != NULL;
	*token = mlc_lock_acquire(request);
	return was_held ? NULL : mlc_held_find(request->name);
}

/* How many ms to wait for the second name, after so many rounds through both queues. */
static int64
patience_for(const MlcLockRequest *second, int rounds)
{
	if (!second->is_alias)
		return rounds == 0 ? WAIT_FOR_NAME : 0;
	if (rounds > 0)
		return (int64) WAIT_AFTER_POLLING << (rounds - 1);
	return mlc_manager_is_contended(second->name) ? 0 : WAIT_FOR_ALIAS;
}

/* Asks for the second name on behalf of a caller that will release the first if it returns 0. */
static int64
try_second(MlcLockRequest request, int64 patience)
{
	int64		until = mlc_clock_ms() + Min(request.wait, patience);
	int64		token;

	request.is_tentative = true;
	request.wait = request.is_alias ? patience : 0;
	while ((token = mlc_lock_acquire(&request)) == 0)
	{
		if (request.is_alias || ms_until(until) == 0)
			break;
		mlc_process_nap(POLL_PAUSE);
	}
	return token;
}

const char *
mlc_pair_acquire(const MlcLockRequest *request, const char *alias, MlcNamedToken tokens[2])
{
	int64		deadline = mlc_clock_ms() + request->wait;
	MlcLockRequest requests[2] = {*request, *request};

	Assert(request->xact);
	requests[1].name = valid_name(alias);
	requests[1].is_alias = true;
	tokens[0].name = requests[0].name;
	tokens[1].name = requests[1].name;
	for (int step = 0;; step++)
	{
		int			turn = step % 2;
		MlcLockRequest first = requests[turn];
		MlcLockRequest second = requests[1 - turn];
		int64		patience;
		bool		may_yield;
		MlcHeld    *added;

		first.wait = ms_until(deadline);
		first.no_escalation = first.is_alias;	/* no path covers its name */
		added = acquire_first(&first, &tokens[turn].token);
		if (tokens[turn].token == 0)
			return first.name;

		/* The name's token may stand for the alias, so it sets the mode. */
		if (second.is_alias && !mlc_fence_is_shared(tokens[0].token))
			second.shared = false;

		/* A path of aliases would hold rows before their names are had. */
		second.no_escalation = second.is_alias && mlc_held_find(first.name) != NULL;
		second.wait = ms_until(deadline);
		patience = patience_for(&second, step / 2);

		/* The last moments of the wait are spent in the queue of the alias. */
		may_yield = added != NULL && (!second.is_alias || second.wait > patience);
		tokens[1 - turn].token = may_yield ? try_second(second, patience) : mlc_lock_acquire(&second);

		/*
		 * Somebody may have had the second since the first's token was drawn,
		 * and the caller has not seen that token yet.
		 */
		if (added && tokens[1 - turn].token > tokens[turn].token)
		{
			tokens[turn].token = tokens[1 - turn].token;
			mlc_held_set_token(added, tokens[turn].token);
		}
		if (tokens[1 - turn].token != 0)
			return NULL;
		if (!may_yield)
			return second.name;
		mlc_held_drop(added);
		mlc_manager_unlock(first.name, first.shared, true);
	}
}
