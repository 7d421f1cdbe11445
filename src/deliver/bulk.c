/*-------------------------------------------------------------------------
 *
 * deliver/bulk.c
 *	  Removals by tag or pattern, and the indexes of tags.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "deliver/bulk.h"
#include "deliver/pipeline.h"
#include "miscadmin.h"
#include "redis/index.h"
#include "utils/memutils.h"

void *
mlc_bulk_create(MlcTarget *target, const MlcBatchEvent *event, const char *name, Size size)
{
	MlcBulk    *bulk = MemoryContextAllocZero(mlc_pipeline_context(target), size);

	bulk->by_index = event->op != MLC_OP_PATTERN;
	bulk->name = MemoryContextStrdup(mlc_pipeline_context(target), name);
	mlc_version_print(event->version, bulk->version);
	return bulk;
}

char
mlc_bulk_index_kind(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_TAG ? MLC_INDEX_TAG : MLC_INDEX_FETCHED;
}

/* A guard has one of two forms; see model/key.h. */
List *
mlc_bulk_globs(const MlcBatchEvent *event)
{
	return list_make2(psprintf("mlc:{%s}", event->key), psprintf("mlc:%s", event->key));
}

bool
mlc_bulk_read(MlcTarget *target, MlcBulk *bulk, MlcReply *reply, MlcStepAnswer *step)
{
	MlcRuleStat *fetched;

	if (!mlc_call_read_step(reply, step))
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
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache purge",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old;
	StringInfo	match = makeStringInfo();
	char		cursor[MLC_CURSOR_LEN] = "0";
	bool		good;

	appendStringInfo(match, "%s%s:%s", prefix, target->server->ns, glob ? "" : "*");
	if (glob)
		mlc_index_text(match, MLC_INDEX_TAG, glob, strlen(glob));
	old = MemoryContextSwitchTo(context);
	do
	{
		MlcReply   *page;

		CHECK_FOR_INTERRUPTS();
		MemoryContextReset(context);
		page = mlc_target_call(target, mlc_call_scan(cursor, match->data, MLC_SCAN_COUNT));
		good = page != NULL;
		if (good)
			strlcpy(cursor, page->elements[0]->str, sizeof(cursor));
		for (size_t i = 0; good && i < page->elements[1]->nelements; i++)
		{
			MlcReply   *name = page->elements[1]->elements[i];

			/* No name of ours has a zero byte in it. */
			good = strlen(name->str) != name->len || purge(target, name->str);
		}
	} while (good && strcmp(cursor, "0") != 0);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return good;
}

static bool
read_tidy(MlcTarget *target, MlcReply *reply, void *cursor)
{
	MlcStepAnswer step;

	if (!mlc_call_read_step(reply, &step))
		return false;
	strlcpy(cursor, step.cursor, MLC_CURSOR_LEN);
	return true;
}

/* The scan goes round for ever, so a new target may begin where an old one stopped. */
void
mlc_bulk_tidy(MlcTarget *target)
{
	static char cursors[MLC_MAX_TARGETS][MLC_CURSOR_LEN];
	char	   *cursor = cursors[target->number];

	mlc_pipeline_ask(target, mlc_call_tidy(target->server->ns, *cursor ? cursor : "0", MLC_BULK_SCAN),
					 read_tidy, cursor);
	(void) mlc_pipeline_push(target);
}
