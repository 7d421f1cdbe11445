/*-------------------------------------------------------------------------
 *
 * audit/compare/object.c
 *	  Finds the object in a cached value that stands for a row, and compares its fields.
 *
 * The search goes breadth first, down to the objects with at least two names of columns.  What
 * lies inside those is an association, and is ignored (see ignored.c).  What lies around them is
 * an envelope, whose fields may be columns too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/ignored.h"
#include "audit/compare/nested.h"
#include "audit/compare/object.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#define MOST_OBJECTS 64			/* of one value; each may cost as much as the
								 * row is long */

#define ATTRIBUTES "attributes"

/* What the primary key and the template's columns in an object say. */
typedef struct ObjectIdentity
{
	bool		is_this_row;	/* a column of the primary key is equal */
	MlcRowColumn *other_row;	/* one that is unequal, or NULL */
	bool		is_this_key;	/* all columns of the template are equal */
	bool		is_other_key;	/* one of them is unequal */
} ObjectIdentity;

MlcRowObject
mlc_object_begin(const MlcRowColumns *columns)
{
	return (MlcRowObject)
	{
		.marks = palloc0(columns->count)
	};
}

void
mlc_object_merge(const MlcRowColumns *columns, MlcRowObject *into, const MlcRowObject *from)
{
	if (into->matches == NIL)
		into->place = from->place;
	foreach_ptr(MlcFieldMatch, match, from->matches)
		into->matches = lappend(into->matches, memcpy(palloc(sizeof(MlcFieldMatch)), match, sizeof(MlcFieldMatch)));
	for (int i = 0; i < columns->count; i++)
		into->marks[i] |= from->marks[i];
	into->ignored |= from->ignored;
}

bool
mlc_object_has_difference(const MlcRowObject *object)
{
	foreach_ptr(MlcFieldMatch, match, object->matches)
	{
		if (!match->is_equal)
			return true;
	}
	return false;
}

MlcFieldMatch *
mlc_object_new_match(MlcRowColumn *column, uint64 place)
{
	MlcFieldMatch *match = palloc0(sizeof(MlcFieldMatch));

	match->column = column;
	match->ballot = hash_bytes_extended((const unsigned char *) column->name, (int) strlen(column->name), place);
	return match;
}

void
mlc_object_place_by_id(MlcValuePart *part, List *fields)
{
	if (part->name.type != jbvString)
		return;
	foreach_ptr(MlcNamedField, field, fields)
	{
		if (!field->column->identifies || field->value.type != jbvString)
			continue;
		if (strcmp(mlc_scalar_text(&part->name), mlc_scalar_text(&field->value)) != 0)
			continue;
		part->place = part->list_place;
		part->in_list = true;
	}
}

/* ---- one object ---- */

static MlcAgreement
compare_field(const MlcNamedField *field, Jsonb *row, bool *is_null)
{
	const MlcRowColumn *column = field->column;
	JsonbValue	stored;
	MlcAgreement agreement;

	/* The caller may not read this column. */
	if (!mlc_columns_value(column, row, &stored))
		return MLC_AGREE_UNKNOWN;
	*is_null = stored.type == jbvNull;
	if (column->is_nested)
		return mlc_nested_compare(column->type, field->value, stored);

	/* A text column may hold JSON, which the application has parsed. */
	if (field->value.type == jbvBinary && stored.type == jbvString && mlc_nested_parse(stored.val.string.val, stored.val.string.len))
		return mlc_nested_compare(JSONBOID, field->value, stored);
	agreement = mlc_scalar_compare(column->comparator, column->typmod, &field->value, &stored);

	/*
	 * It may also have parsed a scalar, or printed the JSON anew.  That is
	 * not equal, since an older text could have looked the same.
	 */
	if ((agreement == MLC_AGREE_UNEQUAL || agreement == MLC_AGREE_SIMILAR) && mlc_scalar_is_textual(column->comparator) &&
		stored.type == jbvString &&
		mlc_nested_may_be_parsed(field->value, stored))
		return MLC_AGREE_CONVERTED;
	return agreement;
}

static bool
is_empty(const MlcRowColumn *column, const JsonbValue *value)
{
	if (value->type == jbvNull)
		return false;
	return column->is_nested ? mlc_nested_is_empty(*value) : mlc_scalar_is_empty(column->comparator, value);
}

static uint8
held_marks(const MlcNamedField *field)
{
	return MLC_MARK_HELD | (is_empty(field->column, &field->value) ? MLC_MARK_HELD_EMPTY : 0);
}

/* A field that is left out stands for a null, and the key has the template's columns. */
static void
mark_lacking(const MlcRowColumns *columns, MlcRowObject *object, Jsonb *row)
{
	for (int i = 0; i < columns->count; i++)
	{
		const MlcRowColumn *column = &columns->sorted[i];
		JsonbValue	stored;

		if ((object->marks[i] & MLC_MARK_HELD) || column->in_template)
			continue;
		if (mlc_columns_value(column, row, &stored) && stored.type != jbvNull)
			object->marks[i] |= is_empty(column, &stored) ? MLC_MARK_LACKING_EMPTY : MLC_MARK_LACKING;
	}
}

static ObjectIdentity
identity_of(const MlcRowColumns *columns, List *fields, Jsonb *row)
{
	ObjectIdentity identity = {0};
	int			nequal = 0;

	foreach_ptr(MlcNamedField, field, fields)
	{
		MlcRowColumn *column = field->column;
		MlcAgreement agreement;
		bool		is_null;

		if (!column->identifies && !column->in_template)
			continue;
		agreement = compare_field(field, row, &is_null);
		identity.is_this_row |= column->identifies && agreement == MLC_AGREE_EQUAL;
		if (column->identifies && agreement == MLC_AGREE_UNEQUAL)
			identity.other_row = column;
		nequal += column->in_template && agreement == MLC_AGREE_EQUAL;
		identity.is_other_key |= column->in_template && agreement == MLC_AGREE_UNEQUAL;
	}
	identity.is_this_key = nequal == columns->ntemplate;
	return identity;
}

/* Adds the field's marks to found, and its match unless the result is UNKNOWN. */
static MlcAgreement
match_field(const MlcRowColumns *columns, const MlcValuePart *part, const MlcNamedField *field, Jsonb *row, bool may_be_stale, MlcRowObject *found)
{
	MlcRowColumn *column = field->column;
	uint8	   *marks = &found->marks[column - columns->sorted];
	bool		is_null = false;
	MlcAgreement agreement = compare_field(field, row, &is_null);
	MlcFieldMatch *match;

	/* The key has led to this row, however the value spells its id. */
	if (column->identifies && column->in_template && agreement != MLC_AGREE_EQUAL)
		return MLC_AGREE_UNKNOWN;
	*marks |= held_marks(field);
	if (agreement == MLC_AGREE_UNKNOWN || agreement == MLC_AGREE_IN_PART)
		*marks |= MLC_MARK_UNREAD;
	if (agreement == MLC_AGREE_UNKNOWN)
		return agreement;
	*marks |= MLC_MARK_COMPARED;
	match = mlc_object_new_match(column, part->place);

	/* Programs fill in defaults, so rows with a null vote apart. */
	match->ballot += is_null;
	match->is_equal = agreement == MLC_AGREE_EQUAL || agreement == MLC_AGREE_IN_PART;
	match->is_converted = agreement == MLC_AGREE_CONVERTED;
	match->may_be_stale = may_be_stale && agreement == MLC_AGREE_UNEQUAL;
	found->matches = lappend(found->matches, match);
	return agreement;
}

/* It has no matches unless a field outside the primary key could be compared. */
static MlcRowObject
compare_fields(const MlcRowColumns *columns, const MlcValuePart *part, List *fields, Jsonb *row, MlcLikeness *likeness)
{
	MlcRowObject found = mlc_object_begin(columns);
	int			ncompared = 0;
	int			nequal = 0;
	int			nunequal = 0;

	found.place = part->place;
	foreach_ptr(MlcNamedField, field, fields)
	{
		MlcAgreement agreement = match_field(columns, part, field, row, mlc_columns_are_most(columns, fields), &found);

		if (agreement == MLC_AGREE_UNKNOWN || field->column->identifies)
			continue;
		ncompared++;
		nequal += agreement == MLC_AGREE_EQUAL || agreement == MLC_AGREE_IN_PART;
		nunequal += agreement == MLC_AGREE_UNEQUAL;
	}
	if (ncompared == 0)
		found.matches = NIL;
	*likeness = MLC_LIKENESS_NONE;
	if (nequal > 0 && nunequal == 0)
		*likeness = MLC_LIKENESS_FULL;
	else if (2 * nequal > ncompared && JsonContainerSize(part->container) == (uint32) list_length(fields))
		*likeness = MLC_LIKENESS_SOME;
	return found;
}

MlcRowObject
mlc_object_compare_member(const MlcRowColumns *columns, const MlcValuePart *part, List *fields, Jsonb *row, MlcLikeness *likeness)
{
	MlcRowObject found = compare_fields(columns, part, fields, row, likeness);

	/* All that such an object says is that its row exists. */
	if (list_length(fields) == columns->nprimary)
		*likeness = MLC_LIKENESS_FULL;
	mark_lacking(columns, &found, row);
	return found;
}

MlcRowObject
mlc_object_mark_top_level(const MlcRowColumns *columns, Jsonb *value, Jsonb *row, bool were_compared)
{
	MlcRowObject found = mlc_object_begin(columns);

	foreach_ptr(MlcNamedField, field, mlc_columns_fields(columns, &value->root))
	{
		uint8	   *marks = &found.marks[field->column - columns->sorted];
		JsonbValue	exact;

		*marks = held_marks(field);
		if (!field->column->in_template && !mlc_columns_value(field->column, value, &exact))
			*marks |= MLC_MARK_UNREAD;
		else if (were_compared)
			*marks |= MLC_MARK_COMPARED;
	}
	mark_lacking(columns, &found, row);
	if (were_compared && mlc_ignored_any_part(columns, list_make1(mlc_parts_root(value, false))))
		found.ignored = MLC_IGNORED_PART;
	return found;
}

/* ---- the search ---- */

/* The state of mlc_object_compare(). */
typedef struct ObjectSearch
{
	const MlcRowColumns *columns;
	Jsonb	   *row;
	MemoryContext context;		/* of the results */
	int			ncompared;		/* objects */
	MlcRowObject found;			/* the objects so far that may be the row */
	List	   *parts;			/* those objects */
	const MlcValuePart *part;	/* the first of them with a match */
	bool		is_certain;		/* it has the row's id, or most columns */
	MlcFieldMatch *other_row;	/* the id of a whole one that is not */
	const MlcValuePart *other_part;
} ObjectSearch;

/*
 * An object with another primary key is the old row of this key if it has the key's values.
 * Otherwise it may be an association.  Returns whether the search is over.
 */
static bool
take_other_row(ObjectSearch *search, const MlcValuePart *part, List *fields, const ObjectIdentity *identity)
{
	bool		is_whole = mlc_columns_are_most(search->columns, fields);
	MemoryContext old;

	if (!identity->is_this_key && (!is_whole || part->in_list || search->other_row))
		return false;
	old = MemoryContextSwitchTo(search->context);
	search->other_row = mlc_object_new_match(identity->other_row, part->place);
	search->other_part = part;
	search->other_row->may_be_stale = is_whole && !identity->is_other_key;
	if (identity->is_this_key)
		search->found = mlc_object_begin(search->columns);
	MemoryContextSwitchTo(old);
	return identity->is_this_key;
}

/* Returns whether the search is over. */
static bool
take_object(ObjectSearch *search, MlcValuePart *part, List *fields)
{
	ObjectIdentity identity = identity_of(search->columns, fields, search->row);
	bool		is_whole = mlc_columns_are_most(search->columns, fields);
	MlcLikeness likeness;
	MlcRowObject object;
	MemoryContext old;

	if (identity.other_row)
		return take_other_row(search, part, fields, &identity);

	/* An object in a list must show that it is this row. */
	if (part->in_list && !identity.is_this_row)
		return false;
	if (++search->ncompared > MOST_OBJECTS)
		return true;
	object = compare_fields(search->columns, part, fields, search->row, &likeness);

	/* Among a post's comments, one may happen to have the post's id. */
	if (part->has_siblings && likeness == MLC_LIKENESS_NONE)
		return false;
	is_whole &= object.matches != NIL;
	old = MemoryContextSwitchTo(search->context);
	if (is_whole)
	{
		search->found = mlc_object_begin(search->columns);
		search->parts = NIL;
	}
	search->parts = lappend(search->parts, part);
	if (search->found.matches == NIL)
	{
		search->part = part;
		search->is_certain = is_whole || identity.is_this_row;
	}
	mlc_object_merge(search->columns, &search->found, &object);
	search->found.is_whole = is_whole;
	search->found.in_list |= part->in_list;
	MemoryContextSwitchTo(old);
	return is_whole;
}

/* An object without an id is an envelope if one inside it has all of its fields and more, and no other row's id. */
static bool
is_envelope(const ObjectSearch *search, MlcValuePart *part, List *fields)
{
	foreach_ptr(MlcNamedField, field, fields)
	{
		if (field->column->identifies)
			return false;
	}
	foreach_ptr(MlcValuePart, inner, mlc_parts_append_inner(NIL, part))
	{
		List	   *inner_fields = mlc_columns_fields(search->columns, inner->container);

		if (bms_subset_compare(mlc_columns_add_attnums(NULL, fields), mlc_columns_add_attnums(NULL, inner_fields)) != BMS_SUBSET1)
			continue;

		/* A column may hold a former row. */
		if (mlc_columns_named(search->columns, part->container, &inner->name))
			continue;
		if (identity_of(search->columns, inner_fields, search->row).other_row == NULL)
			return true;
	}
	return false;
}

/* JSON:API keeps only id and type at the top, and the other columns in "attributes". */
static List *
append_attributes(const MlcRowColumns *columns, List *queue, MlcValuePart *outer)
{
	JsonbValue	value;

	if (!getKeyJsonValueFromContainer(outer->container, ATTRIBUTES, strlen(ATTRIBUTES), &value))
		return queue;
	foreach_ptr(MlcValuePart, inner, mlc_parts_append_inner(NIL, outer))
	{
		if (strcmp(mlc_scalar_text(&inner->name), ATTRIBUTES) == 0 && !mlc_columns_named(columns, outer->container, &inner->name))
			queue = lappend(queue, inner);
	}
	return queue;
}

/* A field around the row may be the envelope's own "status" or a column, so it is compared too. */
static void
compare_envelopes(ObjectSearch *search)
{
	const MlcRowColumns *columns = search->columns;

	for (const MlcValuePart *part = search->part; part->outer; part = part->outer)
	{
		List	   *fields = mlc_columns_fields(columns, part->outer->container);

		/*
		 * With this row's id, the envelope is a part of the row, as in
		 * JSON:API.
		 */
		if (identity_of(columns, fields, search->row).is_this_row)
			search->parts = list_append_unique_ptr(search->parts, part->outer);
		foreach_ptr(MlcNamedField, field, fields)
		{
			bool		is_repeated = search->found.marks[field->column - columns->sorted] & MLC_MARK_COMPARED;

			/* This field holds the row. */
			if (field->column == mlc_columns_named(columns, part->outer->container, &part->name))
				continue;

			/* A single name that the row has too is the envelope's own. */
			if (is_repeated && search->is_certain && list_length(fields) == 1)
				continue;
			(void) match_field(columns, part->outer, field, search->row, !is_repeated, &search->found);
		}
	}
}

MlcRowObject
mlc_object_compare(const MlcRowColumns *columns, MlcValuePart *root, Jsonb *row)
{
	ObjectSearch search = {.columns = columns,.row = row,.context = CurrentMemoryContext,.found = mlc_object_begin(columns)};
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache object", ALLOCSET_DEFAULT_SIZES);
	List	   *queue = list_make1(root);
	bool		is_over = false;

	for (int i = 0; i < list_length(queue) && !is_over; i++)
	{
		MlcValuePart *part = list_nth(queue, i);
		int			ncompared = search.ncompared;
		List	   *fields;
		bool		may_be_row;

		CHECK_FOR_INTERRUPTS();
		MemoryContextReset(scratch);
		MemoryContextSwitchTo(scratch);
		fields = mlc_columns_fields(columns, part->container);
		mlc_object_place_by_id(part, fields);
		may_be_row = list_length(fields) >= MLC_OBJECT_LEAST_FIELDS && !is_envelope(&search, part, fields);
		if (may_be_row)
			is_over = take_object(&search, part, fields);
		MemoryContextSwitchTo(search.context);
		if (!may_be_row)
			queue = mlc_parts_append_inner(queue, part);
		else if (search.ncompared > ncompared)
			queue = append_attributes(columns, queue, part);
	}
	MemoryContextDelete(scratch);
	if (search.found.matches != NIL)
	{
		compare_envelopes(&search);
		mark_lacking(columns, &search.found, row);
		search.found.is_wrapped = search.part != root;
		if (mlc_ignored_any_part(columns, search.parts))
			search.found.ignored = MLC_IGNORED_PART;
	}
	else if (search.other_row)
	{
		search.found.matches = list_make1(search.other_row);
		search.found.is_wrapped = search.other_part != root;
	}
	return search.found;
}
