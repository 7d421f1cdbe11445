/*-------------------------------------------------------------------------
 *
 * extras.c
 *	  Hands the calls of base/extras.h on to queries/ and writeback/.
 *
 * Must not: keep state, or do work that belongs to an extra.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/extras.h"
#include "ddl/unique.h"
#include "writeback/ddl/declare.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/write.h"
#include "writeback/read/pending.h"

#define FLUSH_PATIENCE 3000		/* ms that detach() waits for a stuck writer */

/* ---- rules that merge ---- */

bool
mlc_extras_rule_merges(int32 rule)
{
	return mlc_merge_table_of_rule(rule) != NULL;
}

void
mlc_extras_check_merge(MlcRule *rule, Jsonb *merge)
{
	mlc_declare_check(rule, merge);
}

void
mlc_extras_attach_merge(MlcRule *rule, Jsonb *merge)
{
	mlc_declare_merge(rule, merge);
	if (!mlc_unique_is_kept(rule))
		mlc_declare_refuse_key(rule);
}

MlcMergeTable *
mlc_extras_merges_of(Oid relid)
{
	return mlc_merge_table_of_relation(relid);
}

MlcRule *
mlc_extras_merges_rule(const MlcMergeTable *merges)
{
	return merges->rule;
}

void
mlc_extras_merges_close(const MlcMergeTable *merges)
{
	mlc_write_close(merges);
	(void) mlc_flush_await(FLUSH_PATIENCE);
}

void
mlc_extras_merges_flush(const MlcMergeTable *merges)
{
	mlc_write_flush(merges);
}

void
mlc_extras_merges_forget(const MlcMergeTable *merges)
{
	mlc_declare_forget(merges->rule->id, merges->rule->relid, NULL);
}

int
mlc_extras_count_flushers(void)
{
	return mlc_flush_count();
}

/* ---- reads of rows with merged changes on their way ---- */

bool
mlc_extras_any_merges(void)
{
	return mlc_merge_tables() != NIL;
}

void
mlc_extras_pending_ask(MlcPending *pending, int n)
{
	mlc_pending_ask(pending, n);
}

text *
mlc_extras_pending_show(const MlcPending *pending, text * row)
{
	return mlc_pending_show(pending, row);
}
