/*-------------------------------------------------------------------------
 *
 * audit/compare/object.c
 *	  Finds the object in a cached value that stands for a row, and compares its fields.
 *
 * Libraries wrap a row in envelopes, and in strings that hold JSON again.  So the search goes
 * breadth first, down to the objects with at least two names of columns.  What lies inside
 * those is an association, and is left out.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "audit/compare/nested.h"
#include "audit/compare/object.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "rule/rule.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/relcache.h"

#define MOST_LEVELS 16
#define LEAST_FIELDS 2

/* A part of a value that may hold the row. */
typedef struct ValuePart
{
	JsonbContainer *container;
	uint64		place;			/* a hash of the names that lead to it */
	int			level;
	bool		in_list;
} ValuePart;

typedef struct NamedField
{
	MlcRowColumn *column;
	JsonbValue	value;
} NamedField;

/* ---- names ---- */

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
mlc_object_columns(const MlcRule *rule)
{
	Relation	relation = relation_open(rule->relid, NoLock);
	Bitmapset  *primary = RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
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
		column->typmod = attribute->atttypmod;
		column->type = getBaseTypeAndTypmod(attribute->atttypid, &column->typmod);
		column->is_nested = mlc_nested_is_type(column->type);
		column->comparator = mlc_scalar_comparator(column->type);
		column->identifies = primary ? bms_is_member(attribute->attnum - FirstLowInvalidHeapAttributeNumber, primary) :
			mlc_rule_key_has_column(rule, column->name);
	}
	relation_close(relation, NoLock);
	qsort(columns->sorted, columns->count, sizeof(MlcRowColumn), by_folded_name);
	return columns;
}

/* A column whose exact name is in the object takes only that field, as "id" does beside "_id". */
static MlcRowColumn *
column_of(const MlcRowColumns *columns, JsonbContainer *object, const JsonbValue *name)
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

/* ---- the search ---- */

/* Returns a NamedField for each column that an object names. */
static List *
fields_of(const MlcRowColumns *columns, JsonbContainer *object)
{
	JsonbIterator *iterator = JsonbIteratorInit(object);
	Bitmapset  *named = NULL;
	List	   *fields = NIL;
	JsonbValue	name;

	(void) JsonbIteratorNext(&iterator, &name, true);
	while (JsonbIteratorNext(&iterator, &name, true) == WJB_KEY)
	{
		NamedField	field = {.column = column_of(columns, object, &name)};

		(void) JsonbIteratorNext(&iterator, &field.value, true);
		if (field.column == NULL || bms_is_member((int) (field.column - columns->sorted), named))
			continue;
		named = bms_add_member(named, (int) (field.column - columns->sorted));
		fields = lappend(fields, memcpy(palloc(sizeof(field)), &field, sizeof(field)));
	}
	return fields;
}

static JsonbContainer *
container_in(const JsonbValue *value)
{
	Jsonb	   *parsed = value->type == jbvString ? mlc_nested_parse(value->val.string.val, value->val.string.len) : NULL;

	if (value->type == jbvBinary)
		return value->val.binary.data;
	return parsed ? &parsed->root : NULL;
}

static List *
add_inner_parts(List *queue, const ValuePart *outer)
{
	JsonbIterator *iterator = JsonbIteratorInit(outer->container);
	bool		is_member = JsonContainerIsArray(outer->container) && !JsonContainerIsScalar(outer->container);
	uint32		step = 0;
	JsonbIteratorToken token;
	JsonbValue	value;

	while ((token = JsonbIteratorNext(&iterator, &value, true)) != WJB_DONE)
	{
		JsonbContainer *inner = token == WJB_VALUE || token == WJB_ELEM ? container_in(&value) : NULL;
		ValuePart  *part;

		CHECK_FOR_INTERRUPTS();
		if (token == WJB_KEY)
		{
			/* An object whose names are numbers is a list by id. */
			is_member = value.val.string.len > 0 && isdigit((unsigned char) value.val.string.val[0]);
			step = is_member ? 0 : hash_bytes((const unsigned char *) value.val.string.val, value.val.string.len);
		}
		if (inner == NULL || JsonContainerSize(inner) == 0)
			continue;
		part = palloc(sizeof(ValuePart));
		part->container = inner;
		part->place = hash_bytes_uint32_extended(step, outer->place);
		part->level = outer->level + 1;
		part->in_list = outer->in_list || is_member;
		queue = lappend(queue, part);
	}
	return queue;
}

static MlcAgreement
compare_field(const MlcRowColumn *column, const JsonbValue *cached, const JsonbValue *stored)
{
	if (column->is_nested)
		return mlc_nested_compare(column->type, *cached, *stored);
	return column->comparator ? mlc_scalar_compare(column->comparator, column->typmod, cached, stored) : MLC_AGREE_UNKNOWN;
}

/* Finds nothing if the object is of another row.  One in a list must show that it is not. */
static MlcRowObject
compare_fields(const ValuePart *part, List *fields, Jsonb *row, bool is_whole)
{
	bool		is_ours = !part->in_list;
	const MlcRowObject nothing = {0};
	MlcRowObject found = {.is_wrapped = is_whole && part->level > 1};

	foreach_ptr(NamedField, field, fields)
	{
		MlcRowColumn *column = field->column;
		int			len = (int) strlen(column->name);
		MlcAgreement agreement;
		MlcFieldMatch *match;
		JsonbValue	stored;

		if (!getKeyJsonValueFromContainer(&row->root, column->name, len, &stored))
			continue;
		agreement = compare_field(column, &field->value, &stored);
		if (column->identifies && agreement == MLC_AGREE_UNEQUAL)
			return nothing;
		is_ours |= column->identifies && (agreement == MLC_AGREE_EQUAL || agreement == MLC_AGREE_SHIFTED);
		if (!column->identifies && agreement == MLC_AGREE_UNKNOWN && !mlc_scalar_looks_same(&field->value, &stored))
			found.has_unread = true;
		if (column->identifies || agreement == MLC_AGREE_UNKNOWN)
			continue;
		match = palloc(sizeof(MlcFieldMatch));
		match->column = column;

		/* Programs fill in defaults, so rows with a null vote apart. */
		match->ballot = hash_bytes_extended((const unsigned char *) column->name, len, part->place) + (stored.type == jbvNull);
		match->is_shifted = agreement == MLC_AGREE_SHIFTED;
		match->is_equal = agreement == MLC_AGREE_EQUAL || match->is_shifted;
		match->may_be_stale = is_whole && agreement == MLC_AGREE_UNEQUAL;
		found.matches = lappend(found.matches, match);
	}
	return is_ours ? found : nothing;
}

MlcRowObject
mlc_object_compare(const MlcRowColumns *columns, Jsonb *value, Jsonb *row)
{
	ValuePart	root = {.container = &value->root,.level = 1};
	List	   *queue = list_make1(&root);
	MlcRowObject partial = {0};

	for (int i = 0; i < list_length(queue); i++)
	{
		ValuePart  *part = list_nth(queue, i);
		List	   *fields = JsonContainerIsObject(part->container) ? fields_of(columns, part->container) : NIL;
		bool		is_whole = 2 * list_length(fields) > columns->count;

		CHECK_FOR_INTERRUPTS();
		if (list_length(fields) >= LEAST_FIELDS)
		{
			MlcRowObject found = compare_fields(part, fields, row, is_whole);

			if (is_whole && found.matches != NIL)
				return found;
			partial.matches = list_concat(partial.matches, found.matches);
			partial.has_unread |= found.has_unread;
		}
		else if (part->level < MOST_LEVELS)
			queue = add_inner_parts(queue, part);
	}
	return partial;
}
