/*-------------------------------------------------------------------------
 *
 * plan/memo.c
 *	  What recordings have found out about a cached plan.
 *
 * The address of a plan is reused once the plan is freed, so it cannot be a key.
 * A memo lives in its plan's own memory context instead, and is found among that
 * context's reset callbacks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "plan/memo.h"
#include "rule/inval.h"
#include "utils/memutils.h"

/* Only its address matters. */
static void
mark(void *arg)
{
}

typedef struct Attachment
{
	MemoryContextCallback mark; /* its argument is the key */
	uint64		data[FLEXIBLE_ARRAY_MEMBER];
} Attachment;

void *
mlc_memo_attached(MemoryContext context, const void *key)
{
	for (MemoryContextCallback *callback = context->reset_cbs; callback; callback = callback->next)
		if (callback->func == mark && callback->arg == key)
			return ((Attachment *) callback)->data;
	return NULL;
}

void *
mlc_memo_attach(MemoryContext context, void *key, Size size)
{
	static bool findable = true;
	Attachment *attachment;

	/* Other plans do not outlive their statement. */
	if (!findable || MemoryContextGetParent(context) != CacheMemoryContext)
		return NULL;
	attachment = MemoryContextAllocZero(context, offsetof(Attachment, data) + size);
	attachment->mark.func = mark;
	attachment->mark.arg = key;
	MemoryContextRegisterResetCallback(context, &attachment->mark);

	/* The list is private.  Memos that it does not show would pile up. */
	findable = context->reset_cbs == &attachment->mark;
	return attachment->data;
}

MlcMemo *
mlc_memo_of(PlannedStmt *stmt)
{
	MemoryContext context = GetMemoryChunkContext(stmt);
	MlcMemo    *memo;

	if (mlc_memo_is_off())
		return NULL;
	if ((memo = mlc_memo_attached(context, stmt)) == NULL)
		memo = mlc_memo_attach(context, stmt, offsetof(MlcMemo, plain_relations) + list_length(stmt->rtable) * sizeof(bool));
	if (memo && memo->changes != mlc_inval_changes)
	{
		memo->context = context;
		memo->changes = mlc_inval_changes;
		memset(memo->plain_relations, 0, list_length(stmt->rtable) * sizeof(bool));
		memo->named_in = 0;
	}
	return memo;
}

Bitmapset *
mlc_memo_columns(const MlcMemo *memo, const Plan *scan)
{
	return memo && scan->plan_node_id < list_length(memo->columns) ? list_nth(memo->columns, scan->plan_node_id) : NULL;
}

void
mlc_memo_keep_columns(MlcMemo *memo, const Plan *scan, const Bitmapset *columns)
{
	MemoryContext old;

	if (memo == NULL)
		return;
	old = MemoryContextSwitchTo(memo->context);
	while (list_length(memo->columns) <= scan->plan_node_id)
		memo->columns = lappend(memo->columns, NULL);
	lfirst(list_nth_cell(memo->columns, scan->plan_node_id)) = bms_copy(columns);
	MemoryContextSwitchTo(old);
}
