/*-------------------------------------------------------------------------
 *
 * audit/compare/verbatim.c
 *	  The audit of a rule with the action "delete".
 *
 * Its keys have no guards, and their values are the application's.  So they go through
 * comparison.c, whose second look comes once the relay has caught up.  mlcache has not written
 * these values, so they are no violations for health().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/fields.h"
#include "audit/compare/sources.h"
#include "audit/compare/verbatim.h"
#include "audit/keys/keyspace.h"
#include "audit/keys/preview.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/wal.h"
#include "commit/xact.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "shm/progress.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define OTHER_RULE_TIMEOUT 2000 /* ms for the rows of a page */

typedef struct VerbatimAudit
{
	MlcWalk    *walk;
	ForeignServer *server;
	MlcComparison comparison;
} VerbatimAudit;

/* Counts an outcome as one that the view "consistency" need not hear of, and reports a bad one. */
static void
report(void *arg, const MlcOutcome *outcome)
{
	VerbatimAudit *self = arg;
	MlcAudit   *audit = self->walk->audit;
	MlcFinding	finding = {.rule = self->walk->rule,.server = self->server->servername,.verdict = MLC_VERDICT_FRESH};

	if (outcome->class == MLC_VALUE_CHANGED)
		return;
	audit->compared++;
	if (audit->repair && outcome->class == MLC_VALUE_DIFFERS && outcome->stale_field)
		mlc_xact_add(self->walk->rule, MLC_OP_INVALIDATE, outcome->copy->key, outcome->copy->keylen, NULL, 0);

	/* Unlike compare(), an audit does not name the columns that it left out. */
	if (outcome->class == MLC_VALUE_INCOMPARABLE || outcome->class == MLC_VALUE_DIFFERS ||
		(outcome->class == MLC_VALUE_FRESH && outcome->has_unread))
	{
		audit->incomparable++;
		return;
	}
	if (outcome->class == MLC_VALUE_ORPHAN)
	{
		finding.verdict = MLC_VERDICT_ORPHAN;
		finding.detail = "There is no such row.";
	}
	else if (outcome->class == MLC_VALUE_STALE)
	{
		finding.verdict = MLC_VERDICT_STALE;
		finding.detail = psprintf("Its field \"%s\" differs from the column.", outcome->stale_field);
		finding.xmin = outcome->copy->row.xmin;
	}
	audit->counts[finding.verdict]++;
	audit->told_checked++;
	if (finding.verdict == MLC_VERDICT_FRESH)
		return;
	audit->told_violations++;
	finding.key = outcome->copy->key;
	finding.keylen = outcome->copy->keylen;
	audit->report(audit->arg, &finding);
}

/* A key without a row is no orphan if a row may give it under this other rule. */
static void
leave_to_rule(MlcRule *other, MlcCopy *copies, int n)
{
	MlcPreview	preview = {.rule = other,.lookup_timeout = OTHER_RULE_TIMEOUT};
	char	  **names = palloc0(sizeof(char *) * n);
	ErrorData  *error;

	for (int i = 0; i < n; i++)
	{
		if (!mlc_row_is_absent(&copies[i].row) || !mlc_key_gives(other->template, copies[i].key, copies[i].keylen))
			continue;
		names[i] = pnstrdup(copies[i].key, copies[i].keylen);
		preview.matches = lappend(preview.matches, names[i]);
	}
	error = preview.matches != NIL ? mlc_preview_look_up(&preview) : NULL;
	if (error)
		FreeErrorData(error);	/* its keys count as not comparable */
	for (int i = 0; i < n; i++)
	{
		if (names[i] != NULL && !list_member_ptr(preview.without_row, names[i]))
			copies[i].row.state = MLC_ROW_UNKNOWN;
	}
}

/* The keys of older rules have not been picked. */
static void
leave_to_newer_rules(void *arg, MlcCopy *copies, int n)
{
	VerbatimAudit *self = arg;
	bool		has_orphan = false;

	for (int i = 0; i < n; i++)
		has_orphan |= mlc_row_is_absent(&copies[i].row);
	foreach_ptr(MlcRule, other, has_orphan ? mlc_rule_all() : NIL)
	{
		if (other->id > self->walk->rule->id)
			leave_to_rule(other, copies, n);
	}
}

static VerbatimAudit *
begin(MlcWalk *walk, Oid serverid)
{
	VerbatimAudit *self = palloc0(sizeof(VerbatimAudit));

	self->walk = walk;
	self->server = GetForeignServer(serverid);
	self->comparison.rows = walk->rows;
	self->comparison.columns = mlc_object_columns(walk->rule);
	self->comparison.plain_fields = mlc_fields_of(walk->rule);
	self->comparison.review_rows = leave_to_newer_rules;
	self->comparison.report = report;
	self->comparison.arg = self;
	mlc_comparison_begin(&self->comparison);
	return self;
}

static void
finish(VerbatimAudit *self)
{
	MlcAudit   *audit = self->walk->audit;

	if (self->comparison.nsuspects > 0 && mlc_recheck_wait(self->server->serverid, mlc_wal_insert_end(), audit->timeout))
		mlc_comparison_look_again(&self->comparison);
	else
		audit->unsettled += self->comparison.nsuspects;
	mlc_comparison_end(&self->comparison);
}

void
mlc_verbatim_names(MlcWalk *walk, MlcReply **names, size_t n)
{
	VerbatimAudit *self;

	/* Lists and documents have no fields, and may cost a scan of the table. */
	if (walk->rule->loader != NULL || !mlc_rows_are_comparable(walk->rows))
		return;
	mlc_seen_begin(&walk->seen);
	self = begin(walk, walk->remote->serverid);
	mlc_sources_names(&self->comparison, walk, walk->remote, names, n);
	finish(self);
}

static void
tell_missing_rights(const MlcRule *rule, Oid serverid)
{
	ereport(NOTICE,
			(errmsg("only top-level integers, booleans and texts were compared for '%s'", rule->key),
			 errdetail("For more you must own the table, and own the server or have the role mlcache_admin."),
			 mlc_keyspace_shows_names(serverid) ? 0 :
			 errhint("GRANT mlcache_admin TO %s;", quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

void
mlc_verbatim_audit(MlcAudit *audit, MlcRule *rule, MlcLink *server, List *older)
{
	MlcWalk		walk = {.audit = audit,.rule = rule,.older = older};
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache audit", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	walk.rows = mlc_rows_open(rule);
	if (mlc_access_hides_rows(rule, GetUserId()))
		ereport(WARNING,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("cache rule '%s' is not audited", rule->key),
				 errdetail("Its keys could show rows that a policy hides from this role.")));
	else
	{
		VerbatimAudit *self = begin(&walk, server->serverid);
		int64		incomparable = audit->incomparable;

		/*
		 * The vote confirms guesses about any value, so it takes the rights
		 * of compare().
		 */
		self->comparison.by_vote = rule->loader == NULL && mlc_is_table_owner(rule->relid, GetUserId()) &&
			mlc_keyspace_shows_names(server->serverid);
		mlc_sources_scan(&self->comparison, &walk, server, "audit");
		finish(self);
		mlc_progress_end();
		if (rule->loader == NULL && !self->comparison.by_vote && audit->incomparable > incomparable)
			tell_missing_rights(rule, server->serverid);
	}
	mlc_rows_close(walk.rows);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}
