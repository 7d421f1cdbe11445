/*-------------------------------------------------------------------------
 *
 * rule/match.c
 *	  From a key to the rule that loads it, and who may read it.
 *
 * Nearly every template begins with literal text.  Rules are
 * grouped by it in a hash table; a key is looked up once for each length that
 * such a text has, so the cost grows with the number of different lengths and
 * not of rules.  Within a group the templates are tried in the order of their
 * ids.  Those that begin with a column are tried for every key.
 *
 * The table is built anew when any rule came, went or changed.  The old one
 * stays until the end of the transaction, since somebody up the stack may
 * hold a rule of it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/access.h"
#include "rule/hint.h"
#include "rule/inval.h"
#include "rule/kept.h"
#include "rule/match.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rls.h"

/* A flood of DDL must not keep a reader building the table for ever. */
#define MAX_BUILDS 3

/* Rules whose templates begin with the same literal. */
typedef struct Group
{
	uint32		hash;
	uint32		len;			/* 0: slot is free */
	const char *text;
	int			first;			/* into rules */
	int			n;
} Group;

static MemoryContext table_context = NULL;
static uint64 table_changes = 0;
static bool any_rule = false;	/* rules by tag count, too */
static int	nrules = 0;
static MlcRule **rules = NULL;	/* ordered by literal, then by id */
static List *headless = NIL;	/* the rules that begin with a column */
static uint32 group_mask = 0;
static Group *groups = NULL;	/* open addressing */
static int	nlengths = 0;
static uint32 *lengths = NULL;	/* of literals, without repetitions */

/* ---- the table ---- */

static int
by_literal(const void *a, const void *b)
{
	const MlcRule *x = *(MlcRule *const *) a;
	const MlcRule *y = *(MlcRule *const *) b;
	const MlcKeyPart *p = &x->template->parts[0];
	const MlcKeyPart *q = &y->template->parts[0];
	int			order;

	if (p->len != q->len)
		return p->len < q->len ? -1 : 1;
	order = memcmp(p->text, q->text, p->len);
	if (order != 0)
		return order;
	return x->id < y->id ? -1 : x->id > y->id;
}

static bool
same_literal(const MlcRule *x, const MlcRule *y)
{
	const MlcKeyPart *p = &x->template->parts[0];
	const MlcKeyPart *q = &y->template->parts[0];

	return p->len == q->len && memcmp(p->text, q->text, p->len) == 0;
}

static void
enter_group(int first, int n)
{
	const MlcKeyPart *part = &rules[first]->template->parts[0];
	uint32		hash = hash_bytes((const unsigned char *) part->text, part->len);
	uint32		i = hash & group_mask;

	while (groups[i].len != 0)
		i = (i + 1) & group_mask;
	groups[i].hash = hash;
	groups[i].len = part->len;
	groups[i].text = part->text;
	groups[i].first = first;
	groups[i].n = n;
	if (nlengths == 0 || lengths[nlengths - 1] != (uint32) part->len)
		lengths[nlengths++] = part->len;
}

static void
build(uint64 changes)
{
	MemoryContext context = AllocSetContextCreate(CacheMemoryContext,
												  "mlcache keys",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	List	   *all = mlc_rule_all();
	uint32		size = 16;
	ListCell   *lc;

	/* nothing of the table may be used until it is complete */
	if (table_context)
		MemoryContextSetParent(table_context, TopTransactionContext);
	table_context = NULL;
	nrules = nlengths = 0;
	headless = NIL;

	any_rule = all != NIL || mlc_rule_every() != NIL;
	rules = palloc(sizeof(MlcRule *) * Max(list_length(all), 1));
	foreach(lc, all)
	{
		MlcRule    *rule = lfirst(lc);

		if (!rule->template->parts[0].is_column)
			rules[nrules++] = rule;
		else
			headless = lappend(headless, rule);
	}
	qsort(rules, nrules, sizeof(MlcRule *), by_literal);
	while (size < 2 * (uint32) nrules)
		size *= 2;
	group_mask = size - 1;
	groups = palloc0(sizeof(Group) * size);
	lengths = palloc(sizeof(uint32) * Max(nrules, 1));
	for (int i = 0, first = 0; i < nrules; i++)
		if (i + 1 == nrules || !same_literal(rules[first], rules[i + 1]))
		{
			enter_group(first, i + 1 - first);
			first = i + 1;
		}
	MemoryContextSwitchTo(old);
	table_context = context;
	table_changes = changes;
}

static void
refresh(void)
{
	/* finding the catalog first makes later changes count */
	if (!OidIsValid(mlc_rule_relid()))
	{
		nrules = nlengths = 0;
		headless = NIL;
		return;
	}

	/*
	 * If a deploy commits during a build, the old rule's relation may be gone
	 * while the new rule is not visible yet.
	 */
	for (int i = 0; i < MAX_BUILDS && (table_context == NULL || table_changes != mlc_rule_changes); i++)
		build(mlc_rule_changes);
}

void
mlc_match_forget(void)
{
	CHECK_FOR_INTERRUPTS();
	mlc_rule_invalidated(InvalidOid);
}

/* Of two rules that match a key, one whose rows could give it wins, and then the older. */
static bool
wins(const MlcRule *rule, const MlcRule *other, const char *key, uint32 keylen)
{
	bool		gives = mlc_key_gives(rule->template, key, keylen);

	if (gives != mlc_key_gives(other->template, key, keylen))
		return gives;
	return rule->id < other->id;
}

/* Returns the group's best rule for the key, or the one found before if that is better. */
static MlcRule *
match_group(Group *group, const char *key, uint32 keylen, MlcRule *found)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];

	for (int i = group->first; i < group->first + group->n; i++)
		if (mlc_key_match(rules[i]->template, key, keylen, values) &&
			(found == NULL || wins(rules[i], found, key, keylen)))
			found = rules[i];
	return found;
}

MlcRule *
mlc_match_key(const char *key, uint32 keylen)
{
	MlcRule    *found = NULL;
	char	   *values[MLC_KEY_MAX_COLUMNS];

	refresh();
	foreach_ptr(MlcRule, rule, headless)
	{
		if (mlc_key_match(rule->template, key, keylen, values) && (found == NULL || rule->id < found->id))
			found = rule;
	}
	for (int i = 0; i < nlengths && lengths[i] <= keylen; i++)
	{
		uint32		hash = hash_bytes((const unsigned char *) key, lengths[i]);

		for (uint32 at = hash & group_mask; groups[at].len != 0;
			 at = (at + 1) & group_mask)
		{
			Group	   *group = &groups[at];

			if (group->hash != hash || group->len != lengths[i] ||
				memcmp(group->text, key, group->len) != 0)
				continue;
			found = match_group(group, key, keylen, found);
			break;
		}
	}
	return found;
}

List *
mlc_match_rules(const char *key)
{
	List	   *found = NIL;

	refresh();
	for (int i = nrules - 1; i >= 0; i--)
		if (strncmp(key, rules[i]->template->parts[0].text, rules[i]->template->parts[0].len) == 0)
			found = lappend(found, rules[i]);
	return found;
}

List *
mlc_match_sharers(const char *key, const MlcTemplate *template)
{
	List	   *sharers = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_near(key))
	{
		if (rule->document || rule->template->verbatim)
			continue;
		if (mlc_keytype_same_literals(template, rule->template) && mlc_keytype_overlap(template, rule->template))
			sharers = lappend(sharers, rule);
	}
	mlc_rule_sort(sharers);
	return sharers;
}

bool
mlc_match_any_rule(void)
{
	refresh();
	return any_rule;
}

static MlcRule *
match_relation(Oid relid, int ncolumns)
{
	MlcRule    *found = NULL;

	refresh();
	for (int i = 0; i < nrules; i++)
		if (rules[i]->relid == relid && rules[i]->loader == NULL &&
			rules[i]->ncolumns == 0 &&
			rules[i]->template->ncolumns == ncolumns &&
			(found == NULL || rules[i]->id < found->id))
			found = rules[i];
	return found;
}

/* ---- rights ---- */

/* What is known of a rule and a role; found by the rule's id. */
typedef struct Verdict
{
	int32		rule;			/* 0: none */
	Oid			role;
	uint64		generation;
} Verdict;

#define VERDICTS 256

static Verdict verdicts[VERDICTS];

static void
refuse(MlcRule *rule)
{
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied for cache rule '%s'", rule->key),
			 errdetail("The rule's values show columns of table \"%s\" that this role may not read.",
					   get_rel_name(rule->relid)),
			 errhint("GRANT SELECT ON %s TO %s;",
					 mlc_hint_table(rule->relid),
					 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

static bool
column_is_readable(Oid relid, const char *name)
{
	AttrNumber	attnum = get_attnum(relid, name);

	return attnum != InvalidAttrNumber &&
		pg_attribute_aclcheck(relid, attnum, GetUserId(),
							  ACL_SELECT) == ACLCHECK_OK;
}

static bool
columns_are_readable(const MlcRule *rule)
{
	bool		fine = true;

	if (pg_class_aclcheck(rule->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK)
		return true;
	if (rule->loader || rule->ncolumns == 0)
		fine = pg_attribute_aclcheck_all(rule->relid, GetUserId(), ACL_SELECT,
										 ACLMASK_ALL) == ACLCHECK_OK;
	for (int i = 0; i < rule->ncolumns && fine; i++)
		fine = column_is_readable(rule->relid, rule->columns[i]);
	for (int i = 0; i < rule->template->ncolumns && fine; i++)
		fine = column_is_readable(rule->relid, rule->template->columns[i]);
	return fine;
}

bool
mlc_match_reaches_rows(Oid relid, Oid role)
{
	Oid			schema = get_rel_namespace(relid);

	return OidIsValid(schema) && mlc_schema_aclcheck(schema, role, ACL_USAGE) == ACLCHECK_OK &&
		check_enable_rls(relid, role, true) != RLS_ENABLED;
}

bool
mlc_match_shows_keys(const MlcRule *rule)
{
	List	   *sources = rule->document ? mlc_rule_sources(rule->document) : NIL;

	if (sources == NIL)
		sources = list_make1(unconstify(MlcRule *, rule));
	foreach_ptr(MlcRule, source, sources)
	{
		if (!mlc_match_reaches_rows(source->relid, GetUserId()) || !columns_are_readable(source))
			return false;
	}
	return true;
}

bool
mlc_match_hides_key(const char *key)
{
	MlcRule    *rule = mlc_match_key(key, strlen(key));

	/* It may be a row's key that was cut, or the name of a lock below one. */
	List	   *rules = rule ? list_make1(rule) : mlc_match_rules(key);

	foreach_ptr(MlcRule, similar, rules)
	{
		if (!mlc_match_shows_keys(similar))
			return true;
	}
	return false;
}

static void
check_rights(MlcRule *rule)
{
	Oid			schema = get_rel_namespace(rule->relid);
	AclResult	usage = mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE);

	if (usage != ACLCHECK_OK)
		aclcheck_error(usage, OBJECT_SCHEMA, get_namespace_name(schema));
	if (check_enable_rls(rule->relid, GetUserId(), true) == RLS_ENABLED)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for cache rule '%s'", rule->key),
				 errdetail("Table \"%s\" has row security, and its policies cannot be applied to cached values that all roles share.", get_rel_name(rule->relid))));
	if (!columns_are_readable(rule))
		refuse(rule);
}

/* A document takes the rights on all that its query reads. */
static void
check_document(MlcRule *document)
{
	ListCell   *lc;

	foreach(lc, mlc_rule_sources(document->id))
	{
		((MlcRule *) lfirst(lc))->key = document->key;
		check_rights(lfirst(lc));
	}
}

bool
mlc_match_check(int32 id)
{
	Verdict    *verdict = &verdicts[(uint32) id % VERDICTS];
	uint64		before;
	MlcRule    *rule;

	if (likely(verdict->rule == id && verdict->role == GetUserId() &&
			   verdict->generation == mlc_inval_changes))
		return true;

	mlc_inval_catch_up();
	before = mlc_inval_changes;
	rule = mlc_rule_by_id(id);
	if (rule == NULL || get_rel_name(rule->relid) == NULL)
		return false;
	if (rule->document == id)
		check_document(rule);
	else
		check_rights(rule);
	mlc_access_check(rule);
	mlc_kept_check_reader(rule);

	/* A rule that was detached meanwhile may have shown no query to check. */
	if (!mlc_rule_exists(id))
		return false;
	verdict->rule = id;
	verdict->role = GetUserId();
	verdict->generation = before;
	return true;
}

MlcRule *
mlc_match_relation(Oid relid, int ncolumns)
{
	MlcRule    *rule;

	while ((rule = match_relation(relid, ncolumns)) != NULL && !mlc_match_check(rule->id))
		mlc_match_forget();
	return rule;
}

MlcRule *
mlc_match_require(const char *key, uint32 keylen)
{
	MlcRule    *rule;

	while ((rule = mlc_match_key(key, keylen)) != NULL)
	{
		if (mlc_match_check(rule->id))
			return rule;
		mlc_match_forget();
	}
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 errmsg("no cache rule gives the key \"%s\"",
					pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
			 errhint("Attach a table with a template that matches the key: SELECT mlcache.attach('table', key => 'prefix:{column}'); To read a key that mlcache.set() has stored, you need the role mlcache_reader.")));
}
