/*-------------------------------------------------------------------------
 *
 * audit/compare/audit.c
 *	  Compares what is cached with the rows.
 *
 * A rule is audited server by server, in two ways: where most rows seem to be
 * cached by rows in order (ordered.c), and then by what is cached (cached.c), but
 * for the keys that have been compared.  Lines of L1 go the same way.  What both
 * have in common is in walk.c.
 *
 * A difference makes a suspect, no more: see recheck.c.
 *
 * Locks: ACCESS SHARE on the table, like any query.  Must not: write, neither
 * to PostgreSQL nor to Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/audit.h"
#include "audit/compare/verbatim.h"
#include "audit/compare/walk.h"
#include "base/list.h"
#include "base/subxact.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "shm/progress.h"
#include "shm/trouble.h"
#include "utils/memutils.h"

/* What matches the rule's keys and the names of their guards. */
static char *
make_pattern(MlcRule *rule)
{
	StringInfoData pattern;

	initStringInfo(&pattern);
	appendStringInfoChar(&pattern, '*');
	mlc_key_glob(rule->template, &pattern);
	appendStringInfoChar(&pattern, '*');
	return pattern.data;
}

static List *
older_rules(MlcRule *rule)
{
	List	   *older = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_all())
	{
		MlcRule    *other = lfirst(lc);

		if (other->id < rule->id &&
			mlc_keytype_overlap(other->template, rule->template))
			older = lappend(older, other);
	}
	return older;
}

static void
audit_node(MlcAudit *audit, MlcRule *rule, MlcLink *server, MlcLink *link,
		   MlcSeen *l1_seen)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache audit",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcRemote	remote;
	MlcWalk		walk;
	bool		keep;
	bool		by_row;

	mlc_remote_open(&remote, link, audit->timeout);
	remote.compared = audit->compared;
	mlc_walk_begin(&walk, audit, rule, &remote);
	walk.server = server;
	walk.l1_seen = l1_seen;
	walk.older = older_rules(rule);
	walk.pattern = make_pattern(rule);
	walk.total = mlc_remote_size(&remote);
	mlc_seen_begin(&walk.seen);
	keep = rule->action == MLC_OP_REPLICATE && rule->expiry == 0;
	by_row = mlc_rows_can_walk(walk.rows) &&
		(keep || mlc_ordered_pays(&walk));
	walk.rows_expected = by_row ? mlc_rows_estimate(walk.rows) : 0;
	mlc_progress_begin("audit", rule->relid, walk.total + walk.rows_expected);
	if (by_row)
		mlc_ordered_walk(&walk, keep);
	mlc_cached_walk(&walk);
	mlc_progress_end();
	mlc_rows_close(walk.rows);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

/* ---- L1 ---- */

/*
 * A comparison of lines of L1.  The relay closes a key there before it sends its batch, so
 * what any server has applied L1 has, too.
 */
typedef struct LineAudit
{
	MlcAudit   *audit;
	MlcRule    *rule;
	MemoryContext context;
	MlcAudit	own;			/* what is fresh is no copy in Redis, and not
								 * counted as one */
	MlcRemote	remote;
	MlcWalk		walk;			/* begun with the first lines */
} LineAudit;

static void
begin_lines(LineAudit *self, MlcAudit *audit, MlcRule *rule)
{
	memset(self, 0, sizeof(LineAudit));
	self->audit = audit;
	self->rule = rule;
	self->context = AllocSetContextCreate(CurrentMemoryContext, "mlcache audit", ALLOCSET_DEFAULT_SIZES);
	self->own = *audit;
	memset(self->own.counts, 0, sizeof(self->own.counts));
	self->own.unsettled = self->own.told_checked = self->own.told_violations = 0;
	self->remote.server = "L1";
}

static void
compare_lines(LineAudit *self, MlcL1Copy *lines, int n)
{
	List	   *servers = mlc_link_all(self->rule->nservers, self->rule->servers);
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * n);

	if (servers == NIL)
		return;
	if (self->walk.rows == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(self->context);

		self->remote.serverid = ((MlcLink *) linitial(servers))->serverid;
		mlc_walk_begin(&self->walk, &self->own, self->rule, &self->remote);
		MemoryContextSwitchTo(old);
	}
	for (int i = 0; i < n; i++)
	{
		mlc_copy_key(&copies[i], lines[i].key, lines[i].keylen);
		mlc_copy_from_l1(&copies[i], self->rule, &lines[i].hit);
	}
	mlc_walk_compare(&self->walk, copies, n);
	mlc_walk_settle(&self->walk, true);
}

static void
end_lines(LineAudit *self)
{
	MlcAudit   *audit = self->audit;

	if (self->walk.rows)
		mlc_rows_close(self->walk.rows);
	for (int i = MLC_VERDICT_FRESH + 1; i < MLC_VERDICTS; i++)
	{
		audit->counts[i] += self->own.counts[i];
		audit->told_checked += self->own.counts[i];
		audit->told_violations += self->own.counts[i];
	}
	audit->unsettled += self->own.unsettled;
	audit->has_unloaded |= self->own.has_unloaded;
	MemoryContextDelete(self->context);
}

void
mlc_audit_l1(MlcAudit *audit, MlcRule *rule, MlcL1Copy *lines, int n)
{
	LineAudit	self;
	MemoryContext old;

	begin_lines(&self, audit, rule);
	old = MemoryContextSwitchTo(self.context);
	compare_lines(&self, lines, n);
	MemoryContextSwitchTo(old);
	end_lines(&self);
}

/* All lines of a rule, but for those that have been seen.  One plan serves them all. */
static void
walk_l1(MlcAudit *audit, MlcRule *rule, const MlcSeen *seen)
{
	LineAudit	self;
	MemoryContext context;
	MemoryContext old;
	MlcL1Cursor cursor = {0};
	int			step = 0;

	begin_lines(&self, audit, rule);
	context = AllocSetContextCreate(self.context, "mlcache audit L1", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	while (step >= 0)
	{
		MlcL1Copy  *lines;
		int			n = 0;
		int			nsample = 0;

		MemoryContextReset(context);
		lines = palloc(sizeof(MlcL1Copy) * 2 * MLC_WALK_ROWS);

		/* A step covers few buckets, and each query opens all partitions. */
		while (n < MLC_WALK_ROWS && (step = mlc_l1_walk(&cursor, rule->id, lines + n, MLC_WALK_ROWS)) >= 0)
		{
			CHECK_FOR_INTERRUPTS();
			n += step;
		}
		for (int i = 0; i < n; i++)
			mlc_seen_expect(seen, mlc_seen_hash(lines[i].key, lines[i].keylen));
		for (int i = 0; i < n; i++)
			if (mlc_walk_in_sample(audit, lines[i].key, lines[i].keylen) &&
				!mlc_seen_has(seen, mlc_seen_hash(lines[i].key, lines[i].keylen)))
				lines[nsample++] = lines[i];
		if (nsample > 0)
			compare_lines(&self, lines, nsample);
	}
	MemoryContextSwitchTo(old);
	end_lines(&self);
}

/* A part of a rule's audit that may fail alone. */
typedef struct AuditPart
{
	MlcAudit   *audit;
	MlcRule    *rule;
	MlcLink    *server;			/* NULL: L1 */
	MlcSeen    *l1_seen;
} AuditPart;

static void
audit_part(void *arg)
{
	AuditPart  *part = arg;

	if (part->server == NULL)
		walk_l1(part->audit, part->rule, part->l1_seen);
	else if (part->rule->template->verbatim)
		mlc_verbatim_audit(part->audit, part->rule, part->server, older_rules(part->rule));
	else
		foreach_ptr(MlcLink, node, mlc_remote_nodes(part->server, part->audit->timeout))
			audit_node(part->audit, part->rule, part->server, node, part->l1_seen);
}

static void
try_part(AuditPart *part)
{
	MlcAudit   *audit = part->audit;
	MemoryContext old = MemoryContextSwitchTo(CurTransactionContext);
	ErrorData  *error = list_member_ptr(audit->lost, part->server) ? NULL : mlc_subxact_try(audit_part, part);

	if (audit->error == NULL)
		audit->error = error;
	if (error && ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_CONNECTION_EXCEPTION)
		audit->lost = lappend(audit->lost, part->server);
	MemoryContextSwitchTo(old);
}

void
mlc_audit_rule(MlcAudit *audit, MlcRule *rule)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache audit rule",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcSeen		l1_seen;

	mlc_seen_begin(&l1_seen);
	foreach_ptr(MlcLink, server, lappend(mlc_link_all(rule->nservers, rule->servers), NULL))
	{
		AuditPart	part = {audit, rule, server, &l1_seen};

		try_part(&part);
	}
	if (audit->sample == 1 && audit->error == NULL && !audit->has_unloaded)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_KEYS_NOT_AUDITED, rule->key);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

void
mlc_audit_names(MlcAudit *audit, MlcRule *rule, MlcRemote *remote,
				MlcReply **names, int n)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache audit",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcWalk		walk;

	mlc_walk_begin(&walk, audit, rule, remote);
	if (rule->template->verbatim)
		mlc_verbatim_names(&walk, names, n);
	else
		mlc_cached_names(&walk, names, n);
	mlc_walk_settle(&walk, true);
	mlc_rows_close(walk.rows);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}
