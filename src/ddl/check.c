/*-------------------------------------------------------------------------
 *
 * ddl/check.c
 *	  The checks of attach(): one clear error each, before anything changes.
 *	  What the surroundings must have is in ddl/ready.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/extras.h"
#include "base/list.h"
#include "catalog/catalog.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "ddl/check.h"
#include "ddl/detach_hint.h"
#include "ddl/foreign.h"
#include "ddl/identity.h"
#include "ddl/ready.h"
#include "ddl/unique.h"
#include "miscadmin.h"
#include "model/key.h"
#include "model/keytype.h"
#include "model/tag.h"
#include "redis/claim.h"
#include "rule/bound.h"
#include "rule/ended.h"
#include "rule/hint.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "rule/template.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#define LOADER_MAX 3000			/* bytes */
#define FILTER_MAX 1000

const char *
mlc_check_capture_name(MlcCapture capture)
{
	return capture == MLC_CAPTURE_WAL ? "wal" : "trigger";
}

bool
mlc_check_keeps_text(const MlcAttach *attach, MlcBoundKind kind)
{
	return attach->former && mlc_bound_text(attach->former, kind) == (kind == MLC_BOUND_LOADER ? attach->loader : attach->filter);
}

bool
mlc_check_has_new_loader(const MlcAttach *attach)
{
	const MlcRule *stored = attach->former ? attach->former : attach->kept;

	return attach->loader && (stored == NULL || stored->loader == NULL || strcmp(stored->loader, attach->loader) != 0);
}

/* ---- words ---- */

int
mlc_check_parse_action(const char *action)
{
	int			op = mlc_rule_action_parse(action);

	if (op < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown action \"%s\"", action),
				 errhint("Actions are invalidate, update, replicate, refresh and delete.")));
	return op;
}

static int
parse_consistency(const char *consistency)
{
	int			value = mlc_rule_consistency_parse(consistency);

	if (value < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown consistency \"%s\"", consistency),
				 mlc_rule_action_parse(consistency) >= 0 ?
				 errhint("That is an action, not a level of consistency. Pass it as action => '%s'.", consistency) :
				 errhint("The levels of consistency are strong, eventual and weak.")));
	return value;
}

static void
check_words(const MlcAttach *attach)
{
	if (attach->capture && strcmp(attach->capture, "wal") != 0 &&
		strcmp(attach->capture, "trigger") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown capture \"%s\"", attach->capture),
				 errhint("Use wal or trigger, or leave capture out to let attach() choose.")));
	if (strcmp(attach->on_unreachable, "error") != 0 &&
		strcmp(attach->on_unreachable, "degrade") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown value \"%s\" of on_unreachable",
						attach->on_unreachable),
				 errhint("Values are error and degrade.")));
}

/*
 * A rule must fit on a page: what is moved out of line is vacuumed without
 * regard to decoding.  The same limits stand as constraints in the script,
 * which hold for a restored dump.
 */
void
mlc_check_sizes(const MlcAttach *attach)
{
	if (attach->loader && strlen(attach->loader) > LOADER_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("loader of a cache rule is too long"),
				 errdetail("It has %zu bytes, and the limit is %d.",
						   strlen(attach->loader), LOADER_MAX),
				 errhint("Move its SQL into a function, and call that function instead.")));
	if (attach->filter && strlen(attach->filter) > FILTER_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("filter of a cache rule is too long"),
				 errdetail("It has %zu bytes, and the limit is %d.",
						   strlen(attach->filter), FILTER_MAX),
				 errhint("Move its SQL into a function, and call that function instead.")));
}

/* The first option that says what mlcache is to store, or NULL. */
static const char *
option_about_copies(const MlcAttach *attach)
{
	if (attach->ttl > 0)
		return "ttl";
	if (attach->negative_ttl > 0)
		return "negative_ttl";
	if (attach->stale > 0)
		return "stale";
	if (attach->ncolumns > 0 && !mlc_template_is_verbatim(attach->action))
		return "columns";
	if (attach->loader && !(attach->former && attach->former->document))
		return "loader";
	return NULL;
}

void
mlc_check_delete(const MlcAttach *attach)
{
	const char *unfit = option_about_copies(attach);

	if (!mlc_template_is_verbatim(attach->action))
		return;
	if (attach->merge || (attach->former && mlc_extras_rule_merges(attach->former->id)))
		unfit = "merge";
	if (attach->tag)
		unfit = "tag";
	if (unfit)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("action \"delete\" cannot have the option \"%s\"", unfit),
				 errdetail("The application fills these keys, and mlcache only deletes them.")));
	if (strcmp(attach->consistency, "strong") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("action \"delete\" cannot be strong"),
				 errdetail("The application stores these keys itself, so mlcache cannot stop it from storing an old value during a commit."),
				 errhint("Omit the argument \"consistency\".")));
}

/* ---- the table ---- */

/* Where DDL has made the table unfit, its rules are what stands in the way. */
static char *
hint_detach(Oid relid, bool only_stored_rows)
{
	List	   *rules = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_with_ancestors(relid))
	{
		if (!only_stored_rows || (rule->tag == NULL && !mlc_rule_only_deletes(rule)))
			rules = lappend(rules, rule);
	}
	return mlc_detach_hint(rules);
}

static void
refuse_table(Oid relid, const char *why)
{
	const char *hint = hint_detach(relid, false);

	ereport(ERROR,
			(errcode(ERRCODE_WRONG_OBJECT_TYPE),
			 errmsg("\"%s\" cannot have cache rules",
					get_rel_name(relid)),
			 errdetail("%s", why),
			 hint ? errhint("%s", hint) : 0));
}

static void
check_storage(Oid relid)
{
	Form_pg_class class = mlc_catalog_form(RelationRelationId, NULL, relid);

	if (class == NULL)
		return;
	switch (class->relkind)
	{
		case RELKIND_RELATION:
		case RELKIND_PARTITIONED_TABLE:
			break;
		case RELKIND_FOREIGN_TABLE:
			refuse_table(relid, "Changes of foreign tables are not in WAL.");
			break;
		case RELKIND_VIEW:
		case RELKIND_MATVIEW:
			refuse_table(relid, "It is a view, and mlcache sees only changes of tables. Attach the tables that the view reads.");
			break;
		default:
			refuse_table(relid, "It is not a table.");
	}
	if (class->relpersistence == RELPERSISTENCE_UNLOGGED)
		refuse_table(relid, "Changes of unlogged tables are not in WAL.");
	if (class->relpersistence == RELPERSISTENCE_TEMP)
		refuse_table(relid, "Temporary tables are visible to one session only.");
}

/* It reads the catalogs, and locks no partition.  DDL on one of those has its own check. */
void
mlc_check_table(Oid relid, bool stores_rows)
{
	Form_pg_class class = mlc_catalog_form(RelationRelationId, NULL, relid);
	ListCell   *lc;

	if (class->relkind == RELKIND_FOREIGN_TABLE)
	{
		if (stores_rows)
			mlc_foreign_refuse(relid);
		return;
	}
	foreach(lc, class->relkind == RELKIND_PARTITIONED_TABLE ? find_all_inheritors(relid, NoLock, NULL) : list_make1_oid(relid))
		check_storage(lfirst_oid(lc));
	if (class->relkind == RELKIND_RELATION &&
		find_inheritance_children(relid, NoLock) != NIL)
		refuse_table(relid, "Other tables inherit from it, and changes of their rows would be missed. Partitioning is supported, but inheritance is not.");
	if (class->relrowsecurity && stores_rows)
	{
		const char *hint = hint_detach(relid, true);

		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("\"%s\" cannot have cache rules",
						get_rel_name(relid)),
				 errdetail("The table has row security, but a cached row would be shown to all readers whatever the policies say."),
				 hint ? errhint("%s", hint) : 0));
	}
}

static void
check_table(Oid relid, bool stores_rows)
{
	if (!mlc_is_table_owner(relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE,
					   get_rel_name(relid));
	if (IsCatalogRelationOid(relid) ||
		relid == mlc_rule_relid())
		refuse_table(relid, "It is a table of PostgreSQL or of mlcache itself.");
	mlc_check_table(relid, stores_rows);
}

/* ---- the template ---- */

/* The template behind the table's name, whose braces would be taken for a column's. */
static char *
prefixed(const char *key, Relation relation)
{
	const char *name = RelationGetRelationName(relation);

	return psprintf("%s:%s", name[0] == MLC_FETCH_PREFIX || strpbrk(name, "{}") ? "prefix" : name, key);
}

static MlcTemplate *
check_template(const MlcAttach *attach, Relation relation)
{
	MlcKeyError error;
	MlcTemplate *template = mlc_template_parse(attach->key, mlc_template_is_verbatim(attach->action));

	/* A row that is stored needs a key of its own. */
	if (!template->verbatim && template->ncolumns == 0)
		template = mlc_key_parse(attach->key, &error);
	if (template == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("invalid key template '%s'", attach->key),
				 errdetail("%s", error.detail),
				 error.hint ? errhint("%s", error.hint) : 0));
	if (!template->parts[0].is_column &&
		template->parts[0].text[0] == MLC_FETCH_PREFIX)
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("invalid key template '%s'", attach->key),
				 errdetail("Keys that begin with \"%c\" are reserved for mlcache.fetch().",
						   MLC_FETCH_PREFIX)));
	if (template->parts[0].is_column && !template->verbatim)
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("invalid key template '%s'", attach->key),
				 errdetail("A template must begin with literal text, so that its keys can be told apart from other keys in Redis."),
				 errhint("Write a prefix: %s.", quote_literal_cstr(prefixed(attach->key, relation)))));

	mlc_template_set_types(template, RelationGetRelid(relation));
	for (int i = 0; i < template->ncolumns; i++)
	{
		HeapTuple	tuple = SearchSysCacheAttName(RelationGetRelid(relation),
												  template->columns[i]);

		if (!HeapTupleIsValid(tuple) && attach->is_preview && strcmp(template->columns[i], "rest") == 0)
			continue;
		if (!HeapTupleIsValid(tuple))
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_COLUMN),
					 errmsg("column \"%s\" of the key template does not exist in \"%s\"",
							template->columns[i],
							RelationGetRelationName(relation)),
					 errdetail("The template is '%s'.", attach->key),
					 attach->is_preview ? errhint("For a query that is not attached yet, write {rest} for any text.") : 0));
		if (((Form_pg_attribute) GETSTRUCT(tuple))->attnum <= 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_COLUMN_REFERENCE),
					 errmsg("system column \"%s\" cannot be part of a key",
							template->columns[i])));
		ReleaseSysCache(tuple);
	}
	for (int i = 0; i < attach->ncolumns; i++)
	{
		AttrNumber	attnum = get_attnum(RelationGetRelid(relation),
										attach->columns[i]);

		if (attnum <= 0)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_COLUMN),
					 errmsg("column \"%s\" does not exist in \"%s\"",
							attach->columns[i],
							RelationGetRelationName(relation))));
		for (int j = 0; j < i; j++)
			if (strcmp(attach->columns[j], attach->columns[i]) == 0)
				ereport(ERROR,
						(errcode(ERRCODE_DUPLICATE_COLUMN),
						 errmsg("column \"%s\" appears twice in the option \"columns\"",
								attach->columns[i])));
	}
	mlc_template_check(template, attach->key);
	return template;
}

static void
refuse_overlap(const MlcRule *rule, const MlcRule *other, const char *why, const char *remedy)
{
	if (mlc_keytype_overlap(rule->template, other->template))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("key template '%s' may give the same keys as rule '%s' of \"%s\"",
						rule->key, other->key, get_rel_name(other->relid)),
				 errdetail("%s", why),
				 errhint("Give both rules %s, or give one of them another key prefix.", remedy)));
}

void
mlc_check_beside(const MlcRule *rule, const MlcRule *other)
{
	if (rule->template->verbatim != other->template->verbatim)
		refuse_overlap(rule, other, "Only one of the rules has the action \"delete\", but a key cannot be stored both by the application and by mlcache.",
					   "the same action");
	if ((rule->consistency == MLC_STRONG) != (other->consistency == MLC_STRONG))
		refuse_overlap(rule, other, "Rules that share a key must all be strong, or none of them.",
					   "the same consistency");
	if (rule->consistency == MLC_STRONG && rule->degrade != other->degrade)
		refuse_overlap(rule, other, "Strong rules that share a key must agree on what a commit does while Redis is unreachable.",
					   "the same on_unreachable");
	if (mlc_event_has_value(rule->action) || mlc_event_has_value(other->action))
		refuse_overlap(rule, other, "A rule with the action \"update\" or \"replicate\" cannot share its keys with another rule.",
					   "action => 'invalidate'");
}

static void
check_others(const MlcRule *rule)
{
	foreach_ptr(MlcRule, other, mlc_rule_near(rule->key))
	{
		if (other->id == rule->id)
			continue;
		if (other->relid == rule->relid && strcmp(other->key, rule->key) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("table \"%s\" already has the cache rule '%s'", get_rel_name(rule->relid), rule->key),
					 errhint("%s", mlc_hint_detach(other))));
		mlc_check_beside(rule, other);
	}
}

static bool
same_loader(MlcRule *rule, MlcRule *stored)
{
	if (rule->loader == NULL || stored->loader == NULL)
		return false;
	if (strcmp(rule->loader, stored->loader) == 0)
		return true;
	return OidIsValid(mlc_bound_function(stored, MLC_BOUND_LOADER)) &&
		strcmp(mlc_bound_deparse(rule, mlc_bound_parse(mlc_bound_source(rule, MLC_BOUND_LOADER))),
			   mlc_bound_deparse(stored, mlc_bound_query(stored, MLC_BOUND_LOADER))) == 0;
}

static void
report_loaders(int elevel, MlcRule *rule, MlcRule *other)
{
	ereport(elevel,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("rule '%s' of \"%s\" loads a different value for the keys of '%s'",
					other->key, get_rel_name(other->relid), rule->key),
			 errdetail("If several rules have the same key, reads use only the oldest rule's loader."),
			 errhint("Give both rules the same loader, or use another prefix. Or attach the loader first, in a file as the first item of its key.")));
}

/* A key has one document, that of the oldest rule that gives it. */
static void
check_one_loader(MlcRule *rule, bool is_new_loader)
{
	MlcRule    *oldest = NULL;
	ListCell   *lc;

	if (rule->loader == NULL && rule->action != MLC_OP_REFRESH)
		return;
	foreach(lc, mlc_rule_near(rule->key))
	{
		MlcRule    *other = lfirst(lc);
		bool		both_reload = rule->action == MLC_OP_REFRESH && other->action == MLC_OP_REFRESH;

		if (other->id == rule->id || !mlc_keytype_same_literals(rule->template, other->template))
			continue;
		if (oldest == NULL || other->id < oldest->id)
			oldest = other;
		if (both_reload && !same_loader(rule, other))
			report_loaders(ERROR, rule, other);
	}
	if (oldest && (rule->id == 0 || oldest->id < rule->id) && !same_loader(rule, oldest))
		report_loaders(is_new_loader && !mlc_ended_is_planned ? ERROR : WARNING, rule, oldest);
}

static void
check_action(const MlcAttach *attach, MlcRule *rule, MlcBinding *binding,
			 Relation relation)
{
	bool		unique = mlc_unique_covers(relation, binding->attnums,
										   rule->template->ncolumns);

	if (attach->stale > 0 && rule->consistency == MLC_STRONG)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a strong rule cannot have the option \"stale\""),
				 errdetail("That option serves stale values, which a strong rule must never do."),
				 errhint("Omit the option \"stale\", or pass consistency => 'eventual'.")));
	if (rule->action == MLC_OP_REPLICATE && rule->consistency == MLC_STRONG)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("action \"replicate\" cannot be strong"),
				 errdetail("This action writes a row to Redis after its commit. By then a later commit may have changed the row, so Redis could serve an old value."),
				 errhint("Use action => 'invalidate'.")));
	switch (rule->action)
	{
		case MLC_OP_UPDATE:
		case MLC_OP_REPLICATE:
			if (!unique)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("key template '%s' is not unique, as action \"%s\" requires",
								rule->key, attach->action),
						 errdetail("No unique index of \"%s\" consists of columns of the template only, so several rows could have the same key.",
								   RelationGetRelationName(relation)),
						 errhint("Use action => 'invalidate', or put the primary key into the template.")));
			if (rule->loader)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("action \"%s\" cannot have a loader, because it caches the changed row itself",
								attach->action),
						 errhint("Use action => 'refresh' with a loader.")));
			if (rule->filter)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("action \"%s\" cannot be combined with a filter",
								attach->action),
						 errdetail("This action takes rows from WAL, and mlcache cannot evaluate a filter on those."),
						 errhint("Use action => 'invalidate' or 'refresh'.")));
			break;
		case MLC_OP_REFRESH:
			if (!unique && !rule->loader)
				ereport(ERROR,
						(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
						 errmsg("action \"refresh\" needs a loader for this key template"),
						 errdetail("Several rows can have the same key under the template '%s', so a loader must say what to cache.",
								   rule->key),
						 errhint("Add loader => 'SELECT ...' with $1 for the first column of the template.")));
			break;
		default:
			break;
	}
	if (rule->loader && !mlc_check_keeps_text(attach, MLC_BOUND_LOADER))
		(void) mlc_bound_parse(mlc_bound_source(rule, MLC_BOUND_LOADER));
	if (rule->filter && !mlc_check_keeps_text(attach, MLC_BOUND_FILTER))
		(void) mlc_bound_parse(mlc_bound_source(rule, MLC_BOUND_FILTER));
}

/* ---- rules by tag ---- */

static void
check_key_or_tag(const MlcAttach *attach)
{
	if (attach->key && attach->tag)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("cannot specify both a key and a tag"),
				 errhint("Call attach() once with the key, and once with the tag.")));
	if (attach->key == NULL && attach->tag == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("key must not be null"),
				 errdetail("A rule needs either a key template or a tag.")));
	if (attach->tag && (attach->tag[0] == '\0' || strlen(attach->tag) > MLC_TAG_MAX_LEN))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a tag must have 1 to %d bytes", MLC_TAG_MAX_LEN)));
}

/* The column that this text mentions, in any case of letters, or NULL. */
static const char *
mentioned_column(const char *text, TupleDesc desc)
{
	for (int i = 0; i < desc->natts; i++)
	{
		const char *name = NameStr(TupleDescAttr(desc, i)->attname);
		size_t		len = strlen(name);

		for (const char *at = text; *at && !TupleDescAttr(desc, i)->attisdropped; at++)
			if (pg_strncasecmp(at, name, len) == 0 && (at == text || strchr(" \t\".(", at[-1])) && strchr(" \t\":)-", at[len]))
				return name;
	}
	return NULL;
}

/* Braces without a plain name are text, which is not what {"id"} or {t.id} is meant to be.  JSON is. */
static void
check_tag_braces(const char *tag, Relation relation)
{
	for (const char *open = strchr(tag, '{'); open; open = strchr(open + 1, '{'))
	{
		char	   *text = pnstrdup(open + 1, strcspn(open + 1, "{}"));
		const char *column;
		int			len;

		if (open[1 + strlen(text)] != '}' || mlc_tag_next_column(open, &len) == open || strstr(text, "\":"))
			continue;
		if ((column = mentioned_column(text, RelationGetDescr(relation))) != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("{%s} in a tag is not a valid reference to column \"%s\"", text, column),
					 errdetail("The braces must hold only the column's name, without quotes, spaces, a table name or an expression."),
					 errhint("Write {%s}.", column)));
	}
}

/* It says which entries a change concerns, and nothing about their content. */
static void
check_tag(const MlcAttach *attach, MlcRule *rule, Relation relation)
{
	const char *unfit = rule->action != MLC_OP_INVALIDATE ? "action" : option_about_copies(attach);
	int			len;

	if (!mlc_rule_tags_rows(rule) && mlc_tag_next_column(rule->tag, &len))
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("a tag can name at most %d columns", MLC_KEY_MAX_COLUMNS)));
	if (attach->former == NULL)
		check_tag_braces(rule->tag, relation);
	if (unfit)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a rule by tag cannot have the option \"%s\"", unfit),
				 errdetail("A rule by tag stores nothing. It only deletes the values that were stored with its tag.")));
	if (rule->consistency == MLC_STRONG)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("a rule by tag cannot be strong"),
				 errdetail("A strong rule must know its keys before the commit, but the keys that have a tag are found only afterwards."),
				 errhint("Omit the argument \"consistency\".")));
	if (rule->filter && !mlc_check_keeps_text(attach, MLC_BOUND_FILTER))
		(void) mlc_bound_parse(mlc_bound_source(rule, MLC_BOUND_FILTER));
}

static void
check_tag_is_new(const MlcRule *rule)
{
	foreach_ptr(MlcRule, other, mlc_rule_of_table(rule->relid))
	{
		if (other->tag && other->id != rule->id && strcmp(other->tag, rule->tag) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("table \"%s\" already has the cache rule by tag '%s'", get_rel_name(rule->relid), rule->tag),
					 errhint("%s", mlc_hint_detach(other))));
	}
}

/* ---- capture ---- */

static MlcCapture
pick_capture(const MlcAttach *attach, MlcRule *rule, Relation relation)
{
	bool		is_constant = rule->template->ncolumns == 0;
	Oid			uncovered = mlc_identity_find_uncovered(rule, rule->relid, true);
	MlcCapture	capture = MLC_CAPTURE_WAL;
	const char *why = is_constant ?
	"every change of the table is in WAL, so writers need no trigger." :
	"the replica identity holds every column of the key, so writers need no trigger.";

	if (rule->filter)
	{
		capture = MLC_CAPTURE_TRIGGER;
		why = "only a trigger can evaluate the filter for a changed row.";
	}
	else if (OidIsValid(uncovered))
	{
		capture = MLC_CAPTURE_TRIGGER;
		why = "the replica identity does not hold every column of the key.";
	}
	else if (rule->consistency == MLC_STRONG)
	{
		capture = MLC_CAPTURE_TRIGGER;
		why = "a strong rule must invalidate its keys before the commit.";
	}
	else if (rule->template->verbatim && rule->ncolumns > 0 && attach->capture == NULL)
	{
		capture = MLC_CAPTURE_TRIGGER;
		why = "WAL does not tell which columns an update has changed.";
	}
	else if (attach->capture && strcmp(attach->capture, "trigger") == 0)
	{
		capture = MLC_CAPTURE_TRIGGER;
		why = "you have passed capture => 'trigger'.";
	}

	if (attach->capture && strcmp(attach->capture, "wal") == 0 &&
		capture != MLC_CAPTURE_WAL)
	{
		if (rule->filter)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("capture \"wal\" cannot evaluate a filter"),
					 errhint("Leave capture out, or use capture => 'trigger'.")));
		if (rule->consistency == MLC_STRONG)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("capture \"wal\" cannot be used for a strong rule"),
					 errdetail("A strong rule must know the changed keys before the commit, but WAL is read only afterwards."),
					 errhint("Leave capture out, or use capture => 'trigger'.")));
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("capture \"wal\" needs every column of the key in the replica identity of \"%s\"",
						RelationGetRelationName(relation)),
				 errdetail("Otherwise WAL does not tell which key a changed row had before."),
				 errhint("ALTER TABLE %s REPLICA IDENTITY FULL; or use capture => 'trigger'.",
						 mlc_hint_table(uncovered))));
	}
	if (attach->former && attach->former->capture == capture)
		return capture;
	ereport(NOTICE,
			(errmsg(rule->tag ? "cache rule by tag '%s' uses capture \"%s\"" :
					"cache rule '%s' uses capture \"%s\"", rule->key,
					mlc_check_capture_name(capture)),
			 errdetail("Chosen because %s", why)));
	return capture;
}

/* A stored rule may have such a column, and then alter_rule() and a deploy leave it as it is. */
static void
check_not_virtual(const MlcRule *rule)
{
	const char *column = mlc_bind_virtual_column(rule);

	if (column)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_COLUMN_REFERENCE),
				 errmsg("virtual generated column \"%s\" cannot be part of a key or tag", column),
				 errdetail("Neither WAL nor a trigger has its value, so a changed row would not tell which keys to remove."),
				 errhint("Make the column STORED, or use mlcache.attach_query().")));
}

/* The checks that need no other rule.  Returns the rule as it would be stored. */
static MlcRule *
check_alone(const MlcAttach *attach, Relation relation)
{
	MlcRule    *rule = palloc0(sizeof(MlcRule));
	MlcBinding	binding;
	const char *missing;

	check_table(attach->relid, attach->tag == NULL && !mlc_template_is_verbatim(attach->action));
	check_words(attach);
	mlc_check_sizes(attach);
	mlc_check_delete(attach);

	rule->id = attach->former ? attach->former->id : attach->kept ? attach->kept->id : 0;
	rule->relid = attach->relid;
	check_key_or_tag(attach);
	rule->key = pstrdup(attach->key ? attach->key : attach->tag);
	rule->tag = attach->tag ? rule->key : NULL;
	rule->action = mlc_check_parse_action(attach->action);
	rule->consistency = parse_consistency(attach->consistency);
	rule->degrade = strcmp(attach->on_unreachable, "degrade") == 0;
	rule->template = attach->key ? check_template(attach, relation) :
		mlc_tag_parse(attach->tag);
	rule->ncolumns = attach->ncolumns;
	rule->columns = attach->columns;
	rule->loader = attach->loader ? pstrdup(attach->loader) : NULL;
	rule->filter = attach->filter ? pstrdup(attach->filter) : NULL;
	if (!mlc_bind_rule(rule, relation, &binding, &missing))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" does not exist in \"%s\"", missing,
						RelationGetRelationName(relation))));
	if (attach->former == NULL || strcmp(attach->former->key, rule->key) != 0)
		check_not_virtual(rule);

	if (relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
		mlc_foreign_check(rule, attach->capture);
	if (rule->tag)
		check_tag(attach, rule, relation);
	else
		check_action(attach, rule, &binding, relation);
	return rule;
}

MlcCapture
mlc_check_attach(const MlcAttach *attach, Relation relation)
{
	MlcRule    *rule;

	mlc_ready_prerequisites();
	rule = check_alone(attach, relation);
	if (rule->tag)
		check_tag_is_new(rule);
	else
	{
		check_others(rule);
		if (!mlc_check_keeps_text(attach, MLC_BOUND_LOADER) || rule->action != attach->former->action)
			check_one_loader(rule, mlc_check_has_new_loader(attach));
	}
	return pick_capture(attach, rule, relation);
}

MlcRule *
mlc_check_alone(const MlcAttach *attach)
{
	Relation	relation = table_open(attach->relid, AccessShareLock);
	MlcRule    *rule = check_alone(attach, relation);

	rule->capture = pick_capture(attach, rule, relation);
	table_close(relation, NoLock);
	return rule;
}

MlcRule *
mlc_check_key(const MlcAttach *attach)
{
	Relation	relation = relation_open(attach->relid, AccessShareLock);
	MlcRule    *rule = palloc0(sizeof(MlcRule));

	rule->id = attach->former ? attach->former->id : 0;
	rule->relid = attach->relid;
	rule->key = pstrdup(attach->key);
	rule->action = mlc_check_parse_action(attach->action);
	rule->template = check_template(attach, relation);
	relation_close(relation, AccessShareLock);
	return rule;
}

MlcRule *
mlc_check_draft(const MlcAttach *attach)
{
	Relation	relation = relation_open(attach->relid, AccessShareLock);
	MlcRule    *rule;

	check_table(attach->relid, !mlc_template_is_verbatim(attach->action));
	rule = mlc_check_key(attach);
	relation_close(relation, AccessShareLock);
	return rule;
}

void
mlc_check_servers(const MlcAttach *attach)
{
	const char *claim = NULL;

	check_words(attach);
	mlc_check_sizes(attach);
	check_key_or_tag(attach);
	if (attach->key)
		claim = mlc_claim_template(attach->key, mlc_check_draft(attach)->template, MLC_CLAIM_NEW_ORIGIN);
	mlc_ready_servers(attach->servers, attach->nservers, claim);
}
