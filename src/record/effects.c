/*-------------------------------------------------------------------------
 *
 * record/effects.c
 *	  What a statement does to its session, and a hit would skip.
 *
 * Cursors are compared before and after, and messages are seen as they are sent.
 * record/verdict.c finds the rest before it happens: locks, notifications and settings.
 * To compare settings would not do, since a load that sets the value which its own
 * session has already would still have to set it in another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "record/effects.h"
#include "record/observed.h"
#include "record/recording.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/portal.h"
#include "utils/tuplestore.h"

/* The names of the cursors that can be fetched from, as pg_cursors has them. */
static List *
open_cursors(void)
{
	ReturnSetInfo result = {.type = T_ReturnSetInfo,.allowedModes = SFRM_Materialize};
	List	   *names = NIL;
	TupleTableSlot *slot;
	FmgrInfo	function;

	LOCAL_FCINFO(call, 0);

	result.econtext = CreateStandaloneExprContext();
	fmgr_info(F_PG_CURSOR, &function);
	InitFunctionCallInfoData(*call, &function, 0, InvalidOid, NULL, (Node *) &result);
	(void) FunctionCallInvoke(call);
	slot = MakeSingleTupleTableSlot(result.setDesc, &TTSOpsMinimalTuple);
	while (tuplestore_gettupleslot(result.setResult, true, false, slot))
	{
		bool		isnull;
		char	   *name = TextDatumGetCString(slot_getattr(slot, 1, &isnull));
		Portal		portal = GetPortalByName(name);

		if (portal && portal->status == PORTAL_READY)
			names = lappend(names, name);
	}
	ExecDropSingleTupleTableSlot(slot);
	tuplestore_end(result.setResult);
	FreeExprContext(result.econtext, true);
	return names;
}

static bool
is_held(const char *cursor)
{
	Portal		portal = GetPortalByName(cursor);

	return portal && portal->holdStore && portal->status != PORTAL_ACTIVE && !MLC_FAULT_SKIP("verdict-held");
}

bool
mlc_effects_is_held(const char *cursor)
{
	if (cursor)
		return is_held(cursor);
	foreach_ptr(char, name, open_cursors())
	{
		if (is_held(name))
			return true;
	}
	return false;
}

/*
 * PostgreSQL asks for the context of every message that it sends or logs.  One that
 * client_min_messages suppresses is not seen, so the key of a query holds that setting.
 */
static void
note_message(void *context)
{
	MemoryContext old;
	ErrorData  *message;

	if (mlc_recording == NULL || mlc_aside || CritSectionCount > 0)
		return;
	if (in_error_recursion_trouble() || geterrcode() == ERRCODE_OUT_OF_MEMORY)
	{
		mlc_recording->refusal = "It has run out of memory.";
		return;
	}
	old = MemoryContextSwitchTo(context);
	message = CopyErrorData();
	if (message->elevel >= INFO && message->elevel < ERROR && !MLC_FAULT_SKIP("effects-messages"))
		mlc_recording_refuse("It raises a notice or a warning.");
	if (message->elevel == ERROR)
		mlc_observed_error(message);
	FreeErrorData(message);
	MemoryContextSwitchTo(old);
}

void
mlc_effects_listen(ErrorContextCallback *messages)
{
	messages->callback = note_message;
	messages->arg = CurrentMemoryContext;
	messages->previous = error_context_stack;
	error_context_stack = messages;
}

void
mlc_effects_begin(MlcEffects *effects)
{
	effects->runs_code = mlc_recording->runs_code;
	effects->cursors = effects->runs_code ? open_cursors() : NIL;
	mlc_effects_listen(&effects->messages);
}

static int
compare_names(const ListCell *a, const ListCell *b)
{
	return strcmp(lfirst(a), lfirst(b));
}

void
mlc_effects_end(MlcEffects *effects)
{
	List	   *before = effects->cursors;
	List	   *after;
	bool		same;

	error_context_stack = effects->messages.previous;
	after = effects->runs_code ? open_cursors() : NIL;
	list_sort(before, compare_names);
	list_sort(after, compare_names);
	same = list_length(before) == list_length(after);
	for (int i = 0; same && i < list_length(before); i++)
		same = strcmp(list_nth(before, i), list_nth(after, i)) == 0;
	if (!same && !MLC_FAULT_SKIP("effects-cursors"))
		mlc_recording_refuse("It leaves a cursor open, or closes one that it has not opened.");
}
