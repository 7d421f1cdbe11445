/*-------------------------------------------------------------------------
 *
 * writeback/site/definition.c
 *	  Notes how a statement has changed the types and keys of shared tables.
 *
 * mlcache.site_note_definitions() compares the catalogs with what was noted before.  Only the
 * statement knows its USING expressions, which writeback/site/convert.c needs for the changes of sites
 * that have not run it yet.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "writeback/merge/flush.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_collate.h"
#include "parser/parse_expr.h"
#include "rule/disguise.h"
#include "rule/spi.h"
#include "writeback/site/definition.h"
#include "writeback/site/pending.h"
#include "writeback/site/state.h"
#include "writeback/site/table.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

/* The attnum of a row that has a rule's id and a name which one of its merging columns has had. */
#define FREED_NAME (-3)

typedef struct UsingClause
{
	Oid			relid;
	const char *column;
	Node	   *raw;
	const char *former_type;
	Node	   *analyzed;		/* NULL: it needs more than the column's value */
} UsingClause;

static bool
names_column(const UsingClause *clause, Node *node)
{
	Node	   *name = IsA(node, ColumnRef) ? llast(((ColumnRef *) node)->fields) : NULL;

	return name && IsA(name, String) && strcmp(strVal(name), clause->column) == 0;
}

/* Django and Rails spell out the cast that PostgreSQL would use anyway. */
static bool
is_mere_cast(const UsingClause *clause)
{
	Node	   *node = clause->raw;

	while (IsA(node, TypeCast))
		node = ((TypeCast *) node)->arg;
	return names_column(clause, node);
}

static List *
find_clauses(Node *statement)
{
	AlterTableStmt *alter = statement && IsA(statement, AlterTableStmt) ? (AlterTableStmt *) statement : NULL;
	List	   *clauses = NIL;

	if (alter == NULL)
		return NIL;
	foreach_ptr(AlterTableCmd, command, alter->cmds)
	{
		UsingClause *clause;

		if (command->subtype != AT_AlterColumnType || ((ColumnDef *) command->def)->raw_default == NULL)
			continue;
		clause = palloc0(sizeof(UsingClause));
		clause->relid = RangeVarGetRelid(alter->relation, NoLock, true);
		clause->column = command->name;
		clause->raw = ((ColumnDef *) command->def)->raw_default;
		clauses = lappend(clauses, clause);
	}
	return clauses;
}

/* The column becomes $1.  Any other is left unknown, which is an error. */
static Node *
resolve_column(ParseState *state, ColumnRef * reference)
{
	const UsingClause *clause = state->p_ref_hook_state;
	Param	   *param = makeNode(Param);

	if (!names_column(clause, (Node *) reference))
		return NULL;
	param->paramkind = PARAM_EXTERN;
	param->paramid = 1;
	param->paramtype = DatumGetObjectId(DirectFunctionCall1(regtypein, CStringGetDatum(clause->former_type)));
	param->paramtypmod = -1;
	param->paramcollid = get_typcollation(param->paramtype);
	param->location = -1;
	return (Node *) param;
}

static void
analyze_clause(void *argument)
{
	UsingClause *clause = argument;
	ParseState *state = make_parsestate(NULL);
	Node	   *expression;

	state->p_pre_columnref_hook = resolve_column;
	state->p_ref_hook_state = clause;
	expression = transformExpr(state, copyObject(clause->raw), EXPR_KIND_ALTER_COL_TRANSFORM);
	assign_expr_collations(state, expression);
	if (!contain_volatile_functions(expression))
		clause->analyzed = expression;
}

/* Names in the expression mean what they meant to the statement, so the disguise comes off for that. */
static void
note_clause(UsingClause *clause, int64 stamp, MlcDisguise *disguise)
{
	int64		attnum = get_attnum(clause->relid, clause->column);
	SPITupleTable *types = mlc_site_query("SELECT since, definition FROM mlcache.site_definition"
										  " WHERE relation = $1::oid AND attnum = $2 ORDER BY since DESC LIMIT 2",
										  "ii", (int64) clause->relid, attnum);

	/*
	 * If the type stays, no batch tells on which side of the migration it was
	 * made.
	 */
	if (types->numvals < 2 || DatumGetInt64(mlc_site_field(types, 0, 0)) != stamp)
		return;
	clause->former_type = mlc_site_text(types, 1, 1);
	mlc_disguise_take_off(disguise);
	(void) mlc_subxact_try_ddl(analyze_clause, clause);
	mlc_disguise_put_on(disguise, mlc_merge_relid("site_self"));
	(void) mlc_site_query("UPDATE mlcache.site_definition SET expression = '(' || $4 || substr(expression, length('($1') + 1),"
						  " readable = readable AND $5 = 1 WHERE relation = $1::oid AND attnum = $2 AND since = $3", "iiiti",
						  (int64) clause->relid, attnum, stamp,
						  clause->analyzed ? deparse_expression(clause->analyzed, NIL, false, false) : NULL,
						  (int64) is_mere_cast(clause));
}

/* What waits in the stamps under the former key would reach the wrong row. */
static void
strand_pending_rows(int64 stamp)
{
	SPITupleTable *attached = mlc_site_query("SELECT relation::oid FROM mlcache.site_definition"
											 " WHERE to_audit AND attnum = 0 AND since = $1", "i", stamp);

	for (uint64 i = 0; i < attached->numvals; i++)
	{
		MlcSiteTable *table;

		mlc_site_table_close_all();
		table = mlc_site_table_open(DatumGetObjectId(mlc_site_field(attached, i, 0)));
		if (table && mlc_site_table_keyed_at(table) == stamp)
			(void) mlc_site_query("WITH stamps AS (DELETE FROM mlcache.site_stamp WHERE relation = $1::oid AND key IS NOT NULL)"
								  " UPDATE mlcache.merge_rejected SET patch = '{\"stray\": \"\"}'"
								  " WHERE relation = $1::oid AND patch ?| '{pending,unsent}'", "i", (int64) table->relid);
		mlc_site_table_close_all();
	}
}

static void
convert_stamps(int64 stamp)
{
	SPITupleTable *retyped = mlc_site_query("SELECT relation::oid, attnum FROM mlcache.site_definition"
											" WHERE to_audit AND attnum > 0 AND since = $1", "i", stamp);

	for (uint64 i = 0; i < retyped->numvals; i++)
		mlc_pending_convert(DatumGetObjectId(mlc_site_field(retyped, i, 0)), DatumGetInt16(mlc_site_field(retyped, i, 1)));
}

/* A table's own note is repeated, which has it audited whatever has changed. */
static void
ask_for_audit(Oid relid, int64 stamp)
{
	(void) mlc_site_query("INSERT INTO mlcache.site_definition (relation, attnum, since, definition, to_retry, to_audit)"
						  " SELECT relation, 0, $2, definition, true, true FROM mlcache.site_definition"
						  " WHERE relation = $1::oid AND attnum = 0 ORDER BY since DESC LIMIT 1"
						  " ON CONFLICT (relation, attnum, since) DO UPDATE SET to_retry = true, to_audit = true",
						  "ii", (int64) relid, stamp);
}

void
mlc_definition_note(Node *statement, const List *altered)
{
	const char *zone = pstrdup(GetConfigOption("TimeZone", false, false));
	int64		stamp = mlc_flush_stamp();
	List	   *clauses = find_clauses(statement);
	MlcDisguise disguise;

	SPI_connect();
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));

	/* The order of the notes must survive a clock that has gone back. */
	stamp = DatumGetInt64(mlc_site_field(mlc_site_query("SELECT greatest(max(since) + 1, $1) FROM mlcache.site_definition", "i", stamp), 0, 0));
	(void) mlc_site_query("SELECT mlcache.site_note_definitions($1, $2)", "it", stamp, zone);
	foreach_ptr(UsingClause, clause, clauses)
		note_clause(clause, stamp, &disguise);
	strand_pending_rows(stamp);
	convert_stamps(stamp);
	for (int i = 0; i < list_length(altered); i++)
		ask_for_audit(list_nth_oid(altered, i), stamp);
	mlc_disguise_take_off(&disguise);
	SPI_finish();
}

void
mlc_definition_note_freed_name(const MlcRule *rule, const char *name)
{
	const char *sql =
	"INSERT INTO mlcache.site_definition (relation, attnum, since, definition, to_retry, to_audit)"
	" SELECT %u::oid, %d, greatest(max(since) + 1, %lld), '%d ' || %s, false, false FROM mlcache.site_definition"
	" HAVING bool_or(relation = %u::oid)";

	/* A table without notes, as in a restored site, must stay without. */
	if (mlc_site_exists())
		(void) mlc_spi_run(psprintf(sql, rule->relid, FREED_NAME, (long long) mlc_flush_stamp(), rule->id, mlc_spi_text(name), rule->relid));
}

char *
mlc_definition_replaced_column(const MlcRule *rule)
{
	const char *sql =
	"SELECT attname FROM mlcache.site_definition d JOIN pg_attribute ON attrelid = relation AND definition = '%d ' || attname"
	" WHERE relation = %u::oid AND d.attnum = %d"
	" AND attname::text NOT IN (SELECT name FROM mlcache.merge_column WHERE rule = %d) ORDER BY 1 LIMIT 1";
	List	   *rows;

	if (mlc_merge_table_of_rule(rule->id) == NULL || !mlc_site_exists())
		return NULL;
	rows = mlc_spi_run(psprintf(sql, rule->id, rule->relid, FREED_NAME, rule->id));
	return rows != NIL ? ((char **) linitial(rows))[0] : NULL;
}
