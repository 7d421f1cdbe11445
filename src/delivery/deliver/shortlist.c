/*-------------------------------------------------------------------------
 *
 * delivery/deliver/shortlist.c
 *	  The keys that a purge tries ahead of its scan.
 *
 * An index of each rule in Redis would cost every fill a write and memory, so the keys
 * come from the table.  They are kept in memory only, and no more than
 * mlcache.relay_work_mem of them.  Tables are read a few blocks at a time, as their
 * keys are needed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_inherits.h"
#include "delivery/decode/batch.h"
#include "delivery/decode/catalogs.h"
#include "delivery/deliver/shortlist.h"
#include "rule/roster.h"
#include "rule/rule.h"

struct MlcShortlist
{
	MemoryContext context;
	StringInfoData keys;		/* its cursor is at the next one */
	List	   *rules;			/* ids of those whose tables are to be read */
	MlcRosterScan scan;
};

MlcShortlist *
mlc_shortlist_create(MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcShortlist *shortlist = palloc0(sizeof(MlcShortlist));

	shortlist->context = context;
	initStringInfo(&shortlist->keys);
	MemoryContextSwitchTo(old);
	return shortlist;
}

void
mlc_shortlist_add_keys(MlcShortlist *shortlist, const char *keys, int len)
{
	mlc_batch_keep_roster(&shortlist->keys, keys, len);
}

void
mlc_shortlist_add_rule(MlcShortlist *shortlist, int32 rule)
{
	MemoryContext old = MemoryContextSwitchTo(shortlist->context);

	shortlist->rules = list_append_unique_int(shortlist->rules, rule);
	MemoryContextSwitchTo(old);
}

static void
begin_table(MlcShortlist *shortlist)
{
	MlcRule    *rule = mlc_rule_read(linitial_int(shortlist->rules));
	List	   *relids = rule ? find_all_inheritors(rule->relid, NoLock, NULL) : NIL;
	MemoryContext old = MemoryContextSwitchTo(shortlist->context);

	shortlist->rules = list_delete_first(shortlist->rules);
	shortlist->scan.relids = list_copy(relids);
	shortlist->scan.spent = 0;
	MemoryContextSwitchTo(old);
}

static void
refill(MlcShortlist *shortlist)
{
	resetStringInfo(&shortlist->keys);
	if (shortlist->rules == NIL && shortlist->scan.relids == NIL)
		return;
	mlc_catalogs_forget();
	mlc_catalogs_begin();
	if (shortlist->scan.relids == NIL)
		begin_table(shortlist);
	if (shortlist->scan.relids != NIL)
		(void) mlc_roster_read(&shortlist->scan, &shortlist->keys);
	mlc_catalogs_end();
	mlc_catalogs_forget();
}

List *
mlc_shortlist_next(MlcShortlist *shortlist, int count)
{
	StringInfo	keys = &shortlist->keys;
	List	   *next = NIL;

	if (keys->cursor >= keys->len)
		refill(shortlist);
	while (keys->cursor < keys->len && list_length(next) < count)
	{
		next = lappend(next, keys->data + keys->cursor);
		keys->cursor += strlen(llast(next)) + 1;
	}
	return next;
}
