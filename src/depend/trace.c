/*-------------------------------------------------------------------------
 *
 * depend/trace.c
 *	  Keeps the tags of a recording in readable form, for explain_reads().
 *
 * A tag's value may come from any row that was read, also from one that row
 * security, a view or a function then kept from the caller.  So once a statement
 * runs as another role, or uses a table that the caller may not read in full, only
 * the constants and parameters of the caller's own query are shown.  All other
 * values of a column become one line, which does not tell their number.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "base/compat.h"
#include "base/list.h"
#include "depend/trace.h"
#include "miscadmin.h"
#include "rule/watched.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/rls.h"
#include "utils/ruleutils.h"

typedef struct Key
{
	uint64		name;			/* of the tag */
	uint64		own;			/* 1: its value stands in the caller's query
								 * or parameters */
} Key;

typedef struct Entry
{
	Key			key;
	MlcTraceLine line;
} Entry;

struct MlcTrace
{
	MemoryContext context;
	Oid			role;
	const char *query;
	HTAB	   *entries;
	bool		hides;			/* something was read that the role may not */
};

MlcTrace   *mlc_trace = NULL;

static HTAB *
create_entries(void)
{
	HASHCTL		ctl = {.keysize = sizeof(Key),.entrysize = sizeof(Entry),.hcxt = CurrentMemoryContext};

	return hash_create("mlcache trace", 32, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

MlcTrace *
mlc_trace_create(const char *query)
{
	MlcTrace   *trace = palloc0(sizeof(MlcTrace));

	trace->context = CurrentMemoryContext;
	trace->role = GetUserId();
	trace->query = query;
	trace->entries = create_entries();
	return trace;
}

/* May the role select all rows and columns of the table? */
static bool
is_open(Oid relid, Oid role)
{
	return pg_class_aclcheck(relid, role, ACL_SELECT) == ACLCHECK_OK &&
		mlc_schema_aclcheck(get_rel_namespace(relid), role, ACL_USAGE) == ACLCHECK_OK &&
		check_enable_rls(relid, role, true) != RLS_ENABLED;
}

void
mlc_trace_statement(const QueryDesc *query)
{
	Oid			role = mlc_trace->role;

	mlc_trace->hides |= GetUserId() != role;
	foreach_ptr(RangeTblEntry, entry, query->plannedstmt->rtable)
	{
		if (entry->rtekind != RTE_RELATION || entry->relkind == RELKIND_VIEW)
			continue;
		/* A view may read a foreign table with its owner's user mapping. */
		if (entry->relkind == RELKIND_FOREIGN_TABLE ||
			!(is_open(entry->relid, role) || is_open(mlc_watched_root(entry->relid), role)))
			mlc_trace->hides = true;
	}
}

static void
enter(HTAB *entries, Key key, const MlcTraceLine *line)
{
	bool		found;
	Entry	   *entry = hash_search(entries, &key, HASH_ENTER, &found);
	Bitmapset  *read = found ? entry->line.read : NULL;

	if (!found)
	{
		entry->line = *line;
		entry->line.value = line->value ? pstrdup(line->value) : NULL;
		entry->line.expression = line->expression ? pstrdup(line->expression) : NULL;
	}
	entry->line.read = bms_add_members(read, line->read);
}

/* Fills in the table, and turns a partition's column numbers into those of its root. */
void
mlc_trace_tag(const ScanState * scan, uint64 name, const Bitmapset *read, MlcTraceLine line)
{
	Key			key = {name, line.own};
	const MlcWatched *table = mlc_watched(scan->ss_currentRelation);
	MemoryContext caller;

	line.root = table->root;
	for (int i = bms_next_member(read, -1); i >= 0; i = bms_next_member(read, i))
	{
		int			attno = i + FirstLowInvalidHeapAttributeNumber;

		if (attno > 0)
			attno = table->columns[attno - 1].hasher.attnum;
		line.read = bms_add_member(line.read, attno - FirstLowInvalidHeapAttributeNumber);
	}
	caller = MemoryContextSwitchTo(mlc_trace->context);
	enter(mlc_trace->entries, key, &line);
	MemoryContextSwitchTo(caller);
	bms_free(line.read);
}

MlcTraceLine *
mlc_trace_value(const ScanState * scan, AttrNumber attnum, Expr *expression, Datum value, Oid type, bool given)
{
	const char *source = scan->ps.state->es_sourceText;
	Relation	relation = scan->ss_currentRelation;
	MlcTraceLine *line = palloc0(sizeof(MlcTraceLine));
	Oid			output;
	bool		varlena;

	line->attnum = attnum;
	if (expression != NULL)
		line->expression = deparse_expression((Node *) expression,
											  deparse_context_for(RelationGetRelationName(relation), RelationGetRelid(relation)),
											  false, false);
	line->own = given && GetUserId() == mlc_trace->role && source != NULL && strcmp(source, mlc_trace->query) == 0;
	getTypeOutputInfo(type, &output, &varlena);
	line->value = OidOutputFunctionCall(output, value);
	return line;
}

/* By table, column and value.  Shorter values come first, which sorts numbers. */
static int
compare_lines(const ListCell *a, const ListCell *b)
{
	const MlcTraceLine *x = lfirst(a);
	const MlcTraceLine *y = lfirst(b);

	if (x->root != y->root)
		return x->root < y->root ? -1 : 1;
	if (x->attnum != y->attnum)
		return x->attnum - y->attnum;
	if (x->value == NULL || y->value == NULL)
		return (x->value == NULL) - (y->value == NULL);
	if (strlen(x->value) != strlen(y->value))
		return strlen(x->value) < strlen(y->value) ? -1 : 1;
	return strcmp(x->value, y->value);
}

List *
mlc_trace_lines(MlcTrace *trace)
{
	HTAB	   *shown = create_entries();
	List	   *lines = NIL;
	HASH_SEQ_STATUS status;
	Entry	   *entry;

	hash_seq_init(&status, trace->entries);
	while ((entry = hash_seq_search(&status)) != NULL)
	{
		MlcTraceLine line = entry->line;
		Key			key = {entry->key.name, 0};

		if (trace->hides && line.value != NULL && !entry->key.own)
		{
			key.name = (uint64) line.root << 32 | (uint32) line.attnum;
			line.value = NULL;
			line.why = "The values are hidden, since the query reads more than this role may.";
		}
		enter(shown, key, &line);
	}
	hash_seq_init(&status, shown);
	while ((entry = hash_seq_search(&status)) != NULL)
		lines = lappend(lines, &entry->line);
	list_sort(lines, compare_lines);
	return lines;
}
