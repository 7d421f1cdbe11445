/*-------------------------------------------------------------------------
 *
 * document/source.c
 *	  Writes ways back as key templates, filters and queries.
 *
 * All names are written for a search_path of pg_catalog alone.  A way back takes
 * one array of texts for each column that it starts from.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/guc.h"
#include "catalog/pg_type.h"
#include "document/demand.h"
#include "document/source.h"
#include "document/way.h"
#include "model/rule.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rule/disguise.h"
#include "rule/hint.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

#define FILTER_MAX 1000			/* bytes that mlcache.rule takes */

static char *
alias_of(int step)
{
	return step == 0 ? pstrdup("changed") : psprintf("t%d", step);
}

/* For the deparser, each table of the way is a query level of its own. */
static Node *
to_levels(Node *node, void *way)
{
	Var		   *var = (Var *) node;
	int			level = 0;

	if (node == NULL || !IsA(node, Var))
		return expression_tree_mutator(node, to_levels, way);
	for (MlcWay *step = way; step->item->number != var->varno; step = step->next)
		level++;
	return (Node *) makeVar(1, var->varattno, var->vartype, var->vartypmod,
							var->varcollid, level);
}

static char *
as_text(MlcWay *way, List *expressions, const char *separator, bool qualified)
{
	List	   *context = NIL;
	StringInfoData out;
	ListCell   *lc;

	for (MlcWay *step = way; step; step = step->next)
		context = list_concat(context, deparse_context_for(alias_of(list_length(context)),
														   step->item->relid));
	initStringInfo(&out);
	foreach(lc, expressions)
		appendStringInfo(&out, "%s%s", out.len > 0 ? separator : "",
						 deparse_expression(to_levels(lfirst(lc), way), context,
											qualified, true));
	return out.data;
}

/* The distinct Vars of one item in some expressions. */
static List *
columns_in(List *expressions, MlcItem *item)
{
	List	   *vars = NIL;
	ListCell   *lc;

	foreach(lc, pull_var_clause((Node *) expressions, 0))
	{
		if (lfirst_node(Var, lc)->varno == item->number)
			vars = list_append_unique(vars, lfirst(lc));
	}
	return vars;
}

static char *
name_of(MlcItem *item, Var *var)
{
	return get_attname(item->relid, var->varattno, false);
}

/* Can all of them be named in a key template? */
static bool
fit_template(MlcItem *item, List *vars)
{
	MlcKeyError error;
	ListCell   *lc;

	foreach(lc, vars)
	{
		char	   *name = name_of(item, lfirst(lc));

		if (strpbrk(name, "{}") || !mlc_key_parse(psprintf("#{%s}", name), &error))
			return false;
	}
	return list_length(vars) <= MLC_KEY_MAX_COLUMNS;
}

static void
by_column(MlcSource *source, MlcWay *way, const MlcTemplate *template, List *values)
{
	StringInfoData key;

	initStringInfo(&key);
	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];

		if (part->is_column && part->column >= template->ncolumns)
			appendStringInfo(&key, "{%s}", part->text);
		else if (part->is_column)
			appendStringInfo(&key, "{%s}", name_of(way->item, list_nth(values, part->column)));
		for (int j = 0; !part->is_column && j < part->len; j++)
		{
			appendStringInfoChar(&key, part->text[j]);
			if (part->text[j] == '{' || part->text[j] == '}')
				appendStringInfoChar(&key, part->text[j]);
		}
	}
	source->reach = "column";
	source->key = key.data;
	source->detail = values ? as_text(way, values, ", ", false) : "the key has no parameters";
}

/* Appends the changed rows, as a table with these columns. */
static void
append_changed(StringInfo sql, MlcItem *item, List *vars)
{
	ListCell   *lc;

	foreach(lc, vars)
	{
		Var		   *var = lfirst(lc);
		int32		typmod = var->vartypmod;

		/* The base type, since an old row may break a domain's constraint. */
		Oid			type = getBaseTypeAndTypmod(var->vartype, &typmod);

		appendStringInfo(sql, "%s unnest($%d)::%s",
						 foreach_current_index(lc) == 0 ? "(SELECT" : ",",
						 foreach_current_index(lc) + 1, format_type_with_typemod(type, typmod));
		if (var->varcollid != get_typcollation(type))
			appendStringInfo(sql, " COLLATE %s", generate_collation_name(var->varcollid));
		appendStringInfo(sql, " AS %s", quote_identifier(name_of(item, var)));
	}
	appendStringInfo(sql, ") %s", alias_of(0));
}

/* The columns that are compared as they are, so that a plain index serves. */
static List *
plain_operands(List *links)
{
	List	   *vars = NIL;
	ListCell   *lc;

	foreach(lc, links)
	{
		Node	   *link = lfirst(lc);
		List	   *operands = IsA(link, OpExpr) ? ((OpExpr *) link)->args :
		list_make1(linitial(castNode(ScalarArrayOpExpr, link)->args));

		for (int i = 0; i < list_length(operands); i++)
		{
			Node	   *operand = list_nth(operands, i);

			while (IsA(operand, RelabelType))
				operand = (Node *) ((RelabelType *) operand)->arg;
			if (IsA(operand, Var))
				vars = lappend(vars, operand);
		}
	}
	return vars;
}

/* The parameters that the way gives, as a select list with their names. */
static char *
named_values(MlcWay *way, const MlcTemplate *template)
{
	StringInfo	list = makeStringInfo();

	for (int i = 0; i < template->ncolumns; i++)
	{
		if (way->values[i])
			appendStringInfo(list, "%s%s AS %s", list->len > 0 ? ", " : "",
							 as_text(way, list_make1(way->values[i]), "", true),
							 quote_identifier(template->columns[i]));
	}
	return list->data;
}

static void
by_query(MlcSource *source, MlcWay *way, const MlcTemplate *template, List *values, List *start)
{
	bool		is_whole = list_length(values) == template->ncolumns;
	StringInfoData sql;
	ListCell   *lc;

	source->key = pstrdup("#");
	foreach(lc, start)
		source->key = psprintf("%s:{%s}", source->key, name_of(way->item, lfirst(lc)));
	initStringInfo(&sql);
	appendStringInfo(&sql, "SELECT DISTINCT %s FROM ",
					 is_whole ? as_text(way, values, ", ", true) : named_values(way, template));
	append_changed(&sql, way->item, start);
	for (MlcWay *step = way; step->next; step = step->next)
	{
		MlcItem    *item = step->next->item;

		appendStringInfo(&sql, " JOIN %s %s ON %s",
						 mlc_hint_table(item->relid),
						 alias_of(++source->depth),
						 as_text(way, list_concat_copy(step->links, step->next->filters),
								 " AND ", true));
		foreach(lc, columns_in(plain_operands(step->links), item))
		{
			source->searched_tables = lappend_oid(source->searched_tables, item->relid);
			source->searched_columns = lappend(source->searched_columns, name_of(item, lfirst(lc)));
		}
	}
	source->reach = is_whole ? "query" : "part";
	source->detail = sql.data;
}

static const char *
obstacle_of(const MlcWay *way, const MlcTemplate *template)
{
	for (int i = 0; i < template->ncolumns; i++)
	{
		if (way->values[i] == NULL && way->obstacles[i])
			return psprintf("the expression for {%s} %s", template->columns[i], way->obstacles[i]);
	}
	return NULL;
}

static const char *
why_lost(MlcWay *way, const MlcTemplate *template)
{
	int			missing = 0;

	if (way->item->named)
		return "a function reads it, or the argument \"reads\" lists it";
	if (OidIsValid(way->item->closed_type))
		return psprintf("a condition on its column of type %s, whose equal values can be spelled differently,"
						" is outside a subquery that groups, combines or limits rows", format_type_be(way->item->closed_type));
	while (way->values[missing])
		missing++;
	return psprintf("no condition of the query ties its rows to {%s}", template->columns[missing]);
}

static void
note_given(MlcSource *source, MlcWay *way, const MlcTemplate *template)
{
	for (int i = 0; i < template->ncolumns; i++)
	{
		if (way->values[i])
			source->given = bms_add_member(source->given, i);
	}
	source->given_query = psprintf("SELECT %s FROM %s %s", named_values(way, template),
								   mlc_hint_table(way->item->relid), alias_of(0));
}

static MlcSource *
source_of(MlcWay *way, const MlcTemplate *template, bool recorded)
{
	MlcSource  *source = palloc0(sizeof(MlcSource));
	char	   *filter = as_text(way, way->filters, " AND ", false);
	bool		plain = way->next == NULL;
	List	   *values = NIL;
	List	   *start;

	source->relid = way->item->relid;
	source->columns = way->item->columns;

	/* What a backslash means would depend on the writer's settings. */
	if (way->filters && strlen(filter) <= FILTER_MAX && !strchr(filter, '\\'))
		source->filter = filter;
	source->reach = recorded ? "read set" : "all";
	source->key = pstrdup(recorded ? MLC_RULE_RECORDED : "#");
	source->obstacle = obstacle_of(way, template);
	if (way->lost)
	{
		source->detail = source->obstacle ? source->obstacle : why_lost(way, template);
		return source;
	}
	for (int i = 0; i < template->ncolumns; i++)
	{
		if (way->values[i])
			values = lappend(values, way->values[i]);
		plain &= way->values[i] && IsA(way->values[i], Var);

		/* An integer column would not give the spelling 7.0. */
		if (plain && ((1U << i) & template->decimal))
			plain = getBaseType(exprType(way->values[i])) == NUMERICOID;
	}
	if (way->next == NULL)
		note_given(source, way, template);
	start = columns_in(way->next ? way->links : values, way->item);
	if (!fit_template(way->item, start))
		source->detail = "its columns cannot be named in a key template";
	else if (plain)
		by_column(source, way, template, values);
	else
		by_query(source, way, template, values, start);
	return source;
}

/* Mentions of a table that find their documents alike share one source. */
static List *
add_source(List *sources, MlcSource *source)
{
	ListCell   *lc;

	foreach(lc, sources)
	{
		MlcSource  *other = lfirst(lc);

		if (other->relid == source->relid && strcmp(other->detail, source->detail) == 0 &&
			strcmp(other->filter ? other->filter : "", source->filter ? source->filter : "") == 0)
		{
			other->columns = bms_union(other->columns, source->columns);
			return sources;
		}
	}
	return lappend(sources, source);
}

List *
mlc_source_all(MlcTree *tree, const MlcTemplate *template, bool recorded)
{
	int			nestlevel = mlc_disguise_pin_formats();
	List	   *sources = NIL;
	ListCell   *lc;

	mlc_source_pin_names();
	mlc_demand_derive(tree);
	foreach(lc, mlc_way_find(tree, template->ncolumns, template->verbatim))
	{
		mlc_tree_step(tree);
		sources = add_source(sources, source_of(lfirst(lc), template, recorded));
	}
	mlc_disguise_unpin(nestlevel);
	return sources;
}

void
mlc_source_pin_names(void)
{
	static const char *const settings[][2] = {
		{"search_path", "pg_catalog, pg_temp"},
		{"quote_all_identifiers", "off"},
		{"standard_conforming_strings", "on"},
	};

	for (int i = 0; i < (int) lengthof(settings); i++)
		mlc_guc_pin(settings[i][0], settings[i][1]);
}
