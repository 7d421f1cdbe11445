/*-------------------------------------------------------------------------
 *
 * lock/pair.c
 *	  Takes a lock under its name and an alias.
 *
 * get_locked() locks a key as it was given, since lock() and programs may use that spelling.  Its
 * alias is the name that all spellings of the key have in common.
 *
 * Others may hold either name and then ask for the second, so each fixed order would deadlock with
 * somebody.  So we wait only briefly for the second name, and then release the first and queue for
 * the second.  The given name comes first: where all spell a key alike, nobody loses a place.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "common/hashfn.h"
#include "lock/held.h"
#include "lock/manager.h"
#include "lock/pair.h"

/*
 * Waits for the second name in ms, well below the usual deadlock_timeout.  They differ so that of
 * two sessions with one name each, the one with the alias wins, instead of both starting over.
 */
#define WAIT_FOR_ALIAS 20
#define WAIT_FOR_NAME 200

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
	for (int turn = 0;; turn = 1 - turn)
	{
		MlcLockRequest first = requests[turn];
		MlcLockRequest second = requests[1 - turn];
		int64		brief_wait = second.is_alias ? WAIT_FOR_ALIAS : WAIT_FOR_NAME;
		MlcHeld    *added;

		first.wait = ms_until(deadline);
		added = acquire_first(&first, &tokens[turn].token);
		if (tokens[turn].token == 0)
			return first.name;

		second.wait = ms_until(deadline);
		second.is_tentative = added != NULL && second.wait > brief_wait;
		if (second.is_tentative)
			second.wait = brief_wait;
		tokens[1 - turn].token = mlc_lock_acquire(&second);
		if (tokens[1 - turn].token != 0)
			return NULL;
		if (!second.is_tentative)
			return second.name;
		mlc_held_drop(added);
		mlc_manager_unlock(first.name, first.shared, true);
	}
}
