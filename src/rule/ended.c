/*-------------------------------------------------------------------------
 *
 * rule/ended.c
 *	  Tells when DDL ends the deletions of a rule.
 *
 * Under other actions, reads fail once the rule is gone.  Under "delete" the application goes
 * on caching, and nothing else would tell.  Migration tools show no warnings, so health() must
 * tell too.  A query whose view is dropped is kept in mlcache.dropped_query.
 *
 * For the rules of tables, mlcache.attached_table has every name that the table has had.  Only
 * detach(), a deploy and a successor remove those rows.  So however DDL takes a rule away, they are
 * left without their rule, or with a name that another relation has now.  Mostly the rule then
 * follows the name (ddl/follow.c), and health() reports the rest.
 *
 * A rule with another action gets a row only when its table leaves a name, or when DDL drops it.
 * That row counts once a relation has its name, or while another rule would load the keys in its
 * place.  Reads of those keys fail (rule/kept.c), since a restore must be able to drop the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/commit.h"
#include "base/compat.h"
#include "base/list.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/ended.h"
#include "rule/hint.h"
#include "rule/kept.h"
#include "rule/match.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/* Conditions on a row "a" of mlcache.attached_table, and the table "c" that has its name now. */
#define IS_GONE "NOT EXISTS (SELECT FROM mlcache.rule WHERE id = a.rule)"
#define WITH_RELATION " LEFT JOIN (pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace)" \
	" ON (n.nspname, c.relname) = (a.schema_name, a.table_name)"
#define WITH_NAMESAKE WITH_RELATION " AND c.relkind IN ('r', 'p', 'f')"

/* "c" is a view that reads the table of the rule of "a", perhaps through other views. */
#define IS_VIEW_OF_TABLE "EXISTS (WITH RECURSIVE reads (oid) AS (SELECT c.oid UNION SELECT d.refobjid FROM reads" \
	" JOIN pg_class v ON v.oid = reads.oid AND v.relkind = 'v' JOIN pg_rewrite w ON w.ev_class = v.oid AND w.ev_type = '1'" \
	" JOIN pg_depend d ON (d.classid, d.objid, d.refclassid) = ('pg_rewrite'::regclass, w.oid, 'pg_class'::regclass))" \
	" SELECT FROM reads JOIN mlcache.rule r ON r.relation = reads.oid WHERE r.id = a.rule)"

/* The rule of the row "a" exists, and its table has another name now. */
#define IS_FORMER_NAME "EXISTS (SELECT FROM mlcache.rule r JOIN pg_class c ON c.oid = r.relation" \
	" JOIN pg_namespace n ON n.oid = c.relnamespace" \
	" WHERE r.id = a.rule AND (n.nspname, c.relname) <> (a.schema_name, a.table_name))"

/* Pairs of a rule "a" and a later one "b" that has had its template on a table of the same name. */
#define SUCCESSIONS "mlcache.attached_table a JOIN mlcache.attached_table b" \
	" ON (b.key, b.schema_name, b.table_name) = (a.key, a.schema_name, a.table_name) AND b.rule > a.rule"

bool		mlc_ended_is_planned = false;

/* The ids of the rules that stood behind one which this transaction has detached, in TopTransactionContext. */
static List *heirs = NIL;

static bool
lock_if_free(const char *name)
{
	Oid			relid = get_relname_relid(name, get_rel_namespace(mlc_rule_relid()));

	return !OidIsValid(relid) || ConditionalLockRelationOid(relid, AccessShareLock);
}

bool
mlc_ended_try_lock(void)
{
	return lock_if_free("attached_table") && lock_if_free("dropped_query");
}

/* Only inserts, so it waits for no other migration.  rules is a condition on "r". */
static void
add_names(const char *rules)
{
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.attached_table SELECT r.id, r.key, n.nspname, c.relname"
								" FROM mlcache.rule r JOIN pg_class c ON c.oid = r.relation JOIN pg_namespace n ON n.oid = c.relnamespace"
								" WHERE r.action = 'delete' AND r.loader IS NULL AND %s"
								" EXCEPT SELECT rule, key, schema_name, table_name FROM mlcache.attached_table", rules));
}

void
mlc_ended_record(const MlcRule *rule)
{
	add_names(psprintf("r.id = %d", rule->id));
}

static void
record_table(Oid relid)
{
	char	   *rules = psprintf("r.relation = %u::oid", relid);

	/* A template follows its renamed columns. */
	(void) mlc_spi_run(psprintf("UPDATE mlcache.attached_table a SET key = r.key FROM mlcache.rule r"
								" WHERE r.id = a.rule AND r.key <> a.key AND %s", rules));
	add_names(rules);
}

/* Removes the rows of the rules "a" whose successions meet the condition. */
static void
forget_succeeded(const char *condition)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.attached_table WHERE rule IN (SELECT a.rule FROM " SUCCESSIONS " WHERE %s)", condition));
}

/* Notes whose rule has ended.  If its relation is gone already, the role that dropped it stands in. */
static void
record_owner(const MlcRule *rule, const char *table, const char *condition)
{
	(void) mlc_spi_run(psprintf("UPDATE mlcache.%s SET owner = pg_get_userbyid("
								"coalesce((SELECT relowner FROM pg_class WHERE oid = %u::oid), %u::oid)) WHERE %s",
								table, rule->relid, GetUserId(), condition));
}

/*
 * Notes the names that the tables "c" of the rules "r" have left.  schema and table are expressions.
 *
 * A table may have got a name that its rule's keys wait for, as when it is renamed back, or was
 * attached under a temporary name.  That is its true name then.  The name that it leaves is only
 * watched by health(), and its others are forgotten.
 */
static void
leave_names(const char *rules, const char *schema, const char *table)
{
	(void) mlc_spi_run(psprintf("WITH moved AS (SELECT r.id, coalesce(r.key, r.tag) AS key, was.*, pg_get_userbyid(c.relowner) AS owner,"
								"   EXISTS (SELECT FROM mlcache.attached_table a"
								"    WHERE (a.key, a.schema_name, a.table_name) = (coalesce(r.key, r.tag), n.nspname, c.relname) AND a.owner IS NOT NULL) AS is_home"
								"  FROM mlcache.rule r JOIN pg_class c ON c.oid = r.relation JOIN pg_namespace n ON n.oid = c.relnamespace,"
								"   LATERAL (VALUES (%s::name, %s::name)) was (nspname, relname)"
								"  WHERE coalesce(r.loader, '') !~ '^" MLC_RULE_DOCUMENT "[0-9]+$' AND %s),"
								" forgotten AS (DELETE FROM mlcache.attached_table a USING moved m"
								"  WHERE a.rule = m.id AND (is_home OR (a.schema_name, a.table_name) = (m.nspname, m.relname)))"
								" INSERT INTO mlcache.attached_table SELECT id, key, nspname, relname, CASE WHEN NOT is_home THEN owner END FROM moved",
								schema, table, rules));
	add_names(rules);
}

/* Gives a rule that is about to be removed a row with the name and owner of this table. */
static void
add_owned_name(const MlcRule *rule, Oid relid)
{
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.attached_table SELECT %d, %s, n.nspname, c.relname, pg_get_userbyid(c.relowner), false"
								" FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = %u::oid",
								rule->id, mlc_spi_text(rule->key), relid));
}

/* The rule is about to be removed, and its rows are to outlast it. */
static void
keep_rule(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("UPDATE mlcache.attached_table SET key = %s, deletes = %d::bool WHERE rule = %d",
								mlc_spi_text(rule->key), rule->template->verbatim, rule->id));
	if (get_rel_name(rule->relid))
		mlc_kept_store(rule);
	record_owner(rule, "attached_table", psprintf("rule = %d", rule->id));
}

/* No row is needed for a rule that does not delete if the table that has taken its name is attached. */
static void
forget_if_attached(const MlcRule *rule)
{
	if (mlc_spi_run(psprintf("SELECT FROM mlcache.attached_table a" WITH_NAMESAKE " JOIN mlcache.rule r ON r.relation = c.oid"
							 " WHERE a.rule = %d AND r.id <> a.rule AND r.%s = %s",
							 rule->id, rule->tag ? "tag" : "key", mlc_spi_text(rule->key))) != NIL)
		mlc_ended_forget(rule->id);
}

void
mlc_ended_forget(int32 id)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.attached_table WHERE rule = %d", id));
}

void
mlc_ended_wait_for(const MlcRule *rule, Oid relid)
{
	mlc_ended_forget(rule->id);
	add_owned_name(rule, relid);
	keep_rule(rule);
}

void
mlc_ended_stay(int32 id)
{
	(void) mlc_spi_run(psprintf("UPDATE mlcache.attached_table SET owner = NULL, definition = NULL WHERE rule = %d", id));
}

void
mlc_ended_dropped(const MlcRule *rule)
{
	if (rule->document || rule->template->verbatim)
		return;

	/* Reads of a key that has no other rule fail. */
	if (rule->tag == NULL && list_length(mlc_match_sharers(rule->key, rule->template)) < 2)
		return;

	add_owned_name(rule, rule->relid);
	forget_if_attached(rule);
}

/* Returns the rule that was behind the one with this id, and has come to serve its own rows under the keys.  NULL if none. */
static const MlcRule *
find_taker(int32 id, const char *key)
{
	MlcKeyError error;
	const MlcTemplate *template = mlc_key_parse_any(key, &error);
	List	   *sharers = template ? mlc_match_sharers(key, template) : NIL;
	const MlcRule *oldest = sharers != NIL ? linitial(sharers) : NULL;

	return oldest && oldest->id > id && oldest->loader == NULL ? oldest : NULL;
}

static bool
have_same_literals(const char *key, const char *other)
{
	MlcKeyError error;
	const MlcTemplate *a = mlc_key_parse_any(key, &error);
	const MlcTemplate *b = mlc_key_parse_any(other, &error);

	return a && b && mlc_keytype_same_literals(a, b);
}

void
mlc_ended_replaced(Oid relid, const char *key)
{
	const char *query = psprintf("SELECT a.rule, a.key, bool_or(c.oid = %u::oid), count(c.oid) = 0 OR count(to_jsonb(a) ->> 'definition') = 0"
								 " FROM mlcache.attached_table a" WITH_NAMESAKE " WHERE NOT a.deletes GROUP BY a.rule, a.key", relid);

	foreach_ptr(void, values, mlc_spi_run(query))
	{
		char	  **row = values;
		bool		is_on_namesake = row[2] && row[2][0] == 't' && strcmp(row[1], key) == 0;
		bool		has_moved = row[3][0] == 't' && have_same_literals(row[1], key);
		const MlcRule *taker = is_on_namesake || has_moved ? find_taker(pg_strtoint32(row[0]), row[1]) : NULL;

		if (taker && taker->relid != relid && (!is_on_namesake || !mlc_is_table_owner(taker->relid, GetUserId())))
			continue;
		if (is_on_namesake || has_moved)
			mlc_ended_forget(pg_strtoint32(row[0]));
	}
}

void
mlc_ended_table(const MlcRule *rule)
{
	if (!rule->document)
	{
		/* A rule that has stayed with this table may now follow. */
		record_owner(rule, "attached_table", psprintf("ctid IN (SELECT a.ctid FROM mlcache.attached_table a" WITH_NAMESAKE
													  " WHERE a.rule = %d AND c.oid IS NOT NULL)", rule->id));
		add_owned_name(rule, rule->relid);
		keep_rule(rule);
		if (rule->template->verbatim)
			forget_succeeded(psprintf("a.rule = %d OR (b.rule = %d AND " IS_GONE ")", rule->id, rule->id));
		else
			forget_if_attached(rule);
	}
	if (mlc_rule_is_source(rule))
		rule = mlc_rule_read(rule->document);

	/* A query that has gone along has a warning of its own. */
	if (rule == NULL || !rule->template->verbatim || (rule->document && !get_rel_name(rule->relid)))
		return;
	ereport(WARNING,
			(errmsg("dropping a table on which the keys '%s' depend", rule->key),
			 rule->document ? errhint("Create a table with the same name, and the attached query will use that table.") :
			 errhint("If a table with another name or owner takes its place, attach that one, or the keys go stale.")));
}

void
mlc_ended_left_name(Oid relid, const char *schema, const char *table)
{
	record_table(relid);
	leave_names(psprintf("r.relation = %u::oid", relid), mlc_spi_text(schema), mlc_spi_text(table));
}

void
mlc_ended_left_schema(const char *was, const char *present)
{
	leave_names(psprintf("n.nspname = %s", mlc_spi_text(present)), mlc_spi_text(was), "c.relname");
}

Bitmapset *
mlc_ended_with_former_names(void)
{
	Bitmapset  *ids = NULL;

	foreach_ptr(void, row, mlc_spi_run("SELECT a.rule FROM mlcache.attached_table a WHERE " IS_FORMER_NAME))
		ids = bms_add_member(ids, pg_strtoint32(((char **) row)[0]));
	return ids;
}

void
mlc_ended_forget_former_names(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.attached_table a WHERE a.rule = %d AND " IS_FORMER_NAME, rule->id));
}

static void
forget_rule(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.attached_table WHERE rule = %d AND deletes", rule->id));
}

void
mlc_ended_removed(const MlcRule *rule)
{
	if (!rule->template->verbatim && !rule->document)
		forget_rule(rule);
}

void
mlc_ended_query(const MlcRule *rule)
{
	if (!rule->template->verbatim)
		return;
	ereport(WARNING,
			(errmsg("the keys '%s' are no longer deleted, since the view of their query is dropped", rule->key),
			 errhint("Attach the query again, with a search_path that begins with a schema which your migration tool leaves alone.")));
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.dropped_query VALUES (%s)", mlc_spi_text(rule->key)));
	record_owner(rule, "dropped_query", psprintf("key = %s", mlc_spi_text(rule->key)));
}

List *
mlc_ended_queries(void)
{
	return mlc_spi_run("SELECT DISTINCT key FROM mlcache.dropped_query");
}

void
mlc_ended_attached(const MlcRule *rule)
{
	const char *key = mlc_spi_text(rule->key);

	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.dropped_query WHERE key = %s", key));
	record_table(rule->relid);

	/*
	 * Tables may share a template.  So a rule that has a predecessor by name
	 * answers for that one alone, and no rule answers for a name in use.  A
	 * rule that would show its own rows is left to mlc_ended_replaced().
	 */
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.attached_table WHERE rule IN (SELECT a.rule FROM mlcache.attached_table a" WITH_NAMESAKE
								" WHERE a.key = %s AND (a.deletes OR %d::bool) AND " IS_GONE " GROUP BY a.rule HAVING count(c.oid) = 0)"
								" AND NOT EXISTS (SELECT FROM " SUCCESSIONS " WHERE b.rule = %d)", key, rule->loader != NULL, rule->id));
	forget_succeeded(psprintf("b.rule = %d AND " IS_GONE, rule->id));
}

/* A rule that waited behind the last rule of its keys would load them when its table returns. */
static void
forget_waiting_heirs(const MlcRule *detached)
{
	if (detached->tag || mlc_match_sharers(detached->key, detached->template) != NIL)
		return;
	foreach_ptr(MlcNamesake, lost, mlc_kept_namesakes(true))
	{
		if (lost->rule > detached->id && !mlc_rule_exists(lost->rule) && have_same_literals(lost->key, detached->key))
			mlc_ended_forget(lost->rule);
	}
}

/* The caller could not detach an heir of another role.  That one gets a row instead, so that reads fail. */
static void
note_heirs(const MlcRule *detached)
{
	if (detached->tag || list_member_int(heirs, detached->id) || find_taker(detached->id, detached->key) == NULL)
		return;
	foreach_ptr(MlcRule, heir, mlc_match_sharers(detached->key, detached->template))
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

		if (!mlc_is_table_owner(heir->relid, GetUserId()))
			add_owned_name(detached, detached->relid);
		else if (heir->relid != detached->relid)
			heirs = lappend_int(heirs, heir->id);
		MemoryContextSwitchTo(old);
	}
}

void
mlc_ended_allow_heirs(const char *key)
{
	ListCell   *lc;

	foreach(lc, heirs)
	{
		const MlcRule *heir = mlc_rule_read(lfirst_int(lc));

		if (heir == NULL || have_same_literals(heir->key, key))
			heirs = foreach_delete_current(heirs, lc);
	}
}

void
mlc_ended_xact_event(bool committing)
{
	for (int i = 0; committing && i < list_length(heirs); i++)
	{
		const MlcRule *heir = mlc_rule_read(list_nth_int(heirs, i));
		const MlcRule *taker = heir ? find_taker(0, heir->key) : NULL;

		if (taker && taker->id == heir->id)
			mlc_ended_refuse_heir(heir);
	}
	heirs = NIL;
	mlc_ended_is_planned = false;
}

void
mlc_ended_refuse_heir(const MlcRule *heir)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the keys '%s' would show the rows of \"%s\"", heir->key, get_rel_name(heir->relid)),
			 errdetail("If several rules share a key, reads take its value from the oldest rule. A rule that is attached again counts as the newest."),
			 errhint("Detach its rule too, or leave it out of the file for one deploy with prune: %s", mlc_hint_detach(heir))));
}

void
mlc_ended_detached(List *rules)
{
	foreach_ptr(MlcRule, rule, rules)
	{
		if (mlc_rule_exists(rule->id))
			continue;
		if (!rule->template->verbatim)
		{
			forget_waiting_heirs(rule);
			note_heirs(rule);
			continue;
		}
		forget_succeeded(psprintf("b.rule = %d", rule->id));
		forget_rule(rule);
	}
}

/* SQL: has the current role the privileges of the one with this name, which may be gone or NULL? */
static const char *
is_callers(const char *name)
{
	return superuser() ? "true" : psprintf("%s IN (SELECT rolname FROM pg_roles WHERE pg_has_role(%u::oid, oid, 'USAGE'))", name, GetUserId());
}

void
mlc_ended_prune(void)
{
	foreach_ptr(void, values, mlc_spi_run(psprintf("SELECT a.rule, a.key FROM mlcache.attached_table a" WITH_NAMESAKE " WHERE " IS_GONE " AND %s",
												   is_callers("coalesce(a.owner, pg_get_userbyid(c.relowner))"))))
	{
		char	  **row = values;

		if (find_taker(pg_strtoint32(row[0]), row[1]) == NULL)
			mlc_ended_forget(pg_strtoint32(row[0]));
	}
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.dropped_query WHERE %s", is_callers("owner")));
}

List *
mlc_ended_rules(void)
{
	const char *query = "SELECT DISTINCT ON (a.rule) a.rule, a.key, a.schema_name, a.table_name, c.oid, " IS_GONE ", a.deletes"
	" FROM mlcache.attached_table a" WITH_RELATION " AND c.relkind IN ('r', 'p', 'f', 'v', 'm')"
	" WHERE NOT EXISTS (SELECT FROM mlcache.rule r WHERE r.relation = c.oid "
	"  AND coalesce(r.key, r.tag) IN (a.key, (SELECT coalesce(key, tag) FROM mlcache.rule WHERE id = a.rule)))"
	" AND CASE WHEN " IS_GONE " THEN a.rule NOT IN (SELECT a.rule FROM " SUCCESSIONS ") "
	"  WHEN c.relkind = 'v' THEN NOT " IS_VIEW_OF_TABLE " ELSE c.oid IS NOT NULL END"
	" ORDER BY a.rule, c.oid, a.table_name";
	List	   *rules = NIL;
	ListCell   *lc;

	foreach(lc, mlc_spi_run(query))
	{
		char	  **row = lfirst(lc);
		MlcEndedRule *rule = palloc(sizeof(MlcEndedRule));

		rule->id = pg_strtoint32(row[0]);
		rule->key = row[1];
		rule->table = quote_qualified_identifier(row[2], row[3]);
		rule->namesake = row[4] ? atooid(row[4]) : InvalidOid;
		rule->is_gone = row[5][0] == 't';
		rule->deletes = row[6][0] == 't';
		if (rule->deletes || OidIsValid(rule->namesake) || find_taker(rule->id, rule->key))
			rules = lappend(rules, rule);
	}
	return rules;
}
