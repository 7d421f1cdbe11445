/*-------------------------------------------------------------------------
 *
 * queries/report/view.c
 *	  Whether a session has seen more than the caches show.
 *
 * A transaction that writes or locks has a view of its own until it ends.  It collides
 * if it may have met another's commit: by an error, a conflict, a locked row, or a row
 * that was no longer there.  Its client will then look for that commit's rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/own_locks.h"
#include "commit/synchronous.h"
#include "lock/held.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "queries/report/state.h"
#include "queries/report/view.h"
#include "rule/temporary.h"

bool		mlc_view_listens = false;

static bool has_temporary = false;

/* Of the present transaction: */
static bool looked = false;		/* for temporary objects */
static bool writes = false;		/* or locks, or has tried to */
static bool collided = false;
static uint64 waits_before = 0; /* commits that had waited by then */

static void
look_for_temporary(void)
{
	looked = true;
	has_temporary = mlc_temporary_objects_exist();
}

static void
collide(void)
{
	collided = true;
	waits_before = mlc_synchronous_client.waits;
}

void
mlc_view_begin(void)
{
	has_temporary = OidIsValid(mlc_temporary_schema());
}

void
mlc_view_starting(const QueryDesc *query)
{
	const PlannedStmt *plan = query->plannedstmt;

	writes |= query->operation != CMD_SELECT || plan->hasModifyingCTE || plan->rowMarks != NIL;

	/* ON COMMIT DROP comes after the look of a commit. */
	if (has_temporary && !looked && !TransactionIdIsValid(GetTopTransactionIdIfAny()))
		look_for_temporary();
}

void
mlc_view_ending(const QueryDesc *query)
{
	const PlannedStmt *plan = query->plannedstmt;

	/* The client does not see what a foreign key looks at. */
	if (InNoForceRLSOperation())
		return;
	if (plan->hasModifyingCTE || query->operation == CMD_MERGE ||
		(query->operation == CMD_SELECT ? plan->rowMarks != NIL : query->estate->es_processed == 0) ||
		(IsA(plan->planTree, ModifyTable) && ((ModifyTable *) plan->planTree)->onConflictAction != ONCONFLICT_NONE))
		collide();
}

void
mlc_view_utility(const Node *statement)
{
	writes |= IsA(statement, LockStmt) || (IsA(statement, CopyStmt) && ((const CopyStmt *) statement)->is_from);
	mlc_view_listens |= IsA(statement, ListenStmt);
	if (!IsA(statement, TransactionStmt))
		mlc_state_may_grow();
}

void
mlc_view_failed(void)
{
	/* A library that failed to load may have replaced custom settings. */
	mlc_state_may_grow();
	if (writes)
		collide();
}

void
mlc_view_before_commit(void)
{
	if (has_temporary || TransactionIdIsValid(GetTopTransactionIdIfAny()))
		look_for_temporary();
}

bool
mlc_view_settle(char status)
{
	/*
	 * A commit that has waited since has brought the caches past the
	 * collision.
	 */
	bool		ahead = status != 'T' && collided && waits_before == mlc_synchronous_client.waits;

	/* No hook is told of the functions that triggers call. */
	if (writes)
		mlc_state_may_grow();
	if (status == 'I')
		looked = writes = collided = false;
	return ahead;
}

/* Weak locks on tables may take the fast path instead, and are known from their statements. */
static bool
is_more_than_reading(const PROCLOCK *lock)
{
	return (lock->holdMask & ~LOCKBIT_ON(AccessShareLock)) != 0 &&
		lock->tag.myLock->tag.locktag_type != LOCKTAG_VIRTUALTRANSACTION;
}

bool
mlc_view_is_own(char status)
{
	return status == 'E' || writes || has_temporary || TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		(status == 'I' ? DefaultXactIsoLevel : XactIsoLevel) >= XACT_REPEATABLE_READ ||
		mlc_held_any() || mlc_own_locks_any(is_more_than_reading);
}
