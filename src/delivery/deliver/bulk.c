/*-------------------------------------------------------------------------
 *
 * delivery/deliver/bulk.c
 *	  Removals by tag or pattern, and the indexes of tags.
 *
 * Most are small, and are done within their batch.  The size of one is known only
 * when it is over, so each batch has a budget of work for each target.  What does not
 * fit is left to void.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/deliver/bulk.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/scope.h"
#include "delivery/deliver/term.h"
#include "delivery/deliver/void.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/index.h"

#define BUDGET 200000			/* roughly in microseconds of Redis */
#define MEMBERS_COST 8000		/* of a step through an index */
#define TIDY_PAUSE 1000			/* ms after a step that has found nothing */
#define TIDY_HURRY 50			/* dead members after which there is none */

static int64 spent[MLC_MAX_TARGETS];

void
mlc_bulk_begin_batch(MlcTarget *target)
{
	spent[target->number] = 0;
}

/* A target that is set aside keeps nobody waiting. */
static bool
may_spend(MlcTarget *target, const char *scope, MlcVersion version, int cost)
{
	if (target->aside || MLC_FAULT_SKIP("void-begin"))
		return true;
	if (mlc_void_covers(target, scope, version))
		return false;
	spent[target->number] += cost;
	if (spent[target->number] <= BUDGET)
		return true;
	mlc_void_take_over(target, scope, version);
	return false;
}

/* May the pattern match keys of the action "delete"? */
static bool
reaches_verbatim_keys(MlcTarget *target, const char *glob)
{
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(target->server->serverid))
	{
		if (mlc_keytype_may_match(glob, rule->template))
			return true;
	}
	return false;
}

bool
mlc_bulk_admit(MlcTarget *target, const MlcBatchEvent *event, int cost)
{
	const char *scope = mlc_scope_name(event);

	if (event->op != MLC_OP_PATTERN || !reaches_verbatim_keys(target, event->key))
		return may_spend(target, scope, event->version, cost);

	/* Only a pass looks at keys that have no guard. */
	if (!mlc_void_covers(target, scope, event->version))
		mlc_void_take_over(target, scope, event->version);
	return false;
}

bool
mlc_bulk_go_on(MlcTarget *target, const MlcBulk *bulk)
{
	if (may_spend(target, bulk->scope, bulk->floor, bulk->by_index ? MEMBERS_COST : MLC_BULK_SCAN_COST))
		return true;
	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		if (other->server == target->server)
			(void) mlc_pipeline_push(other);
	}
	return false;
}

void *
mlc_bulk_create(MlcTarget *target, const MlcBatchEvent *event, const char *name, Size size)
{
	MlcBulk    *bulk = MemoryContextAllocZero(mlc_pipeline_context(target), size);

	bulk->by_index = event->op != MLC_OP_PATTERN;
	bulk->name = MemoryContextStrdup(mlc_pipeline_context(target), name);
	bulk->scope = MemoryContextStrdup(mlc_pipeline_context(target), mlc_scope_name(event));
	bulk->floor = event->version;
	mlc_version_print(event->version, bulk->version);
	return bulk;
}

char
mlc_bulk_index_kind(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_TAG ? MLC_INDEX_TAG : MLC_INDEX_FETCHED;
}

/* A guard has one of two forms; see model/key.h.  So has the name of a stale copy. */
List *
mlc_bulk_globs(const MlcBatchEvent *event)
{
	List	   *globs = list_make2(psprintf("mlc:{%s}", event->key), psprintf("mlc:%s", event->key));

	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (rule->stale > 0 && !rule->gone)
			return list_concat(globs, list_make2(psprintf("mlc:mlc:{%s}", event->key), psprintf("mlc:mlc:%s", event->key)));
	}
	return globs;
}

bool
mlc_bulk_read(MlcTarget *target, MlcBulk *bulk, MlcReply *reply, MlcStepAnswer *step)
{
	MlcRuleStat *fetched;

	if (!mlc_call_read_step(reply, &bulk->cursor, step))
		return false;
	target->stat->invalidated += step->removed;
	fetched = bulk->by_index ? mlc_segment_rule_stat(MyDatabaseId, MLC_RULE_FETCHED) : NULL;
	if (fetched)
		pg_atomic_fetch_add_u64(&fetched->events, step->removed);
	return true;
}

bool
mlc_bulk_purge(MlcTarget *target, const char *prefix, const char *glob,
			   bool (*purge) (MlcTarget *target, const char *index))
{
	StringInfo	match = makeStringInfo();
	MlcScan		scan = {.cursor = target->emptying.indexes};
	bool		good = true;

	appendStringInfo(match, "%s%s:%s", prefix, target->server->ns, glob ? "" : "*");
	if (glob)
		mlc_index_text(match, MLC_INDEX_TAG, glob, strlen(glob));
	while (mlc_cursor_loop(&scan, good))
	{
		MlcReply   *names = mlc_target_scan(target, &scan.cursor, match->data);

		mlc_term_prolong();
		good = names != NULL;
		for (size_t i = 0; good && i < names->nelements; i++)
		{
			MlcReply   *name = names->elements[i];

			/* No name of ours has a zero byte in it. */
			good = strlen(name->str) != name->len || purge(target, name->str);
		}
		good = good && mlc_target_may_scan_on(target, &scan.cursor, &target->emptying.indexes);
	}
	return good;
}

/* The scan goes round while there are indexes, so a new target may begin where an old one stopped. */
typedef struct Tidying
{
	MlcCursor	cursor;
	int64		due;			/* by mlc_clock_ms() */
} Tidying;

/* The more a step has found, the sooner comes the next. */
static bool
read_tidy(MlcTarget *target, MlcReply *reply, void *arg)
{
	Tidying    *tidying = arg;
	MlcStepAnswer step;

	if (!mlc_call_read_step(reply, &tidying->cursor, &step))
		return false;
	tidying->due = mlc_clock_ms() + (step.removed >= TIDY_HURRY ? 0 : TIDY_PAUSE / (1 + step.removed));
	return true;
}

void
mlc_bulk_tidy(MlcTarget *target)
{
	static Tidying tidyings[MLC_MAX_TARGETS];
	Tidying    *tidying = &tidyings[target->number];
	int64		now = mlc_clock_ms();

	if (now < tidying->due)
		return;
	tidying->due = now + TIDY_PAUSE;
	mlc_pipeline_ask(target, mlc_call_tidy(target->server->ns, &tidying->cursor, MLC_BULK_SCAN), read_tidy, tidying);
	(void) mlc_pipeline_push(target);
}
