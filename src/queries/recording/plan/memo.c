/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/memo.c
 *	  What recordings have found out about a cached plan.
 *
 * The address of a plan is reused once the plan is freed, so it cannot be a key.
 * A memo lives in its plan's own memory context instead, and is found among that
 * context's reset callbacks.
 *
 * Locks: none.  Must not: keep a finding that depends on the role, a setting or a parameter.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "queries/recording/plan/memo.h"
#include "rule/inval.h"
#include "utils/memutils.h"

/* Does nothing.  Its address tells our callbacks from others. */
static void
attachment_marker(void *arg)
{
}

typedef struct Attachment
{
	MemoryContextCallback callback; /* must be first; "arg" is the key */
	uint64		data[FLEXIBLE_ARRAY_MEMBER];	/* the caller's bytes */
} Attachment;

pg_attribute_hot void *
mlc_memo_attached(MemoryContext context, const void *key)
{
	for (MemoryContextCallback *callback = context->reset_cbs; callback; callback = callback->next)
		if (callback->func == attachment_marker && callback->arg == key)
			return ((Attachment *) callback)->data;
	return NULL;
}

void *
mlc_memo_attach(MemoryContext context, void *key, Size size)
{
	static bool callbacks_are_visible = true;
	Attachment *attachment;

	if (!callbacks_are_visible)
		return NULL;

	/* A plan outside the plan cache does not outlive its statement. */
	if (MemoryContextGetParent(context) != CacheMemoryContext)
		return NULL;
	attachment = MemoryContextAllocZero(context, offsetof(Attachment, data) + size);
	attachment->callback.func = attachment_marker;
	attachment->callback.arg = key;
	MemoryContextRegisterResetCallback(context, &attachment->callback);

	/*
	 * The list is private to PostgreSQL.  Should a release keep callbacks
	 * elsewhere, stop attaching, or memos that we cannot find would pile up.
	 */
	callbacks_are_visible = context->reset_cbs == &attachment->callback;
	return attachment->data;
}

MlcMemo *
mlc_memo_of(PlannedStmt *stmt)
{
	MemoryContext context = GetMemoryChunkContext(stmt);
	Size		flags_size = list_length(stmt->rtable) * sizeof(bool);
	MlcMemo    *memo;

	if (mlc_memo_is_off())
		return NULL;
	memo = mlc_memo_attached(context, stmt);
	if (memo == NULL)
		memo = mlc_memo_attach(context, stmt, offsetof(MlcMemo, plain_relations) + flags_size);
	if (memo == NULL)
		return NULL;

	/* The columns depend on the plan alone, and outlast catalog changes. */
	if (memo->changes != mlc_inval_changes)
	{
		memo->context = context;
		memo->changes = mlc_inval_changes;
		memset(memo->plain_relations, 0, flags_size);
		memo->tagged_in = 0;
	}
	return memo;
}

Bitmapset *
mlc_memo_columns(const MlcMemo *memo, const Plan *scan)
{
	if (memo == NULL || scan->plan_node_id >= list_length(memo->columns))
		return NULL;
	return list_nth(memo->columns, scan->plan_node_id);
}

void
mlc_memo_keep_columns(MlcMemo *memo, const Plan *scan, const Bitmapset *columns)
{
	MemoryContext old;

	if (memo == NULL)
		return;
	Assert(scan->plan_node_id >= 0);
	old = MemoryContextSwitchTo(memo->context);
	while (list_length(memo->columns) <= scan->plan_node_id)
		memo->columns = lappend(memo->columns, NULL);
	lfirst(list_nth_cell(memo->columns, scan->plan_node_id)) = bms_copy(columns);
	MemoryContextSwitchTo(old);
}
