/*-------------------------------------------------------------------------
 *
 * writeback/merge/reorder.c
 *	  Gives refused changes a second try, in the order in which they were written.
 *
 * Batches go by writer, table and key.  So a row can come before its parent, or take a unique
 * value before another row has given it up.  Hence a first refusal is not final.  It is
 * final when the older changes have been tried, and none that was refused passes any more.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "base/list.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/reorder.h"
#include "utils/rel.h"

#define FEW_CHANGES 16			/* these are only tried one by one */

/* Of one rule, when the oldest change in the queue was written. */
typedef struct OldestChange
{
	int32		rule;
	MlcStamp	since;
} OldestChange;

MlcApplied
mlc_reorder_first_try(const char *writer, List *changes, bool wait)
{
	MlcStamp	oldest = PG_INT64_MAX;
	MlcApplied	done;

	foreach_ptr(MlcChange, change, changes)
		oldest = Min(oldest, change->since);
	done = mlc_apply_changes(writer, changes, wait);
	if (list_length(done.deferred) < list_length(changes))
		mlc_parked_wake(oldest);
	foreach_ptr(MlcChange, change, done.doubtful)
		mlc_parked_add_refused(change, writer, false);
	return done;
}

static int
by_time(const ListCell *a, const ListCell *b)
{
	const MlcChange *x = lfirst(a);
	const MlcChange *y = lfirst(b);

	return (x->since > y->since) - (x->since < y->since);
}

static int
by_row(const ListCell *a, const ListCell *b)
{
	const MlcChange *x = lfirst(a);
	const MlcChange *y = lfirst(b);
	int			order = x->rule != y->rule ? x->rule - y->rule : strcmp(x->key, y->key);

	if (order == 0)
		order = by_time(a, b);

	/*
	 * In Redis all columns of a row have one time.  Those that wait come
	 * first.
	 */
	return order != 0 ? order : (int) x->outcome - (int) y->outcome;
}

/* Tries changes of one rule and distinct keys, and adds the refused ones to a list. */
static List *
try_changes(List *changes, List *refused, bool wait)
{
	int32		rule = ((MlcChange *) linitial(changes))->rule;
	const MlcMergeTable *table = mlc_merge_table_of_rule(rule);

	foreach_ptr(MlcChange, change, changes)
	{
		change->outcome = MLC_CHANGE_WAITS;
		change->parts = list_make1(change);
	}
	if (table)
		mlc_apply_rows(table, MLC_QUEUE_WRITER, changes, wait);
	foreach_ptr(MlcChange, change, changes)
	{
		if (change->outcome == MLC_CHANGE_APPLIED)
			continue;
		if (change->outcome == MLC_CHANGE_REFUSED)
			refused = lappend(refused, change);
		else if (table)
			mlc_apply_defer(table, change, wait);
		else
			(void) mlc_queue_add(rule, change, false);
	}
	return refused;
}

/* Tries the oldest change of each row, a table at a time.  Returns what is left. */
static List *
try_by_table(List *changes, bool wait)
{
	List	   *left = NIL;
	List	   *together = NIL;

	list_sort(changes, by_row);
	foreach_ptr(MlcChange, change, changes)
	{
		const MlcChange *last = together != NIL ? llast(together) : NULL;

		if (last && last->rule != change->rule)
		{
			left = try_changes(together, left, wait);
			together = list_make1(change);
		}
		else if (last && strcmp(last->key, change->key) == 0)
			left = lappend(left, change);
		else
			together = lappend(together, change);
	}
	return together != NIL ? try_changes(together, left, wait) : left;
}

/* Returns what is left in reverse, so that a chain in either direction takes two passes at most. */
static List *
try_one_by_one(List *changes, bool wait)
{
	List	   *left = NIL;
	List	   *reversed = NIL;

	foreach_ptr(MlcChange, change, changes)
		left = try_changes(list_make1(change), left, wait);
	for (int i = list_length(left) - 1; i >= 0; i--)
		reversed = lappend(reversed, list_nth(left, i));
	return reversed;
}

static List *
referenced_rules(const MlcMergeTable *table)
{
	Relation	relation = table_open(table->rule->relid, AccessShareLock);
	List	   *keys = copyObject(RelationGetFKeyList(relation));
	List	   *rules = NIL;

	table_close(relation, AccessShareLock);
	foreach_ptr(ForeignKeyCacheInfo, key, keys)
	{
		const MlcMergeTable *parent = mlc_merge_table_of_relation(key->confrelid);

		if (parent)
			rules = list_append_unique_int(rules, parent->rule->id);
	}
	return rules;
}

List *
mlc_reorder_prerequisites(const MlcChange *change)
{
	const MlcMergeTable *table = mlc_merge_table_of_rule(change->rule);

	if (table && change->sqlstate == ERRCODE_FOREIGN_KEY_VIOLATION)
		return referenced_rules(table);
	return mlc_change_collides(change->sqlstate) ? list_make1_int(change->rule) : NIL;
}

/* known is a list of those that were looked up before. */
static OldestChange *
oldest_change(List **known, int32 rule)
{
	OldestChange *found;

	foreach_ptr(OldestChange, oldest, *known)
	{
		if (oldest->rule == rule)
			return oldest;
	}
	found = palloc(sizeof(OldestChange));
	found->rule = rule;
	(void) mlc_queue_count(rule, &found->since);
	*known = lappend(*known, found);
	return found;
}

/* Only older changes count, so no two wait for each other. */
static bool
follows_waiting_change(const MlcChange *change, List **known)
{
	List	   *rules = mlc_reorder_prerequisites(change);

	/* A trigger may have looked at any table. */
	if (ERRCODE_TO_CATEGORY(change->sqlstate) != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION && change->sqlstate != ERRCODE_NO_DATA_FOUND)
	{
		foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
			rules = lappend_int(rules, table->rule->id);
	}
	for (int i = 0; i < list_length(rules); i++)
		if (oldest_change(known, list_nth_int(rules, i))->since < change->since)
			return true;
	return false;
}

/* Parks the changes that must wait for others, and returns the rest. */
static List *
delay_followers(List *changes)
{
	List	   *known = NIL;
	const char *delayed = NULL;
	List	   *left = NIL;

	list_sort(changes, by_time);
	foreach_ptr(MlcChange, change, changes)
	{
		if (follows_waiting_change(change, &known))
		{
			OldestChange *oldest = oldest_change(&known, change->rule);

			oldest->since = Min(oldest->since, change->since);
			change->outcome = MLC_CHANGE_WAITS;
		}
	}

	/*
	 * The later changes of a row may need the one that waits, as to make the
	 * row.
	 */
	list_sort(changes, by_row);
	foreach_ptr(MlcChange, change, changes)
	{
		if (change->outcome == MLC_CHANGE_WAITS || (delayed && strcmp(delayed, change->key) == 0))
		{
			change->outcome = MLC_CHANGE_WAITS;
			delayed = change->key;
			mlc_parked_add_refused(change, change->origin, true);
		}
		else
			left = lappend(left, change);
	}
	return left;
}

/* Adds the outcomes to the counters of the writers that brought the changes. */
static void
count_outcomes(List *changes)
{
	int64		applied = 0;
	int64		refused = 0;

	for (int i = 0; i < list_length(changes); i++)
	{
		const MlcChange *change = list_nth(changes, i);
		const MlcChange *next = i + 1 < list_length(changes) ? list_nth(changes, i + 1) : NULL;

		applied += change->outcome == MLC_CHANGE_APPLIED;
		refused += change->outcome == MLC_CHANGE_REFUSED;
		if (applied + refused > 0 && (next == NULL || strcmp(next->origin, change->origin) != 0))
		{
			mlc_ledger_count(change->origin, applied, refused, 0);
			applied = refused = 0;
		}
	}
}

void
mlc_reorder_second_try(List *changes, bool wait)
{
	List	   *left = list_copy(changes);
	int			before;

	/* Mostly the parents have come by now, and few statements do. */
	do
	{
		before = list_length(left);
		left = before > FEW_CHANGES ? try_by_table(left, wait) : left;
	} while (list_length(left) < before - before / 4);
	list_sort(left, by_time);
	do
	{
		before = list_length(left);
		left = try_one_by_one(left, wait);
	} while (list_length(left) < before);
	if (!wait)
		left = delay_followers(left);
	list_sort(left, by_row);
	foreach_ptr(MlcChange, change, left)
		mlc_ledger_reject(mlc_merge_table_of_rule(change->rule), wait ? MLC_QUEUE_WRITER : change->origin, change);
	if (wait)
		return;
	count_outcomes(changes);
	foreach_ptr(MlcChange, change, changes)
	{
		if (change->outcome != MLC_CHANGE_WAITS)
			mlc_parked_wake(change->since);
	}
}
