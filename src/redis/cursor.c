/*-------------------------------------------------------------------------
 *
 * redis/cursor.c
 *	  Walks over the keyspace or an index in steps.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "redis/cursor.h"
#include "utils/memutils.h"

MlcCall *
mlc_cursor_scan(const MlcCursor *cursor, const char *glob, int count)
{
	MlcCall    *call = mlc_call_simple("[sS", "SCAN", mlc_cursor_text(cursor), "MATCH", glob, "COUNT", NULL);

	mlc_command_add_int(&call->cmd, count);
	return call;
}

MlcReply *
mlc_cursor_advance(MlcCursor *cursor, const MlcReply *reply)
{
	strlcpy(cursor->text, reply->elements[0]->str, sizeof(cursor->text));
	cursor->done = strcmp(cursor->text, "0") == 0;
	return reply->elements[1];
}

bool
mlc_cursor_loop(MlcScan *scan, bool go_on)
{
	if (scan->context == NULL)
	{
		scan->context = AllocSetContextCreate(CurrentMemoryContext, "mlcache scan",
											  ALLOCSET_DEFAULT_SIZES);
		scan->caller = MemoryContextSwitchTo(scan->context);
	}
	if (!go_on || scan->cursor.done)
	{
		MemoryContextSwitchTo(scan->caller);
		MemoryContextDelete(scan->context);
		return false;
	}
	CHECK_FOR_INTERRUPTS();
	MemoryContextReset(scan->context);
	return true;
}
