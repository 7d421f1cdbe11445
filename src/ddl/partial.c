/*-------------------------------------------------------------------------
 *
 * ddl/partial.c
 *	  Restores a dump that has left tables out.
 *
 * pg_dump -T and -N still dump the rows of our tables and the functions of our rules, which name
 * the missing tables.  Nobody can leave those out of the dump, so the restore passes over them.
 * The view of a document is in the user's schema, and is left out like any other view.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/transam.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "commands/copy.h"
#include "ddl/partial.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_func.h"
#include "pgstat.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

typedef struct PartialCall
{
	ProcessUtility_hook_type next;
	PlannedStmt *pstmt;
	const char *query;
	bool		read_only_tree;
	ProcessUtilityContext context;
	ParamListInfo params;
	QueryEnvironment *env;
	DestReceiver *dest;
	QueryCompletion *qc;
} PartialCall;

typedef struct PartialField
{
	Oid			type;
	char	   *value;			/* or NULL */
} PartialField;

typedef struct PartialRow
{
	char	   *line;			/* in the text format of COPY */
	String	   *document;		/* the loader that all rules of one document
								 * have, or NULL */
	bool		lost;
} PartialRow;

static void
run(void *arg)
{
	const PartialCall *call = arg;

	call->next(call->pstmt, call->query, call->read_only_tree, call->context, call->params, call->env, call->dest, call->qc);
}

/* Returns NULL, or the message about the object that the work has not found.  Other errors are raised. */
static const char *
try_missing(void (*work) (void *), void *arg)
{
	ErrorData  *error = mlc_subxact_try_ddl(work, arg);

	if (error == NULL)
		return NULL;
	if (error->sqlerrcode != ERRCODE_UNDEFINED_TABLE && error->sqlerrcode != ERRCODE_UNDEFINED_SCHEMA &&
		error->sqlerrcode != ERRCODE_UNDEFINED_OBJECT && error->sqlerrcode != ERRCODE_UNDEFINED_FUNCTION)
		ReThrowError(error);
	return error->message;
}

/* ---- the functions of rules ---- */

/* Is it the name of a carrier or of a bound function? */
static bool
belongs_to_rule(List *function)
{
	int			end = 0;

	if (list_length(function) != 2 || strcmp(strVal(linitial(function)), "mlcache") != 0)
		return false;
	(void) sscanf(strVal(lsecond(function)), "%*[a-z]_%*[0-9]%n", &end);
	return strVal(lsecond(function))[end] == '\0';
}

static void
create_function(PartialCall *call, List *function)
{
	const char *missing = try_missing(run, call);

	if (missing)
		ereport(WARNING,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("mlcache.%s is not restored: %s", strVal(lsecond(function)), missing)));
}

/* The one object to which a statement gives a property, as a dump does after making it.  Or NULL. */
static Node *
described_by(Node *node)
{
	switch (nodeTag(node))
	{
		case T_AlterObjectDependsStmt:
			return ((AlterObjectDependsStmt *) node)->object;
		case T_AlterOwnerStmt:
			return ((AlterOwnerStmt *) node)->object;
		case T_CommentStmt:
			return ((CommentStmt *) node)->object;
		case T_GrantStmt:
			return list_length(((GrantStmt *) node)->objects) == 1 ? linitial(((GrantStmt *) node)->objects) : NULL;
		default:
			return NULL;
	}
}

static bool
is_skipped_function(Node *object)
{
	return object && IsA(object, ObjectWithArgs) && belongs_to_rule(((ObjectWithArgs *) object)->objname) &&
		!OidIsValid(LookupFuncWithArgs(OBJECT_FUNCTION, (ObjectWithArgs *) object, true));
}

/* ---- rows ---- */

/* The tables of a site are not among these: it must not go on without a table that it shares. */
static bool
brings_table_names(const CopyStmt *copy)
{
	static const char *const tables[] = {"document", "merge_conflict", "merge_rejected", "result_cache", "rule"};

	if (!copy->is_from || copy->filename || copy->options != NIL ||
		copy->relation->schemaname == NULL || strcmp(copy->relation->schemaname, "mlcache") != 0)
		return false;
	for (int i = 0; i < (int) lengthof(tables); i++)
		if (strcmp(copy->relation->relname, tables[i]) == 0)
			return true;
	return false;
}

static void
read_field(void *arg)
{
	const PartialField *field = arg;
	Oid			input;
	Oid			parameter;

	getTypeInputInfo(field->type, &input, &parameter);
	(void) OidInputFunctionCall(input, field->value, parameter, -1);
}

/*
 * A list of tables loses those that are missing, and those that were dropped and so are dumped as
 * numbers.  False if any other field names a missing one.
 */
static bool
fit_field(Relation table, PartialField *field)
{
	bool		is_list = field->type == REGCLASSARRAYOID;
	bool		has_names = is_list || field->type == REGCLASSOID || field->type >= FirstNormalObjectId;
	const char *missing = has_names ? try_missing(read_field, field) : NULL;

	if (missing)
		ereport(WARNING,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("mlcache.%s is restored in part: %s", RelationGetRelationName(table), missing)));
	if (is_list)
		field->value = *(char **) linitial(mlc_spi_run(psprintf("SELECT ARRAY(SELECT t FROM unnest(%s::text[]) t "
																"WHERE t !~ '^[0-9]' AND to_regclass(t) IS NOT NULL)",
																mlc_spi_text(field->value))));
	return is_list || missing == NULL;
}

static void
append_field(StringInfo line, const char *value)
{
	if (value == NULL)
		appendStringInfoString(line, "\\N");
	for (const char *c = value; c && *c; c++)
	{
		if (strchr("\\\t\n\r", *c))
			appendStringInfo(line, "\\%03o", *c);
		else
			appendStringInfoChar(line, *c);
	}
}

/* A wrong number of values is left for COPY to refuse. */
static PartialRow *
fit_row(Relation table, List *attnums, char **values, int nvalues)
{
	PartialRow *row = palloc0(sizeof(PartialRow));
	StringInfoData line;

	initStringInfo(&line);
	for (int i = 0; i < nvalues; i++)
	{
		PartialField field = {.value = values[i]};

		if (field.value && i < list_length(attnums))
		{
			Form_pg_attribute column = TupleDescAttr(RelationGetDescr(table), list_nth_int(attnums, i) - 1);

			field.type = column->atttypid;
			row->lost = row->lost || !fit_field(table, &field);
			if (strcmp(NameStr(column->attname), "loader") == 0 && strncmp(field.value, MLC_RULE_DOCUMENT, strlen(MLC_RULE_DOCUMENT)) == 0)
				row->document = makeString(pstrdup(field.value));
		}
		append_field(&line, field.value);
		appendStringInfoChar(&line, i < nvalues - 1 ? '\t' : '\n');
	}
	row->line = pstrdup(line.data);
	pfree(line.data);
	return row;
}

/* Takes all PartialRows of the COPY from the client. */
static List *
receive_rows(const CopyStmt *copy)
{
	Relation	table = table_openrv(copy->relation, RowExclusiveLock);
	List	   *attnums = CopyGetAttnums(RelationGetDescr(table), table, copy->attlist);
	CopyFromState from = BeginCopyFrom(NULL, table, NULL, NULL, false, NULL, copy->attlist, NIL);
	List	   *rows = NIL;
	char	  **values;
	int			nvalues;

	while (NextCopyFromRawFields(from, &values, &nvalues))
		rows = lappend(rows, fit_row(table, attnums, values, nvalues));
	EndCopyFrom(from);
	table_close(table, NoLock);
	return rows;
}

/* A document that lacked one of its rules would miss changes, so it loses all of them. */
static void
write_rows(File file, List *rows)
{
	List	   *lost = NIL;
	off_t		end = 0;

	foreach_ptr(PartialRow, row, rows)
	{
		if (row->lost && row->document)
			lost = lappend(lost, row->document);
	}
	foreach_ptr(PartialRow, row, rows)
	{
		int			len = (int) strlen(row->line);

		if (row->lost || list_member(lost, row->document))
			continue;
		if (FileWrite(file, row->line, len, end, PG_WAIT_EXTENSION) != len)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write to file \"%s\": %m", FilePathName(file))));
		end += len;
	}
}

/* COPY parses a row before its WHERE can drop it, so it gets the rows that are left from a file. */
static void
copy_rows(PartialCall *call)
{
	File		file = OpenTemporaryFile(false);
	CopyStmt   *copy;

	call->pstmt = copyObject(call->pstmt);
	copy = castNode(CopyStmt, call->pstmt->utilityStmt);
	write_rows(file, receive_rows(copy));
	copy->filename = FilePathName(file);
	copy->options = list_make1(makeDefElem("encoding", (Node *) makeString(pstrdup(GetDatabaseEncodingName())), -1));
	run(call);
	FileClose(file);
}

void
mlc_partial_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
					ProcessUtilityContext context, ParamListInfo params,
					QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc)
{
	PartialCall call = {next, pstmt, query, read_only_tree, context, params, env, dest, qc};
	Node	   *node = pstmt->utilityStmt;

	/* Every dump turns check_function_bodies off. */
	bool		restoring = !check_function_bodies && context == PROCESS_UTILITY_TOPLEVEL && !IsBinaryUpgrade && superuser();

	if (restoring && IsA(node, CopyStmt) && brings_table_names((CopyStmt *) node))
		copy_rows(&call);
	else if (restoring && IsA(node, CreateFunctionStmt) && belongs_to_rule(((CreateFunctionStmt *) node)->funcname))
		create_function(&call, ((CreateFunctionStmt *) node)->funcname);
	else if (!restoring || !is_skipped_function(described_by(node)))
		run(&call);
}
