/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/trace.c
 *	  Keeps the tags of a recording in readable form, for explain_reads().
 *
 * A tag's value may come from any row that was read, also from one that row
 * security, a view or a function then kept from the caller.  So once a statement
 * runs as another role, or uses a table that the caller may not read in full, only
 * the constants and parameters of the caller's own query are shown.  All other
 * values of a column become one line, which does not tell their number.
 *
 * Locks: none of ours.  Must not: show a value that plain SQL would hide from the caller.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "base/compat.h"
#include "base/hash.h"
#include "base/list.h"
#include "miscadmin.h"
#include "queries/recording/depend/trace.h"
#include "queries/shared/watched.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/rls.h"
#include "utils/ruleutils.h"

typedef struct TraceKey
{
	uint64		tag;
	uint64		own;			/* MlcTraceLine.own; wide to avoid padding */
} TraceKey;

typedef struct TraceEntry
{
	TraceKey	key;
	MlcTraceLine line;
} TraceEntry;

struct MlcTrace
{
	MemoryContext context;		/* holds the trace and its lines */
	Oid			role;			/* the caller of explain_reads() */
	const char *query;			/* the text of the caller's query */
	HTAB	   *entries;		/* TraceEntry by TraceKey */
	bool		hides_values;	/* something was read that the role may not */
};

MlcTrace   *mlc_trace = NULL;

static HTAB *
create_entries(void)
{
	return mlc_hash_create(CurrentMemoryContext, "mlcache trace", 32, sizeof(TraceKey), sizeof(TraceEntry));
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
may_read_in_full(Oid relid, Oid role)
{
	if (pg_class_aclcheck(relid, role, ACL_SELECT) != ACLCHECK_OK)
		return false;
	if (mlc_schema_aclcheck(get_rel_namespace(relid), role, ACL_USAGE) != ACLCHECK_OK)
		return false;
	return check_enable_rls(relid, role, true) != RLS_ENABLED;
}

/* May this entry of a range table yield values that the role could not select by itself? */
static bool
may_yield_hidden_values(const RangeTblEntry *entry, Oid role)
{
	if (entry->rtekind != RTE_RELATION || entry->relkind == RELKIND_VIEW)
		return false;

	/* A view may read a foreign table with its owner's user mapping. */
	if (entry->relkind == RELKIND_FOREIGN_TABLE)
		return true;
	if (may_read_in_full(entry->relid, role))
		return false;

	/* A partition can also be read through its root. */
	return !may_read_in_full(mlc_watched_root(entry->relid), role);
}

void
mlc_trace_statement(const QueryDesc *query)
{
	Assert(mlc_trace != NULL);
	if (GetUserId() != mlc_trace->role)
		mlc_trace->hides_values = true;
	foreach_ptr(RangeTblEntry, entry, query->plannedstmt->rtable)
	{
		if (may_yield_hidden_values(entry, mlc_trace->role))
			mlc_trace->hides_values = true;
	}
}

/* Enters a copy of the line, or adds its columns to the line that the key already has. */
static void
merge_line(HTAB *entries, TraceKey key, const MlcTraceLine *line)
{
	bool		found;
	TraceEntry *entry = hash_search(entries, &key, HASH_ENTER, &found);

	if (!found)
	{
		entry->line = *line;
		entry->line.read = NULL;
		if (line->value != NULL)
			entry->line.value = pstrdup(line->value);
		if (line->expression != NULL)
			entry->line.expression = pstrdup(line->expression);
	}
	entry->line.read = bms_add_members(entry->line.read, line->read);
}

/* Fills in the table, and turns a partition's column numbers into those of its root. */
void
mlc_trace_tag(const ScanState *scan, uint64 tag, const Bitmapset *read, MlcTraceLine line)
{
	TraceKey	key = {tag, line.own};
	const MlcWatched *table = mlc_watched(scan->ss_currentRelation);
	MemoryContext caller;

	Assert(mlc_trace != NULL);
	line.root = table->root;
	for (int i = bms_next_member(read, -1); i >= 0; i = bms_next_member(read, i))
	{
		int			attno = i + FirstLowInvalidHeapAttributeNumber;

		if (attno > 0)
			attno = table->columns[attno - 1].hasher.attnum;
		line.read = bms_add_member(line.read, attno - FirstLowInvalidHeapAttributeNumber);
	}
	caller = MemoryContextSwitchTo(mlc_trace->context);
	merge_line(mlc_trace->entries, key, &line);
	MemoryContextSwitchTo(caller);
	bms_free(line.read);
}

/* Is the scan a part of the caller's own query, running as the caller? */
static bool
is_in_callers_query(const ScanState *scan)
{
	const char *source = scan->ps.state->es_sourceText;

	if (GetUserId() != mlc_trace->role)
		return false;
	return source != NULL && strcmp(source, mlc_trace->query) == 0;
}

MlcTraceLine *
mlc_trace_value(const ScanState *scan, AttrNumber attnum, Expr *expression,
				Datum value, Oid type, bool given)
{
	Relation	relation = scan->ss_currentRelation;
	MlcTraceLine *line = palloc0(sizeof(MlcTraceLine));
	Oid			output;
	bool		varlena;

	line->attnum = attnum;
	if (expression != NULL)
	{
		List	   *context = deparse_context_for(RelationGetRelationName(relation),
												  RelationGetRelid(relation));

		line->expression = deparse_expression((Node *) expression, context, false, false);
	}
	line->own = given && is_in_callers_query(scan);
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
	if (x->value == NULL && y->value == NULL)
		return 0;
	if (x->value == NULL)
		return 1;
	if (y->value == NULL)
		return -1;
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
	TraceEntry *entry;

	hash_seq_init(&status, trace->entries);
	for (entry = hash_seq_search(&status); entry != NULL; entry = hash_seq_search(&status))
	{
		MlcTraceLine line = entry->line;
		TraceKey	key = {entry->key.tag, 0};
		bool		may_be_from_row = line.value != NULL && !entry->key.own;

		if (trace->hides_values && may_be_from_row)
		{
			/* One key for the column also hides the number of values. */
			key.tag = (uint64) line.root << 32 | (uint32) line.attnum;
			line.value = NULL;
			line.why = "The values are hidden, since the query reads more than this role may.";
		}
		merge_line(shown, key, &line);
	}
	hash_seq_init(&status, shown);
	for (entry = hash_seq_search(&status); entry != NULL; entry = hash_seq_search(&status))
		lines = lappend(lines, &entry->line);
	list_sort(lines, compare_lines);
	return lines;
}
