/*-------------------------------------------------------------------------
 *
 * audit/compare/columns.c
 *	  The columns of a table, and the fields of a cached object that are named like them.
 *
 * Each column also collects the marks of all values, which tell what such values hold, and what
 * the comparison has left out.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "audit/compare/columns.h"
#include "audit/compare/nested.h"
#include "base/list.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* Ruby's instance variables begin with @. */
static char *
fold(const char *name, size_t len)
{
	char	   *folded = palloc0(len + 1);

	for (size_t i = 0, n = 0; i < len; i++)
	{
		if (name[i] != '_' && name[i] != '@')
			folded[n++] = (char) pg_ascii_tolower(name[i]);
	}
	return folded;
}

static int
by_folded_name(const void *a, const void *b)
{
	return strcmp(((const MlcRowColumn *) a)->folded, ((const MlcRowColumn *) b)->folded);
}

MlcRowColumns *
mlc_columns_of(const MlcRule *rule, MlcRows *rows)
{
	Relation	relation = relation_open(rule->relid, NoLock);
	Bitmapset  *primary = mlc_rows_primary_key(rows);
	MlcRowColumns *columns = palloc0(sizeof(MlcRowColumns));

	columns->sorted = palloc0(sizeof(MlcRowColumn) * RelationGetNumberOfAttributes(relation));
	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(relation), i);
		MlcRowColumn *column;

		if (attribute->attisdropped)
			continue;
		column = &columns->sorted[columns->count++];
		column->name = pstrdup(NameStr(attribute->attname));
		column->folded = fold(column->name, strlen(column->name));
		column->attnum = attribute->attnum;
		column->typmod = attribute->atttypmod;
		column->type = getBaseTypeAndTypmod(attribute->atttypid, &column->typmod);
		column->is_nested = mlc_nested_is_type(column->type);
		column->comparator = mlc_scalar_comparator(column->type);
		column->in_template = mlc_rule_key_has_column(rule, column->name);
		column->identifies = primary ? bms_is_member(attribute->attnum - FirstLowInvalidHeapAttributeNumber, primary) : column->in_template;
	}
	columns->nprimary = bms_num_members(primary);
	columns->ntemplate = rule->template->ncolumns;
	relation_close(relation, NoLock);
	qsort(columns->sorted, columns->count, sizeof(MlcRowColumn), by_folded_name);
	return columns;
}

/* A column whose exact name is in the object takes only that field, as "id" does beside "_id". */
MlcRowColumn *
mlc_columns_named(const MlcRowColumns *columns, JsonbContainer *object, const JsonbValue *name)
{
	MlcRowColumn sought = {.folded = fold(name->val.string.val, name->val.string.len)};
	MlcRowColumn *column = bsearch(&sought, columns->sorted, columns->count, sizeof(MlcRowColumn), by_folded_name);
	MlcRowColumn *similar = NULL;
	JsonbValue	other;

	if (column == NULL)
		return NULL;
	while (column > columns->sorted && by_folded_name(column - 1, &sought) == 0)
		column--;
	for (; column < columns->sorted + columns->count && by_folded_name(column, &sought) == 0; column++)
	{
		int			len = (int) strlen(column->name);

		if (len == name->val.string.len && memcmp(column->name, name->val.string.val, len) == 0)
			return column;
		if (!getKeyJsonValueFromContainer(object, column->name, len, &other))
			similar = column;
	}
	return similar;
}

List *
mlc_columns_fields(const MlcRowColumns *columns, JsonbContainer *object)
{
	JsonbIterator *iterator;
	Bitmapset  *named = NULL;
	List	   *fields = NIL;
	JsonbValue	name;

	if (!JsonContainerIsObject(object))
		return NIL;
	iterator = JsonbIteratorInit(object);
	(void) JsonbIteratorNext(&iterator, &name, true);
	while (JsonbIteratorNext(&iterator, &name, true) == WJB_KEY)
	{
		MlcNamedField field = {.column = mlc_columns_named(columns, object, &name)};

		(void) JsonbIteratorNext(&iterator, &field.value, true);
		if (field.column == NULL || bms_is_member((int) (field.column - columns->sorted), named))
			continue;
		named = bms_add_member(named, (int) (field.column - columns->sorted));
		fields = lappend(fields, memcpy(palloc(sizeof(field)), &field, sizeof(field)));
	}
	return fields;
}

Bitmapset *
mlc_columns_add_attnums(Bitmapset *attnums, List *fields)
{
	foreach_ptr(MlcNamedField, field, fields)
		attnums = bms_add_member(attnums, field->column->attnum);
	return attnums;
}

bool
mlc_columns_value(const MlcRowColumn *column, Jsonb *object, JsonbValue *value)
{
	return getKeyJsonValueFromContainer(&object->root, column->name, (int) strlen(column->name), value) != NULL;
}

static void
add_name(StringInfo names, const MlcRowColumn *column)
{
	appendStringInfo(names, "%s%s", names->len > 0 ? ", " : "", quote_identifier(column->name));
}

char *
mlc_columns_left_out(const MlcRowColumns *columns)
{
	StringInfo	never = makeStringInfo();
	StringInfo	not_always = makeStringInfo();
	StringInfo	sentences = makeStringInfo();

	for (int i = 0; i < columns->count; i++)
	{
		const MlcRowColumn *column = &columns->sorted[i];

		if (!(column->marks & MLC_MARK_COMPARED) && !column->identifies)
			add_name(never, column);
		else if (column->marks & MLC_MARK_UNREAD)
			add_name(not_always, column);
	}
	if (never->len > 0)
		appendStringInfo(sentences, " Columns that were never compared: %s.", never->data);
	if (not_always->len > 0)
		appendStringInfo(sentences, " Columns that could not be compared in full: %s.", not_always->data);
	if (columns->ignored & MLC_IGNORED_PART)
		appendStringInfoString(sentences, " Some values hold objects or arrays that were not compared, such as rows of another table.");
	if (columns->ignored & MLC_IGNORED_ROW)
		appendStringInfoString(sentences, " Some lists may lack rows of their keys, because they are old, filtered or limited.");
	return sentences->len > 0 ? sentences->data + 1 : NULL;
}
