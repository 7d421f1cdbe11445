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
	MlcScan		scan = {0};
	bool		good = true;

	appendStringInfo(match, "%s%s:%s", prefix, target->server->ns, glob ? "" : "*");
	if (glob)
		mlc_index_text(match, MLC_INDEX_TAG, glob, strlen(glob));
	while (mlc_cursor_loop(&scan, good))
	{
		MlcReply   *names = mlc_target_scan(target, &scan.cursor, match->data);

		good = names != NULL;
		for (size_t i = 0; good && i < names->nelements; i++)
		{
			MlcReply   *name = names->elements[i];

			/* No name of ours has a zero byte in it. */
			good = strlen(name->str) != name->len || purge(target, name->str);
		}
	}
	return good;
}

static bool
read_tidy(MlcTarget *target, MlcReply *reply, void *cursor)
{
	MlcStepAnswer step;

	return mlc_call_read_step(reply, cursor, &step);
}

/* The scan goes round for ever, so a new target may begin where an old one stopped. */
void
mlc_bulk_tidy(MlcTarget *target)
{
	static MlcCursor cursors[MLC_MAX_TARGETS];
	MlcCursor  *cursor = &cursors[target->number];

	mlc_pipeline_ask(target, mlc_call_tidy(target->server->ns, cursor, MLC_BULK_SCAN), read_tidy, cursor);
	(void) mlc_pipeline_push(target);
}
