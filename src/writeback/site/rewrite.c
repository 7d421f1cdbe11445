/*-------------------------------------------------------------------------
 *
 * writeback/site/rewrite.c
 *	  Warns of a transaction that alters a shared table and rewrites the old values of any.
 *
 * Its DDL must run at every site, but its UPDATE is sent like any write.  So each site would
 * rewrite what the one before has rewritten.  The sites then agree on a wrong value, which
 * no audit can find.
 *
 * The transaction leaves a row in mlcache.site_definition, so only a commit becomes a finding.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/merge/flush.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "shm/trouble.h"
#include "writeback/site/migration.h"
#include "writeback/site/rewrite.h"
#include "writeback/site/state.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#define DETAIL "The new values are sent to all sites. If the same migration runs there too, they are rewritten once more."
#define ADVICE "Put the UPDATE into a migration of its own, and run that at one site only, once all sites have the DDL. " \
	"In Django and Rails, have that migration return early at the other sites. " \
	"If this one has committed, the other sites already get the new values, and must not rewrite them."

/* The attnum of a row of mlcache.site_definition that asks for the finding. */
#define ASKS_FOR_FINDING INT64CONST(-2)

typedef struct RewriteNote
{
	Oid			relid;
	int			steps;
	bool		warned;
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

static void
warn(Oid relid)
{
	MlcDisguise disguise;

	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("this transaction alters a shared table and rewrites the old values of \"%s\"", get_rel_name(relid)),
			 errdetail(DETAIL),
			 errhint(ADVICE)));
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	SPI_connect();
	(void) mlc_site_query("INSERT INTO mlcache.site_definition (relation, attnum, since, definition, to_retry, to_audit)"
						  " VALUES ($1::oid, $2, $3, '', true, false)", "iii", (int64) relid, ASKS_FOR_FINDING, mlc_flush_stamp());
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}

/* A table that the transaction has begun to share has no old values at other sites. */
static bool
is_rewritten(const RewriteNote *note)
{
	bool		replaced = (note->steps & MLC_REWRITE_FILLED) && (note->steps & MLC_REWRITE_NAME_REUSED);

	return (replaced || (note->steps & MLC_REWRITE_UPDATED)) && !bms_is_member(0, mlc_migration_columns(note->relid));
}

void
mlc_rewrite_note(Oid relid, MlcRewriteStep step)
{
	RewriteNote *own = note_of(relid);
	bool		altered = false;

	if (own->steps & step)
		return;
	own->steps |= step;
	foreach_ptr(RewriteNote, note, notes)
		altered |= (note->steps & MLC_REWRITE_ALTERED) != 0;
	foreach_ptr(RewriteNote, note, notes)
	{
		if (!altered || note->warned || !is_rewritten(note) || get_rel_name(note->relid) == NULL)
			continue;
		note->warned = true;
		warn(note->relid);
	}
}

void
mlc_rewrite_report(void)
{
	SPITupleTable *found = mlc_site_query("DELETE FROM mlcache.site_definition WHERE to_retry AND attnum = $1"
										  " RETURNING relation::text", "i", ASKS_FOR_FINDING);

	for (uint64 i = 0; i < found->numvals; i++)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SHARED_ROWS_REWRITTEN, mlc_site_text(found, i, 0),
								  "A transaction has altered a shared table and rewritten the old values of this one. " DETAIL, ADVICE);
}
