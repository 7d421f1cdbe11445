/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/effects.c
 *	  What a statement does to its session, and a hit would skip.
 *
 * Cursors are compared before and after, and messages are seen as they are sent.
 * queries/recording/judge/verdict.c finds the rest before it happens: locks, notifications and settings.
 * To compare settings would not do, since a load that sets the value which its own
 * session has already would still have to set it in another.
 *
 * Locks: none.
 *
 * Must not: change a message, or suppress one that will not be sent again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/strings.h"
#include "miscadmin.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/judge/effects.h"
#include "utils/memutils.h"
#include "utils/portal.h"

/* The memory context that has a child for each portal. */
static MemoryContext
portals_context(void)
{
	static MemoryContext portals = NULL;
	MemoryContext child;

	for (child = TopMemoryContext->firstchild; portals == NULL; child = child->nextchild)
	{
		if (child == NULL)
			elog(ERROR, "there is no memory context for portals");
		if (strcmp(child->name, "TopPortalContext") == 0)
			portals = child;
	}
	return portals;
}

/* The portal whose main context this is, or NULL. */
static Portal
portal_of(MemoryContext context)
{
	Portal		portal = GetPortalByName(context->ident);

	/* The context of the unnamed portal has a placeholder for its name. */
	if (portal == NULL || portal->portalContext != context)
		portal = GetPortalByName("");
	if (portal == NULL || portal->portalContext != context)
		return NULL;
	return portal;
}

/*
 * The names of the cursors that can be fetched from.  pg_cursor() would tell them too, but
 * before PostgreSQL 15.9, 16.5 and 17.1 it crashes on a portal that is still being planned.
 */
static List *
open_cursors(void)
{
	List	   *names = NIL;

	for (MemoryContext child = portals_context()->firstchild; child; child = child->nextchild)
	{
		Portal		portal = portal_of(child);

		if (portal == NULL)
			continue;
		if (portal->visible && portal->status == PORTAL_READY)
			names = lappend(names, pstrdup(portal->name));
	}
	return names;
}

/* Does this cursor return stored rows, whose reads no executor hook would show? */
static bool
is_held(const char *cursor)
{
	Portal		portal = GetPortalByName(cursor);

	if (portal == NULL || portal->holdStore == NULL)
		return false;
	if (MLC_FAULT_SKIP("verdict-held"))
		return false;
	return portal->status != PORTAL_ACTIVE;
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
 * Error context callback that refuses a load which sends a message.  PostgreSQL
 * asks for the context of every message that it sends or logs.  A message that
 * client_min_messages suppresses is not seen, so the key of a query holds that
 * setting.
 */
static void
judge_message(void *context)
{
	MemoryContext old;
	ErrorData  *message;

	if (mlc_recording == NULL || mlc_in_sandbox)
		return;

	/* Copying the message allocates, which is not always possible. */
	if (CritSectionCount > 0)
		return;
	if (in_error_recursion_trouble() || geterrcode() == ERRCODE_OUT_OF_MEMORY)
	{
		mlc_recording->refusal = mlc_reason(MLC_WHY_OUT_OF_MEMORY);
		return;
	}
	old = MemoryContextSwitchTo(context);
	message = CopyErrorData();
	if (message->elevel >= INFO && message->elevel < ERROR)
	{
		if (!MLC_FAULT_SKIP("effects-messages"))
			mlc_recording_refuse(MLC_WHY_SENDS_NOTICE);
	}

	/*
	 * The client must hear only what the statement's own run says.  A
	 * subtransaction that is ending must not be given another error.
	 */
	if (mlc_recording->is_tentative && message->output_to_client && message->elevel < ERROR &&
		IsTransactionState())
		elog(ERROR, "a tentative load has a message for the client");
	if (message->elevel == ERROR)
		mlc_observations_error(message);
	FreeErrorData(message);
	MemoryContextSwitchTo(old);
}

pg_attribute_hot void
mlc_effects_listen(ErrorContextCallback *messages)
{
	messages->callback = judge_message;
	messages->arg = CurrentMemoryContext;
	messages->previous = error_context_stack;
	error_context_stack = messages;
}

void
mlc_effects_begin(MlcEffects *effects)
{
	Assert(mlc_recording != NULL);

	effects->runs_code = mlc_recording->runs_code;
	effects->cursors = NIL;
	if (effects->runs_code)
		effects->cursors = open_cursors();
	mlc_effects_listen(&effects->messages);
}

/* Do two lists hold the same strings?  Sorts both in place. */
static bool
have_same_names(List *before, List *after)
{
	mlc_strings_sort(before);
	mlc_strings_sort(after);
	if (list_length(before) != list_length(after))
		return false;
	for (int i = 0; i < list_length(before); i++)
	{
		if (strcmp(list_nth(before, i), list_nth(after, i)) != 0)
			return false;
	}
	return true;
}

void
mlc_effects_end(MlcEffects *effects)
{
	List	   *after = NIL;

	error_context_stack = effects->messages.previous;
	if (effects->runs_code)
		after = open_cursors();
	if (have_same_names(effects->cursors, after))
		return;
	if (MLC_FAULT_SKIP("effects-cursors"))
		return;
	mlc_recording_refuse(MLC_WHY_CHANGES_CURSORS);
}
