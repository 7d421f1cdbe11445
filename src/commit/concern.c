/*-------------------------------------------------------------------------
 *
 * commit/concern.c
 *	  What a transaction leaves for the relay to do.
 *
 * This decides whether a commit waits for the relay, and whether the relay hurries
 * for it.  It never decides what is delivered, since the relay decodes all WAL.
 *
 * Under wal capture nothing of ours runs in a statement.  So the tables that a
 * transaction has written are taken from its statistics.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "commit/concern.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "rule/rule.h"
#include "shm/delivery.h"
#include "utils/memutils.h"
#include "utils/pgstat_internal.h"
#include "utils/rel.h"

static MlcConcern concern = MLC_CONCERN_NONE;
static List *marked_rules = NIL;	/* their ids, in TopTransactionContext */
static bool marked = false;
static Oid	only_server = MLC_ALL_SERVERS;	/* of the rules so far */
static bool any_server = false; /* it may concern others too */
static bool tables_noted = false;

void
mlc_concern_note(MlcConcern part)
{
	concern = Max(concern, part);
	mlc_commit_has_work = true;

	/* The rules of marked keys are noted at the commit. */
	any_server |= part == MLC_CONCERN_RELAY;
}

static bool
commit_waits(void)
{
	return mlc_guc_commits_wait() && MyBackendType == B_BACKEND;
}

pg_attribute_hot void
mlc_concern_note_rule(int32 id, MlcConcern part)
{
	MlcRule    *rule = commit_waits() && !any_server ? mlc_rule_by_id(id) : NULL;
	Oid			serverid = InvalidOid;

	concern = Max(concern, part);
	if (rule != NULL && rule->nservers == 1 && rule->tag == NULL)
		serverid = get_foreign_server_oid(rule->servers[0], true);
	if (!OidIsValid(serverid) || (OidIsValid(only_server) && only_server != serverid))
		any_server = true;
	only_server = serverid;
	if (part == MLC_CONCERN_KEYS)
	{
		MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

		marked_rules = lappend_int(marked_rules, id);
		MemoryContextSwitchTo(old);
	}
}

/* No further table can add anything. */
static bool
concerns_everything(void)
{
	return concern == MLC_CONCERN_RELAY && any_server;
}

static pg_attribute_hot bool
tables_matter(void)
{
	if (concerns_everything())
		return false;
	if (concern == MLC_CONCERN_KEYS || commit_waits())
		return true;
	return mlc_segment_my_relay() != NULL;
}

static void
note_unknown_tables(void)
{
	if (mlc_segment_my_relay() != NULL)
		mlc_concern_note(MLC_CONCERN_RELAY);
}

static pg_attribute_hot void
note_rules(const MlcRelationRules *rules)
{
	for (int i = 0; rules && i < rules->nbindings; i++)
	{
		MlcRule    *rule = rules->bindings[i].rule;

		/* Even a strong rule needs the relay if its trigger has not fired. */
		if (!list_member_int(marked_rules, rule->id))
			mlc_concern_note_rule(rule->id, MLC_CONCERN_RELAY);
	}
}

/* A commit that does not wait for the caches must not wait for an update of the extension. */
static void
read_rules(Oid relid)
{
	Relation	relation;

	if (!commit_waits() && !mlc_rule_try_lock())
	{
		note_unknown_tables();
		return;
	}

	/* The transaction holds a lock on it, unless it is a TOAST table. */
	relation = try_relation_open(relid, AccessShareLock);
	if (relation == NULL)
		return;
	note_rules(mlc_rule_lookup(relation));
	relation_close(relation, AccessShareLock);
}

static void
note_table(Oid relid)
{
	MlcRelationRules *cached;

	if (relid < FirstNormalObjectId)
		return;
	if (relid == mlc_rule_relid())
	{
		mlc_concern_note(MLC_CONCERN_RELAY);
		return;
	}

	/*
	 * Only a new lock reads the latest invalidations, and only a wait needs
	 * them.
	 */
	cached = commit_waits() ? NULL : mlc_rule_cached(relid);
	if (cached)
		note_rules(cached);
	else
		read_rules(relid);
}

static PgStat_TableXactStatus *
first_written_table(void)
{
	if (MLC_FAULT_SKIP("synchronous-tables"))
		return NULL;
	return pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel())->first;
}

/* That list is private to PostgreSQL.  If it misses a write, any table may have been written. */
pg_attribute_hot void
mlc_concern_rows_written(void)
{
	if (!tables_matter() || !TransactionIdIsValid(GetCurrentTransactionIdIfAny()))
		return;
	if (!pgstat_track_counts || first_written_table() == NULL)
		note_unknown_tables();
}

pg_attribute_hot void
mlc_concern_before_commit(void)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()) || !tables_matter())
		return;
	if (!OidIsValid(MyDatabaseId) || !OidIsValid(mlc_rule_relid()))
		return;
	if (!pgstat_track_counts)
	{
		note_unknown_tables();
		return;
	}
	for (PgStat_TableXactStatus *table = first_written_table();
		 table != NULL && !concerns_everything(); table = table->next)
		note_table(MLC_STATS_RELID(table->parent));
	tables_noted = true;
}

void
mlc_concern_marked(void)
{
	marked = true;
}

pg_attribute_hot bool
mlc_concern_any(void)
{
	return concern != MLC_CONCERN_NONE;
}

pg_attribute_hot bool
mlc_concern_is_none(void)
{
	if (concern != MLC_CONCERN_NONE)
		return false;
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return tables_noted;

	/*
	 * An apply worker commits a prepared transaction without an xid or a
	 * statement.
	 */
	return MyBackendType != B_BG_WORKER;
}

pg_attribute_hot bool
mlc_concern_is_settled(void)
{
	return concern == MLC_CONCERN_KEYS && marked;
}

pg_attribute_hot Oid
mlc_concern_server(void)
{
	return any_server ? MLC_ALL_SERVERS : only_server;
}

pg_attribute_hot void
mlc_concern_end(void)
{
	concern = MLC_CONCERN_NONE;
	marked_rules = NIL;
	marked = any_server = tables_noted = false;
	only_server = MLC_ALL_SERVERS;
}
