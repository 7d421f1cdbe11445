/*-------------------------------------------------------------------------
 *
 * writeback/site/rewrite.c
 *	  Refuses a transaction that alters a shared table and rewrites the old values of any.
 *
 * Its DDL must run at every site, but its UPDATE is sent like any write.  So each site would
 * rewrite what the one before has rewritten.  The sites then agree on a wrong value, which
 * no audit can find.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/list.h"
#include "writeback/site/migration.h"
#include "writeback/site/rewrite.h"
#include "writeback/site/state.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

typedef struct RewriteNote
{
	Oid			relid;
	TransactionId done_by[MLC_REWRITE_NAME_REUSED + 1]; /* for each step */
} RewriteNote;

static List *notes = NIL;		/* in TopTransactionContext */

static void
forget(void *unused)
{
	notes = NIL;
}

static RewriteNote *
note_of(Oid relid)
{
	static MemoryContextCallback callback = {.func = forget};
	MemoryContext old;
	RewriteNote *added;

	foreach_ptr(RewriteNote, note, notes)
	{
		if (note->relid == relid)
			return note;
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	added = palloc0(sizeof(RewriteNote));
	added->relid = relid;
	notes = lappend(notes, added);
	if (list_length(notes) == 1)
		MemoryContextRegisterResetCallback(TopTransactionContext, &callback);
	MemoryContextSwitchTo(old);
	return added;
}

/* What a savepoint has rolled back does not count. */
static bool
has_done(const RewriteNote *note, MlcRewriteStep step)
{
	return TransactionIdIsCurrentTransactionId(note->done_by[step]);
}

/* A table that the transaction has begun to share has no old values at other sites. */
static bool
is_rewritten(const RewriteNote *note)
{
	bool		replaced = has_done(note, MLC_REWRITE_FILLED) && has_done(note, MLC_REWRITE_NAME_REUSED);

	return (replaced || has_done(note, MLC_REWRITE_UPDATED)) && !bms_is_member(0, mlc_migration_columns(note->relid));
}

void
mlc_rewrite_note(Oid relid, MlcRewriteStep step)
{
	RewriteNote *own = note_of(relid);
	bool		altered = false;

	if (has_done(own, step))
		return;
	own->done_by[step] = GetCurrentTransactionId();
	foreach_ptr(RewriteNote, note, notes)
		altered |= has_done(note, MLC_REWRITE_ALTERED);
	foreach_ptr(RewriteNote, note, notes)
	{
		/* A restored copy sends nothing, and cannot tell its new columns. */
		if (altered && is_rewritten(note) && get_rel_name(note->relid) != NULL && !mlc_site_is_copy())
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_TRANSACTION_STATE),
					 errmsg("one transaction cannot alter a shared table and rewrite the old values of \"%s\"", get_rel_name(note->relid)),
					 errdetail("The DDL must run at every site, but the new values are sent to all sites, and would be rewritten there once more."),
					 errhint("Split it. Put the UPDATE into a migration of its own, and run that at one site only, once all sites have the DDL that it needs. "
							 "In Django and Rails, have that migration return early at the other sites.")));
	}
}
