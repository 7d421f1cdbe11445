/*-------------------------------------------------------------------------
 *
 * ddl/document.c
 *	  Attaching and detaching queries, and keeping their sources up to date.
 *
 * Locks: attaching and detaching exclude each other, and DDL on functions and
 * types that is yet to commit.  Writers of a table are held off while
 * its sources change, so each change is captured by the old ones or the new.  A user's DDL holds
 * off no writers for that.  It leaves the sources alone, and adds a stopgap where one is missing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/dry_run.h"
#include "base/extras.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/catalog.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commit/xact.h"
#include "ddl/capacity.h"
#include "ddl/carrier.h"
#include "ddl/check.h"
#include "ddl/depend.h"
#include "ddl/document.h"
#include "ddl/firing.h"
#include "ddl/foreign.h"
#include "ddl/formats.h"
#include "ddl/identity.h"
#include "ddl/locks.h"
#include "ddl/open_writers.h"
#include "ddl/ready.h"
#include "ddl/rebind.h"
#include "document/loader.h"
#include "document/view.h"
#include "http/listing.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "nodes/makefuncs.h"
#include "redis/claim.h"
#include "redis/server.h"
#include "rule/access.h"
#include "rule/detached.h"
#include "rule/rule.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "rule/subscription.h"
#include "rule/succession.h"
#include "rule/template.h"
#include "rule/unconfirmed.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#define SOURCES_MAX 256
#define COLUMNS_MAX 64			/* names that a rule has room for */

#define NEW_SECRET "('x' || left(md5(gen_random_uuid()::text), 16))::bit(64)::bigint"

/* ---- checks ---- */

static void
check_word(const char *name, const char *word, const char *one, const char *other)
{
	if (word && strcmp(word, one) != 0 && strcmp(word, other) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%s of an attached query must be %s or %s, not \"%s\"", name, one, other, word)));
}

static void
check_options(const MlcAttach *rule)
{
	if (mlc_template_is_verbatim(rule->action))
		mlc_check_delete(rule);
	else if (strcmp(rule->action, "invalidate") != 0 && strcmp(rule->action, "refresh") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("action of an attached query must be invalidate, refresh or delete, not \"%s\"",
						rule->action),
				 errhint("For keys that the application fills, use action => 'delete'.")));
	check_word("consistency", rule->consistency, "eventual", "strong");
	check_word("capture", rule->capture, "wal", "trigger");
	check_word("on_unreachable", rule->on_unreachable, "error", "degrade");
	if (rule->stale > 0 && strcmp(rule->consistency, "strong") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a strong attached query cannot have the option \"stale\"")));
}

void
mlc_document_check_beside(const char *key, const MlcTemplate *template, const MlcRule *other)
{
	/* Where nothing is loaded, it does no harm if two rules give a key. */
	if (template->verbatim && other->template->verbatim &&
		(other->document == 0 || strcmp(key, other->key) != 0))
		return;
	if (mlc_keytype_overlap(template, other->template))
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("key template '%s' may give the same keys as '%s'", key, other->key),
				 errhint("Detach the other rule first, or use another key prefix.")));
}

static void
check_key_is_free(const char *key, const MlcTemplate *template, int32 id)
{
	foreach_ptr(MlcRule, other, mlc_rule_near(key))
	{
		if (other->id != id)
			mlc_document_check_beside(key, template, other);
	}
}

/* A caller who says how changes are captured gets no watch. */
static bool
may_record(const char *capture)
{
	return capture == NULL && mlc_read_set_size > 0 && OidIsValid(mlc_extras_watch_function());
}

/* Programs may be filling a document that has the reach "all", so that one keeps it. */
static bool
is_recorded(const MlcRule *rule)
{
	char	  **row = linitial(mlc_spi_run(psprintf("SELECT capture, 'all' IN (SELECT reach FROM unnest(sources)),"
													" 'read set' IN (SELECT reach FROM unnest(sources))"
													" FROM mlcache.document WHERE rule = %d", rule->id)));

	/* A read set knows only what mlcache has loaded. */
	if (rule->template->verbatim)
		return false;
	return row[2][0] == 't' || (row[1][0] == 'f' && may_record(row[0]));
}

/* The sources of a tree, if changes of all their tables can be captured. */
static List *
checked_sources(MlcTree *tree, const MlcTemplate *template, bool recorded)
{
	List	   *sources = mlc_source_all(tree, template, recorded);
	ListCell   *lc;

	if (list_length(sources) > SOURCES_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_STATEMENT_TOO_COMPLEX),
				 errmsg("an attached query cannot have more than %d references to tables", SOURCES_MAX)));
	foreach(lc, sources)
	{
		Relation	relation = relation_open(((MlcSource *) lfirst(lc))->relid, NoLock);

		if (IsCatalogRelation(relation) ||
			RelationGetNamespace(relation) == get_rel_namespace(mlc_rule_relid()))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("an attached query cannot read catalog \"%s\"",
							RelationGetRelationName(relation))));
		mlc_foreign_refuse(RelationGetRelid(relation));
		mlc_check_table(RelationGetRelid(relation), !template->verbatim);
		relation_close(relation, NoLock);
	}
	return sources;
}

static void
check_owner(Oid relid, Oid role)
{
	if (!mlc_is_table_owner(relid, role))
		aclcheck_error(ACLCHECK_NOT_OWNER, get_relkind_objtype(get_rel_relkind(relid)),
					   get_rel_name(relid));
}

/* ---- sources as rules ---- */

/* The names of the columns read; NIL where a change of any column counts. */
static List *
column_names(const MlcSource *source)
{
	List	   *names = NIL;

	if (bms_is_member(0, source->columns) || bms_num_members(source->columns) > COLUMNS_MAX)
		return NIL;
	for (int attnum = 0; (attnum = bms_next_member(source->columns, attnum)) >= 0;)
		names = lappend(names, get_attname(source->relid, attnum, false));
	return names;
}

static char *
sources_sql(List *sources)
{
	StringInfoData out;
	ListCell   *lc;

	initStringInfo(&out);
	foreach(lc, sources)
	{
		MlcSource  *source = lfirst(lc);

		appendStringInfo(&out, "%s(%u::oid, '%s', %s, %s, %s, nullif(%s, '{}'), %d, %s, %s)",
						 out.len > 0 ? ", " : "", source->relid, source->reach,
						 mlc_spi_text(source->detail), mlc_spi_text(source->key),
						 mlc_spi_text(source->filter), mlc_spi_texts(column_names(source)),
						 source->depth, mlc_spi_relations(source->searched_tables),
						 mlc_spi_texts(source->searched_columns));
	}
	return psprintf("ARRAY[%s]::mlcache.document_source[]", out.data);
}

/* Does WAL tell the source's key as it was before a change? */
static bool
is_in_wal(const MlcSource *source, bool verbatim)
{
	MlcKeyError error;
	MlcRule		rule = {.relid = source->relid,.action = MLC_OP_INVALIDATE};

	rule.template = mlc_key_parse_any(source->key, &error);
	if (rule.template == NULL)
		elog(ERROR, "invalid key template '%s': %s", source->key, error.detail);
	rule.template->verbatim = verbatim;
	mlc_template_set_types(rule.template, source->relid);
	return strcmp(source->reach, "all") == 0 ||
		!OidIsValid(mlc_identity_find_uncovered(&rule, source->relid, true));
}

/* Can a trigger pass over changes that WAL would have to report? */
static bool
is_selective(const MlcSource *source)
{
	Relation	relation = relation_open(source->relid, NoLock);
	TupleDesc	desc = RelationGetDescr(relation);
	bool		unread = false;

	for (int i = 0; i < desc->natts; i++)
		unread |= !TupleDescAttr(desc, i)->attisdropped && !bms_is_member(i + 1, source->columns);
	relation_close(relation, NoLock);
	return source->filter != NULL || (unread && column_names(source) != NIL);
}

static void
check_reach(const MlcRule *rule, const MlcSource *source)
{
	if (rule->consistency == MLC_STRONG && strcmp(source->reach, "column") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("attached query '%s' cannot be strong", rule->key),
				 errdetail("A strong rule must compute its keys from the changed row alone, so each table needs the reach \"column\". Table \"%s\" has the reach \"%s\".",
						   get_rel_name(source->relid), source->reach)));
}

static char *
pick_capture(const MlcRule *rule, const MlcSource *source, const char *wish)
{
	bool		wanted = wish ? strcmp(wish, "trigger") == 0 : is_selective(source);

	check_reach(rule, source);
	if (strcmp(source->key, MLC_RULE_RECORDED) == 0)
		return "wal";
	return wanted || rule->consistency == MLC_STRONG || !is_in_wal(source, rule->template->verbatim) ? "trigger" : "wal";
}

/* The tables, as far as they still exist, that the document has rules on. */
static List *
watched_tables(int32 id)
{
	List	   *tables = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_sources(id))
	{
		if (get_rel_name(((MlcRule *) lfirst(lc))->relid))
			tables = list_append_unique_oid(tables, ((MlcRule *) lfirst(lc))->relid);
	}
	return tables;
}

typedef struct RuleChange
{
	List	   *tables;
	const char *sql;
} RuleChange;

static void
lock_writers(List *tables)
{
	ListCell   *lc;

	list_sort(tables, list_oid_cmp);
	foreach(lc, tables)
		mlc_firing_lock_writers(lfirst_oid(lc));
}

static void
apply_change(void *arg)
{
	RuleChange *change = arg;
	MlcDisguise disguise;
	ListCell   *lc;

	lock_writers(change->tables);
	(void) mlc_spi_run(change->sql);
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
	foreach(lc, change->tables)
	{
		/* Reading a partition key runs functions of the table's owner. */
		mlc_disguise_put_on(&disguise, lfirst_oid(lc));
		mlc_firing_fit(lfirst_oid(lc));
		mlc_extras_fit_watch(lfirst_oid(lc));
		mlc_disguise_take_off(&disguise);
	}
}

/* Runs a statement that changes the rules of these tables. */
static void
change_rules(List *tables, const char *sql)
{
	RuleChange	change = {tables, sql};

	mlc_locks_run(apply_change, &change);
}

/*
 * Stores the sources.  Each gets a new rule, unless it is given the id of an old one, or NO_RULE.
 * Tables that are put off keep their old rules.
 */
#define NO_RULE "-1"
#define REPLACE_SOURCES \
	"WITH d AS (UPDATE mlcache.document SET sources = %s, source_rules = %s::int[]" \
	"    WHERE rule = %d RETURNING *)," \
	"  head AS (SELECT r.* FROM mlcache.rule r JOIN d ON r.id = d.rule)," \
	"  s AS (SELECT s.*, CASE WHEN NOT %s THEN s.columns::name[] END AS counted FROM d, unnest(d.source_rules, %s, d.sources) s (id, capture))," \
	"  gone AS (DELETE FROM mlcache.rule r USING head h" \
	"    WHERE r.loader = h.loader AND r.id <> h.id AND r.id NOT IN (SELECT id FROM s) AND r.relation <> ALL (%s))," \
	"  kept AS (UPDATE mlcache.rule r SET columns = s.counted, filter = CASE r.capture WHEN 'trigger' THEN s.filter END" \
	"    FROM s WHERE r.id = s.id AND (r.columns, r.filter) IS DISTINCT FROM (s.counted, CASE r.capture WHEN 'trigger' THEN s.filter END))" \
	" INSERT INTO mlcache.rule (id, relation, key, action, consistency, capture, columns," \
	"    loader, filter, on_unreachable, servers, secret)" \
	" SELECT s.id, s.relation, s.key," \
	"    CASE WHEN h.action = 'delete' AND s.reach = 'column' THEN 'delete' ELSE 'invalidate' END," \
	"    h.consistency, s.capture, s.counted, h.loader," \
	"    CASE s.capture WHEN 'trigger' THEN s.filter END, h.on_unreachable, h.servers, " NEW_SECRET \
	" FROM s, head h WHERE s.id <> " NO_RULE " AND s.id NOT IN (SELECT id FROM mlcache.rule)"

/* For each new source, the id of an old one that captures the same changes, or NULL. */
#define MATCH_SOURCES \
	"WITH o AS (SELECT s.*, row_number() OVER (PARTITION BY s.relation, s.key, s.filter, s.columns) AS nth" \
	"    FROM mlcache.document d, unnest(d.source_rules, d.sources) s (id)" \
	"    WHERE d.rule = %d AND s.id IN (SELECT id FROM mlcache.rule))," \
	"  n AS (SELECT *, row_number() OVER (PARTITION BY relation, key, filter, columns) AS nth" \
	"    FROM unnest(%s) WITH ORDINALITY)" \
	" SELECT o.id FROM n LEFT JOIN o ON (o.relation, o.key, o.filter, o.columns, o.nth)" \
	"    IS NOT DISTINCT FROM (n.relation, n.key, n.filter, n.columns, n.nth) ORDER BY n.ordinality"

/*
 * A rule that reports every change of a table through WAL, so it needs neither a trigger nor a
 * lock.  The document does not list it, and so the next sources take its place.
 */
#define ADD_STOPGAP \
	"INSERT INTO mlcache.rule (id, relation, key, action, consistency, capture, loader, on_unreachable, servers, secret)" \
	" SELECT %d, %u::oid, '#', 'invalidate', 'eventual', 'wal', loader, on_unreachable, servers, " NEW_SECRET \
	" FROM mlcache.rule WHERE id = %d"

void
mlc_document_add_stopgap(const MlcRule *rule, Oid relid)
{
	int32		id;

	if (mlc_unconfirmed_is_held(rule))
		return;
	foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
	{
		if (source->relid == relid && strcmp(source->key, "#") == 0)
			return;
	}
	id = mlc_attach_new_id();
	(void) mlc_spi_run(psprintf(ADD_STOPGAP, id, relid, rule->id));
	CommandCounterIncrement();
	mlc_open_writers_note(mlc_rule_read(id));

	/* The table's changes have been missed so far. */
	mlc_document_empty(rule);
}

static bool
writers_are_locked_out(List *tables)
{
	List	   *locks = NIL;

	for (int i = 0; i < list_length(tables); i++)
		locks = mlc_locks_add_tree(locks, list_nth_oid(tables, i), ShareRowExclusiveLock);
	foreach_ptr(MlcTableLock, lock, locks)
	{
		if (!mlc_locks_holds(lock->relid, lock->mode))
			return false;
	}
	return true;
}

/* All but the one that the transaction may lock.  An attempt may begin with that lock. */
static List *
all_but_one(List *tables)
{
	List	   *others = NIL;

	for (int i = 0; i < list_length(tables); i++)
	{
		if (!mlc_locks_holds(list_nth_oid(tables, i), ShareRowExclusiveLock))
			others = lappend_oid(others, list_nth_oid(tables, i));
	}
	return mlc_locks_block_writers() ? others : list_delete_first(others);
}

static void
put_off(const MlcRule *rule, List *gaining)
{
	mlc_document_unfollow(rule);
	for (int i = 0; i < list_length(gaining); i++)
		mlc_document_add_stopgap(rule, list_nth_oid(gaining, i));
}

/* An application goes on with its own query, in which "*" takes in the columns that the view lacks. */
static bool
counts_all_columns(const MlcRule *rule)
{
	return rule->template->verbatim && mlc_written_read(rule->id)->drift != NULL;
}

/*
 * Under the action "delete" the query is only a copy of what the application reads, and may lack a
 * column.  So a change of any column counts, unless the user has asked for the trigger.
 */
static void
count_unread_columns(const MlcRule *rule, List *sources)
{
	if (mlc_spi_run(psprintf("SELECT 1 FROM mlcache.document WHERE rule = %d AND capture = 'trigger'", rule->id)) != NIL)
		return;

	/* Column 0 stands for the whole row. */
	foreach_ptr(MlcSource, source, sources)
		source->columns = bms_add_member(bms_copy(source->columns), 0);
}

bool
mlc_document_follow(const MlcRule *rule, MlcTree *tree, int how, List **result)
{
	List	   *sources = checked_sources(tree, rule->template, is_recorded(rule));
	char	   *array;
	List	   *watched = watched_tables(rule->id);
	bool		unfollowed = mlc_spi_is_unfollowed(rule->id);
	List	   *gaining = NIL;
	List	   *changing;
	List	   *later;
	List	   *captures = NIL;
	List	   *ids = NIL;
	Bitmapset  *kept = NULL;
	char	  **row;
	ListCell   *lc;

	foreach_ptr(MlcSource, source, sources)
	{
		if (strcmp(source->reach, "all") == 0)
			mlc_unconfirmed_refuse(rule, "have the reach \"all\"");
	}
	if (rule->template->verbatim)
		count_unread_columns(rule, sources);
	array = sources_sql(sources);
	row = linitial(mlc_spi_run(psprintf("UPDATE mlcache.document SET relations = %s, late_bound = '%d'"
										" FROM pg_class c WHERE rule = %d AND c.oid = %u"
										" RETURNING sources = %s, capture, c.relowner",
										mlc_spi_relations(lappend_oid(tree->relations, rule->relid)),
										tree->functions.late_bound, rule->id, rule->relid, array)));
	mlc_carrier_note(rule->id);
	if (result)
		*result = sources;
	if (strcmp(row[0], "t") == 0 && !unfollowed && !(how & MLC_FOLLOW_ANEW) && !rule->template->verbatim &&
		list_length(mlc_rule_sources(rule->id)) == list_length(sources))
		return true;
	foreach(lc, mlc_spi_run(psprintf(MATCH_SOURCES, rule->id, array)))
	{
		MlcSource  *source = list_nth(sources, foreach_current_index(lc));
		char	   *id = (how & MLC_FOLLOW_ANEW) ? NULL : ((char **) lfirst(lc))[0];

		if (!list_member_oid(watched, source->relid) &&
			!((how & MLC_FOLLOW_BY_USER) && mlc_is_table_owner(source->relid, GetUserId())))
			check_owner(source->relid, atooid(row[2]));
		if (id)
			kept = bms_add_member(kept, pg_strtoint32(id));
		else
			gaining = list_append_unique_oid(gaining, source->relid);
		ids = lappend(ids, id);
		captures = lappend(captures, pick_capture(rule, source, row[1]));
	}
	changing = list_copy(gaining);
	foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
	{
		/* A stopgap goes as it came, without a lock. */
		bool		needs_lock = source->capture != MLC_CAPTURE_WAL || strcmp(source->key, "#") != 0;

		if (needs_lock && !bms_is_member(source->id, kept))
			changing = list_append_unique_oid(changing, source->relid);
	}

	if ((how & MLC_FOLLOW_IF_LOCKED) && !writers_are_locked_out(changing))
	{
		put_off(rule, gaining);
		return false;
	}
	later = (how & MLC_FOLLOW_ONE_TABLE) ? all_but_one(changing) : NIL;
	changing = list_difference_oid(changing, later);

	/* An attempt that has to give way is to use up no ids. */
	lock_writers(changing);
	foreach(lc, ids)
	{
		MlcSource  *source = list_nth(sources, foreach_current_index(lc));

		if (lfirst(lc) == NULL)
			lfirst(lc) = list_member_oid(later, source->relid) ? pstrdup(NO_RULE) : psprintf("%d", mlc_attach_new_id());
	}
	change_rules(changing, psprintf(REPLACE_SOURCES, array, mlc_spi_texts(ids), rule->id,
									counts_all_columns(rule) ? "true" : "false", mlc_spi_texts(captures),
									mlc_spi_relations(later)));
	if (later != NIL)
		put_off(rule, list_difference_oid(gaining, changing));
	return later == NIL;
}

/* Gives a source the reach "all".  Its rule keeps its trigger, so no writer is waited for. */
#define WIDEN_SOURCE \
	"WITH r AS (UPDATE mlcache.rule SET key = '#', action = 'invalidate', columns = NULL, filter = NULL" \
	"    WHERE id = %d RETURNING id, relation)" \
	" UPDATE mlcache.document SET sources[array_position(source_rules, r.id)] =" \
	"    (r.relation, 'all', 'the query does not fit the schema', '#', NULL, NULL, 0, '{}', '{}')::mlcache.document_source" \
	" FROM r WHERE r.id = ANY (source_rules)"

void
mlc_document_unfollow(const MlcRule *rule)
{
	List	   *unfit = NIL;

	(void) mlc_spi_run(psprintf("UPDATE mlcache.document SET relations = '{}' WHERE rule = %d", rule->id));
	mlc_carrier_note(rule->id);
	foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
	{
		bool		fits = true;

		for (int i = 0; i < source->template->ncolumns; i++)
			fits &= get_attnum(source->relid, source->template->columns[i]) != InvalidAttrNumber;

		/* Our reads stop caching such a document, but an application goes on. */
		if (!fits && rule->template->verbatim && !mlc_unconfirmed_is_held(rule))
			(void) mlc_spi_run(psprintf(WIDEN_SOURCE, source->id));
		else if (!fits)
		{
			(void) mlc_spi_run(psprintf("DELETE FROM mlcache.rule WHERE id = %d", source->id));
			unfit = list_append_unique_oid(unfit, source->relid);
		}
		else if (source->filter || source->ncolumns > 0)
		{
			(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET columns = NULL, filter = NULL WHERE id = %d", source->id));

			/* Open transactions have passed over changes that may count now. */
			mlc_open_writers_note(source);
		}
	}

	/* The statement that took a column from these tables has locked them. */
	if (unfit != NIL)
		change_rules(unfit, "SELECT");
}

void
mlc_document_mark_unchecked(const MlcRule *rule, bool unchecked)
{
	if (mlc_spi_run(psprintf("UPDATE mlcache.document SET unchecked = '%d' WHERE rule = %d AND unchecked <> '%d' RETURNING 1",
							 unchecked, rule->id, unchecked)) != NIL)
		mlc_carrier_note(rule->id);
}

void
mlc_document_empty(const MlcRule *rule)
{
	mlc_depend_close_gate(rule);
	mlc_succession_rule_stored(rule);

	/* A rule whose row changes is emptied, and its loader is prepared anew. */
	(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET id = id WHERE id = %d", rule->id));
	mlc_listing_purge(rule);
	if (mlc_shared && rule->consistency == MLC_STRONG)
		mlc_xact_add_all(rule);
}

/* ---- attach and detach ---- */

/* It locks a type of ours, since migrations of other documents must be able to write our tables. */
void
mlc_document_lock_definitions(LOCKMODE mode)
{
	mlc_locks_need_one(get_relname_relid("document_source", get_namespace_oid("mlcache", false)), mode);
}

MlcRule *
mlc_document_rule(const char *key, bool missing_ok)
{
	foreach_ptr(MlcRule, rule, mlc_rule_near(key))
	{
		if (rule->document && strcmp(rule->key, key) == 0)
			return rule;
	}
	if (missing_ok)
		return NULL;
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 errmsg("no query is attached as '%s'", key),
			 errhint("SELECT key FROM mlcache.documents;")));
}

/* The function of a cast to JSON is called without being named in the query. */
static void
add_json_casts(MlcTree *tree, const MlcUses *uses)
{
	foreach_ptr(MlcUse, use, uses->all)
	{
		Query	   *call;
		Oid		   *types;
		int			nargs;

		if (use->class != ProcedureRelationId || use->needs_right ||
			get_func_signature(use->object, &types, &nargs) != JSONOID || nargs == 0 ||
			GetSysCacheOid2(CASTSOURCETARGET, Anum_pg_cast_castfunc, ObjectIdGetDatum(types[0]),
							ObjectIdGetDatum(JSONOID)) != use->object)
			continue;
		call = makeNode(Query);
		call->commandType = CMD_SELECT;
		call->jointree = makeFromExpr(NIL, NULL);
		call->targetList =
			list_make1(makeTargetEntry((Expr *) makeFuncExpr(use->object, JSONOID, NIL, InvalidOid, InvalidOid,
															 COERCE_EXPLICIT_CALL), 1, NULL, false));
		mlc_tree_add_query(tree, call);
	}
}

/* A view among them may call more functions, so the list may grow. */
static void
add_function_reads(MlcTree *tree)
{
	for (int i = 0; i < list_length(tree->functions.reads); i++)
		mlc_tree_add_named(tree, list_nth_oid(tree->functions.reads, i));
}

MlcTree *
mlc_document_read(const MlcRule *rule)
{
	MlcTree    *tree = palloc0(sizeof(MlcTree));
	List	   *named = mlc_spi_run(psprintf("SELECT name::regclass::oid FROM mlcache.document"
											 " LEFT JOIN unnest(reads) name ON true"
											 " WHERE rule = %d AND reads IS NOT NULL", rule->id));
	MlcDisguise disguise;
	ListCell   *lc;

	/* An application gives its keys a ttl of its own. */
	tree->functions.has_ttl = rule->ttl > 0 || rule->template->verbatim;
	tree->functions.has_reads = named != NIL;

	/*
	 * Names in the bodies of functions must mean what they mean to the
	 * loader.
	 */
	mlc_access_put_on(&disguise, rule);
	mlc_tree_add_query(tree, mlc_view_query(rule->relid));
	add_json_casts(tree, mlc_uses_of_rule(rule));
	add_function_reads(tree);
	foreach(lc, named)
	{
		char	  **row = lfirst(lc);

		if (row[0])
			mlc_tree_add_named(tree, atooid(row[0]));
	}
	mlc_disguise_take_off(&disguise);
	return tree;
}

static List *
sources_of_draft(const MlcDeclaration *declaration, const MlcDraft *draft)
{
	MlcTree		tree = {.functions = {.has_ttl = declaration->rule.ttl > 0,.has_reads = declaration->has_reads,.is_draft = true}};
	List	   *sources;
	ListCell   *lc;

	tree.functions.has_ttl |= mlc_template_is_verbatim(declaration->rule.action);
	mlc_tree_add_query(&tree, draft->query);
	add_json_casts(&tree, mlc_uses_of_query((Node *) draft->query, namespace_search_path));
	add_function_reads(&tree);
	foreach(lc, declaration->reads)
		mlc_tree_add_named(&tree, lfirst_oid(lc));
	sources = checked_sources(&tree, draft->template, may_record(declaration->rule.capture));
	if (sources == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("an attached query must read a table"),
				 errhint("mlcache.fetch() caches the result of any query.")));
	return sources;
}

/* Leaves the text's own settings set, until the current GUC nest level ends. */
static MlcDraft *
draft_of(const MlcDeclaration *declaration)
{
	List	   *given;
	const char *select = mlc_settings_split(declaration->query, &given);

	mlc_settings_check(given);
	mlc_settings_apply(given);
	return mlc_view_draft(declaration->rule.key, select, mlc_template_is_verbatim(declaration->rule.action));
}

List *
mlc_document_explain(const MlcDeclaration *declaration)
{
	int			nestlevel = NewGUCNestLevel();
	List	   *sources = sources_of_draft(declaration, draft_of(declaration));

	AtEOXact_GUC(true, nestlevel);
	return sources;
}

/* From here on the view follows the text, read as this session reads it. */
static void
bind_text(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("UPDATE mlcache.document SET parser_settings = %s, drift = NULL, last_query = NULL,"
								" unchecked = false WHERE rule = %d", mlc_spi_texts(mlc_settings_of_parser()), rule->id));
	mlc_rebind_text(rule, false);
}

/* That there is no document must not be believed for longer than a document would. */
static long long
negative_ttl_of(const MlcAttach *rule)
{
	return rule->negative_ttl == 0 && rule->ttl < mlc_negative_ttl ? rule->ttl : rule->negative_ttl;
}

/* The tables in reads are kept by name, which is how functions find them. */
static MlcRule *
store(const MlcDeclaration *declaration, const MlcDraft *draft)
{
	const MlcAttach *rule = &declaration->rule;
	Oid			view = mlc_view_create(draft, declaration->shape);
	int32		id = mlc_attach_new_id();
	List	   *servers = NIL;

	for (int i = 0; i < rule->nservers; i++)
		servers = lappend(servers, rule->servers[i]);
	(void) mlc_spi_run(psprintf("WITH d AS (INSERT INTO mlcache.document (rule, query, shape, capture, reads)"
								"  VALUES (%d, %s, %s, %s, %s::text[]) RETURNING rule)"
								" INSERT INTO mlcache.rule (id, relation, key, action, consistency, capture,"
								"  ttl, negative_ttl, stale, loader, on_unreachable, servers, secret)"
								" SELECT rule, %u::oid, %s, %s, %s, 'wal', nullif(%lld, 0), nullif(%lld, 0),"
								"  nullif(%lld, 0), '" MLC_RULE_DOCUMENT "' || rule, %s, nullif(%s, '{}'), "
								NEW_SECRET " FROM d",
								id,
								mlc_spi_text(declaration->query),
								mlc_spi_text(declaration->shape),
								mlc_spi_text(rule->capture),
								declaration->has_reads ? mlc_spi_relations(declaration->reads) : "NULL",
								view, mlc_spi_text(rule->key), mlc_spi_text(rule->action),
								mlc_spi_text(rule->consistency), (long long) rule->ttl,
								negative_ttl_of(rule), (long long) rule->stale,
								mlc_spi_text(rule->on_unreachable), mlc_spi_texts(servers)));
	CommandCounterIncrement();
	return mlc_rule_read(id);
}

/* The Oids of the query's tables, all of which the current role must own. */
static List *
owned_tables(const MlcDeclaration *declaration, const MlcDraft *draft)
{
	List	   *tables = NIL;

	foreach_ptr(MlcSource, source, sources_of_draft(declaration, draft))
	{
		check_owner(source->relid, GetUserId());
		tables = lappend_oid(tables, source->relid);
	}
	return tables;
}

static void
warn_of_scans(const MlcRule *rule, List *sources)
{
	StringInfo	tables = makeStringInfo();
	MlcSource  *example = NULL;

	foreach_ptr(MlcSource, source, sources)
	{
		if (strcmp(source->reach, "part") != 0 && strcmp(source->reach, "all") != 0)
			continue;
		if (!strstr(tables->data, psprintf("\"%s\"", get_rel_name(source->relid))))
			appendStringInfo(tables, "%s\"%s\"", example ? ", " : "", get_rel_name(source->relid));
		example = example && example->obstacle ? example : source;
	}
	if (example)
		ereport(WARNING,
				(errmsg("each change of %s takes a scan of Redis for the keys of '%s'", tables->data, rule->key),
				 strcmp(example->reach, "part") == 0 ?
				 errdetail("A changed row determines only a part of the key%s.", example->obstacle ? psprintf(": %s", example->obstacle) : "") :
				 errdetail("Table \"%s\" has the reach \"all\": %s.", get_rel_name(example->relid), example->detail),
				 example->obstacle ? errhint("Compute the key's parameter from one table's columns, with casts and functions that are immutable and strict.") :
				 errhint("If a parameter has few values, list them in its place, as in {en|de}.")));
}

/* Gives a stored document its owner and its sources, and returns these. */
static List *
complete(const MlcRule *rule, List *tables, int how)
{
	List	   *sources;
	MlcObstacle obstacle;
	bool		followed;
	ListCell   *lc;

	/* DDL on a relation that it uses as a type must wait until it sees us. */
	foreach(lc, mlc_uses_of_rule(rule)->row_types)
		mlc_locks_need_one(lfirst_oid(lc), AccessShareLock);
	mlc_access_hand_over(rule, tables);
	followed = mlc_document_follow(rule, mlc_document_read(rule), how | MLC_FOLLOW_BY_USER, &sources);
	CommandCounterIncrement();
	if ((obstacle = mlc_access_missing_right(rule)).detail != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for attached query '%s'", rule->key),
				 errdetail("%s", obstacle.detail), errhint("%s", obstacle.advice)));
	mlc_server_check_rule(rule);
	if (!followed)
	{
		mlc_document_mark_unchecked(rule, true);
		ereport(NOTICE,
				(errmsg("a background worker will finish attaching the query '%s', since its tables could not all be locked at once", rule->key),
				 rule->template->verbatim ? errdetail("Until then, a change can delete more of the query's keys than necessary.") :
				 errdetail("Until then, the query's results are not cached.")));
	}
	if (rule->template->verbatim)
		warn_of_scans(rule, sources);
	foreach_ptr(MlcSource, source, rule->consistency == MLC_STRONG ? sources : NIL)
	{
		(void) mlc_firing_mend(source->relid, MLC_FIRING_ALL);
		mlc_subscription_warn_strong(source->relid);
	}
	return sources;
}

typedef struct DraftCall
{
	const MlcDeclaration *declaration;
	MlcDraft   *draft;
	MlcRule    *rule;			/* the result, on one of the query's tables */
} DraftCall;

static void
draft_rule(void *arg)
{
	DraftCall  *call = arg;
	MlcDraft   *draft = draft_of(call->declaration);

	call->draft = draft;
	call->rule = palloc0(sizeof(MlcRule));
	call->rule->key = pstrdup(draft->key);
	call->rule->template = draft->template;
	call->rule->relid = llast_oid(owned_tables(call->declaration, draft));
}

MlcRule *
mlc_document_draft_rule(const MlcDeclaration *declaration)
{
	DraftCall	call = {.declaration = declaration};

	mlc_dry_run(draft_rule, &call);
	return call.rule;
}

MlcRule *
mlc_document_check_alone(const MlcDeclaration *declaration)
{
	int			nestlevel = NewGUCNestLevel();
	DraftCall	call = {.declaration = declaration};

	check_options(&declaration->rule);
	draft_rule(&call);
	(void) mlc_view_select(call.draft, declaration->shape);
	call.rule->consistency = mlc_rule_consistency_parse(declaration->rule.consistency);
	call.rule->degrade = strcmp(declaration->rule.on_unreachable, "degrade") == 0;
	call.rule->action = mlc_rule_action_parse(declaration->rule.action);
	foreach_ptr(MlcSource, source, sources_of_draft(declaration, call.draft))
		check_reach(call.rule, source);
	AtEOXact_GUC(true, nestlevel);
	return call.rule;
}

void
mlc_document_prepare(const MlcDeclaration *declaration)
{
	MlcAttach	attach = declaration->rule;
	MlcRule    *rule;

	mlc_segment_require();
	PreventCommandIfReadOnly("attach_query()");
	check_options(&attach);
	mlc_ready_prerequisites();
	rule = mlc_document_draft_rule(declaration);
	attach.relid = rule->relid;
	mlc_ready_servers(attach.servers, attach.nservers, mlc_claim_template(attach.key, rule->template, MLC_CLAIM_NEW_ORIGIN));
	mlc_attach_await_slot(&attach);
}

List *
mlc_document_attach(const MlcDeclaration *declaration, int how)
{
	int			nestlevel = NewGUCNestLevel();
	MlcDraft   *draft = draft_of(declaration);
	List	   *tables = owned_tables(declaration, draft);
	List	   *sources;
	MlcRule    *rule;

	if (!(how & MLC_FOLLOW_ONE_TABLE))
		lock_writers(tables);
	mlc_document_lock_definitions(ShareRowExclusiveLock);
	mlc_locks_need_one(mlc_rule_relid(), ShareUpdateExclusiveLock);
	check_key_is_free(draft->key, draft->template, 0);
	rule = store(declaration, draft);
	mlc_succession_rule_stored(rule);
	mlc_listing_attach(rule);
	bind_text(rule);
	AtEOXact_GUC(true, nestlevel);
	sources = complete(rule, tables, how);
	mlc_capacity_warn();
	mlc_formats_check_zone(rule);
	mlc_formats_warn(rule, draft->query);
	(void) mlc_loader_warn(mlc_rule_read(rule->id));
	return sources;
}

MlcDeclaration
mlc_document_describe(const char *key, bool locks)
{
	MlcDeclaration declaration = {0};
	MlcRule    *rule;
	char	  **row;

	mlc_segment_require();
	PreventCommandIfReadOnly("alter_query()");
	check_owner(mlc_document_rule(key, false)->relid, GetUserId());
	if (locks)
		mlc_document_lock_definitions(ShareRowExclusiveLock);
	rule = mlc_document_rule(key, false);
	check_owner(rule->relid, GetUserId());
	if (locks)
		mlc_locks_need_one(rule->relid, AccessExclusiveLock);
	row = linitial(mlc_spi_run(psprintf("SELECT shape, capture, reads IS NOT NULL FROM mlcache.document WHERE rule = %d", rule->id)));
	declaration.rule = mlc_attach_describe(rule);
	declaration.rule.capture = row[1];
	if (rule->negative_ttl == rule->ttl)
		declaration.rule.negative_ttl = 0;
	declaration.shape = row[0];
	declaration.has_reads = row[2][0] == 't';
	foreach_ptr(void, name, mlc_spi_run(psprintf("SELECT to_regclass(name)::oid FROM mlcache.document, unnest(reads) name"
												 " WHERE rule = %d AND to_regclass(name) IS NOT NULL", rule->id)))
		declaration.reads = lappend_oid(declaration.reads, atooid(((char **) name)[0]));
	return declaration;
}

/* True if the sources would be captured otherwise. */
static bool
store_changes(const MlcDeclaration *declaration)
{
	const MlcAttach *rule = &declaration->rule;
	const char *sql =
	"WITH d AS (UPDATE mlcache.document SET query = coalesce(%s, query), shape = %s, capture = %s, reads = %s::text[]"
	"    WHERE rule = %d RETURNING rule, capture),"
	"  r AS (UPDATE mlcache.rule SET action = %s, consistency = %s, on_unreachable = %s, ttl = nullif(%lld, 0),"
	"    negative_ttl = nullif(%lld, 0), stale = nullif(%lld, 0) FROM d WHERE id = rule RETURNING consistency, on_unreachable)"
	" SELECT FROM d, r, mlcache.document e JOIN mlcache.rule s ON s.id = e.rule WHERE e.rule = d.rule"
	"  AND (d.capture, r.consistency, r.on_unreachable) IS DISTINCT FROM (e.capture, s.consistency, s.on_unreachable)";

	return mlc_spi_run(psprintf(sql, mlc_spi_text(declaration->query), mlc_spi_text(declaration->shape),
								mlc_spi_text(rule->capture),
								declaration->has_reads ? mlc_spi_relations(declaration->reads) : "NULL",
								rule->former->id, mlc_spi_text(rule->action), mlc_spi_text(rule->consistency),
								mlc_spi_text(rule->on_unreachable), (long long) rule->ttl, negative_ttl_of(rule),
								(long long) rule->stale)) != NIL;
}

List *
mlc_document_alter(const MlcDeclaration *declaration, int how)
{
	MlcWritten *written = mlc_written_read(declaration->rule.former->id);
	bool		follows = written->parser != NIL && written->drift == NULL;
	int			nestlevel = NewGUCNestLevel();
	MlcDraft   *draft = NULL;
	List	   *tables = NIL;
	List	   *sources;
	MlcRule    *rule;
	bool		anew;

	check_options(&declaration->rule);
	mlc_ready_prerequisites();
	if (declaration->query)
	{
		draft = draft_of(declaration);
		tables = owned_tables(declaration, draft);
	}
	else if (written->last_query || (!follows && strcmp(declaration->shape, written->shape) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot alter attached query '%s' without its SQL text", declaration->rule.key),
				 errdetail("The stored text may not match the schema."),
				 errhint("Add query => '...' to the call.")));
	anew = store_changes(declaration);
	rule = mlc_document_rule(declaration->rule.key, false);
	if (rule->template->verbatim != declaration->rule.former->template->verbatim)
	{
		if (declaration->rule.former->template->nlists > 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("key template '%s' has a list of words in braces, which needs the action \"delete\"", rule->key)));
		(void) mlc_view_parse_key(rule->key, rule->template->verbatim);
		mlc_template_check(rule->template, rule->key);
		check_key_is_free(rule->key, rule->template, rule->id);
		anew = true;
	}
	if (draft)
		bind_text(rule);
	else if (follows)
		mlc_rebind_text(rule, true);
	AtEOXact_GUC(true, nestlevel);
	sources = complete(rule, tables, anew ? MLC_FOLLOW_ANEW : how);
	mlc_document_empty(rule);
	if (draft && strcmp(declaration->query, written->text) != 0)
		mlc_formats_check_zone(rule);
	if (draft)
		mlc_formats_warn(rule, draft->query);
	(void) mlc_loader_warn(mlc_rule_read(rule->id));
	return sources;
}

void
mlc_document_forget(const MlcRule *rule)
{
	int32		id = rule->id;

	mlc_listing_detach(rule);
	mlc_detached_add(rule);
	change_rules(watched_tables(id),
				 psprintf("WITH d AS (DELETE FROM mlcache.document WHERE rule = %d)"
						  " DELETE FROM mlcache.rule WHERE loader = '" MLC_RULE_DOCUMENT "%d'", id, id));
}

static MlcRule *
detachable(const char *key)
{
	MlcRule    *rule = mlc_document_rule(key, false);

	if (!mlc_access_may_detach(rule, GetUserId()))
		check_owner(rule->relid, GetUserId());
	return rule;
}

void
mlc_document_detach(const char *key)
{
	ObjectAddress view;
	MlcRule    *rule;

	/*
	 * Who may not detach gets no lock, and the lock may have to be waited
	 * for.
	 */
	(void) detachable(key);
	mlc_document_lock_definitions(ShareRowExclusiveLock);
	rule = detachable(key);
	mlc_locks_need_one(rule->relid, AccessExclusiveLock);
	mlc_document_forget(rule);
	ObjectAddressSet(view, RelationRelationId, rule->relid);
	performDeletion(&view, DROP_RESTRICT, 0);
}
