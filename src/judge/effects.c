/*-------------------------------------------------------------------------
 *
 * judge/effects.c
 *	  What a statement does to its session, and a hit would skip.
 *
 * Cursors are compared before and after, and messages are seen as they are sent.
 * judge/verdict.c finds the rest before it happens: locks, notifications and settings.
 * To compare settings would not do, since a load that sets the value which its own
 * session has already would still have to set it in another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "depend/observations.h"
#include "depend/recording.h"
#include "judge/effects.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/portal.h"

/* The memory context that has a child for each portal. */
static MemoryContext
portals_context(void)
{
	static MemoryContext portals = NULL;

	for (MemoryContext child = TopMemoryContext->firstchild; portals == NULL; child = child->nextchild)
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

		if (portal != NULL && portal->visible && portal->status == PORTAL_READY)
			names = lappend(names, pstrdup(portal->name));
	}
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

	if (mlc_recording == NULL || mlc_in_sandbox || CritSectionCount > 0)
		return;
	if (in_error_recursion_trouble() || geterrcode() == ERRCODE_OUT_OF_MEMORY)
	{
		mlc_recording->refusal = mlc_reason(MLC_WHY_OUT_OF_MEMORY);
		return;
	}
	old = MemoryContextSwitchTo(context);
	message = CopyErrorData();
	if (message->elevel >= INFO && message->elevel < ERROR && !MLC_FAULT_SKIP("effects-messages"))
		mlc_recording_refuse(MLC_WHY_SENDS_NOTICE);
	if (message->elevel == ERROR)
		mlc_observations_error(message);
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
		mlc_recording_refuse(MLC_WHY_CHANGES_CURSORS);
}
