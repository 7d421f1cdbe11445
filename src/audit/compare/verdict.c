/*-------------------------------------------------------------------------
 *
 * audit/compare/verdict.c
 *	  One look at a cached value and its rows, and the class that it gives.
 *
 * A value stands for its key's only row (object.c), or for several (members.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/nested.h"
#include "audit/compare/verdict.h"
#include "audit/compare/walk.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "model/printed.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define EXACT_LIMIT "9007199254740992"	/* of an integer that was a double */

/* Returns NULL for a value that is no JSON, or too large. */
static Jsonb *
value_of(const MlcComparison *comparison, const MlcCopy *copy)
{
	JsonbValue	value;

	if (copy->decoded)
		value = *copy->decoded;
	else if (comparison->given)
		(void) getKeyJsonValueFromContainer(&comparison->given->root, copy->key, (int) copy->keylen, &value);
	else
		return copy->entry && copy->entrylen <= MLC_VALUE_MAX_BYTES ? mlc_nested_parse(copy->entry, copy->entrylen) : NULL;
	if (value.type == jbvString && value.val.string.len <= MLC_VALUE_MAX_BYTES)
		return mlc_nested_parse(value.val.string.val, value.val.string.len);
	return value.type == jbvBinary && value.val.binary.len <= MLC_VALUE_MAX_BYTES ? JsonbValueToJsonb(&value) : NULL;
}

bool
mlc_verdict_want_columns(const MlcComparison *comparison, const MlcCopy *copies, int n)
{
	MemoryContext old = MemoryContextSwitchTo(comparison->key_context);
	bool		wants_more = false;

	for (int i = 0; i < n; i++)
	{
		Jsonb	   *value = copies[i].row.state == MLC_ROW_FOUND && copies[i].row.is_abridged ? value_of(comparison, &copies[i]) : NULL;
		List	   *queue = value ? list_make1(mlc_parts_root(value, false)) : NIL;
		Bitmapset  *named = NULL;

		for (int j = 0; j < list_length(queue); j++)
		{
			MlcValuePart *part = list_nth(queue, j);

			named = mlc_columns_add_attnums(named, mlc_columns_fields(comparison->columns, part->container));
			queue = mlc_parts_append_inner(queue, part);
		}
		if (named != NULL)
			wants_more |= mlc_rows_want(comparison->rows, named);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
	return wants_more;
}

static bool
is_hash(const MlcCopy *copy)
{
	return copy->type && strcmp(copy->type, "hash") == 0;
}

static bool
may_be_list(const MlcComparison *comparison, const MlcRow *row)
{
	if (comparison->members == NULL)
		return false;
	return row->state == MLC_ROW_FOUND || row->state == MLC_ROW_MANY || (row->state == MLC_ROW_NONE && !row->misspelled);
}

/* Other tables have columns of the same names, but hardly most of them and the template's too. */
static bool
is_of_this_table(const MlcRowColumns *columns, const MlcRowObject *object)
{
	for (int i = 0; i < columns->count; i++)
	{
		if (columns->sorted[i].in_template && !(object->marks[i] & MLC_MARK_HELD))
			return false;
	}
	return object->is_whole;
}

/* Compares the value with the key's only row, and finds its members. */
static MlcValueLook
begin_look(const MlcComparison *comparison, const MlcCopy *copy)
{
	MlcValueLook look = {.outcome.copy = copy};
	bool		seeks_members = may_be_list(comparison, &copy->row);
	bool		is_keyed_list = seeks_members && is_hash(copy);

	look.object = mlc_object_begin(comparison->columns);
	look.row_digest = mlc_row_digest(&copy->row);
	look.value = copy->row.state == MLC_ROW_FOUND || seeks_members ? value_of(comparison, copy) : NULL;
	if (look.value == NULL)
		return look;
	look.row = mlc_nested_parse_row(&copy->row);
	if (look.row && !JB_ROOT_IS_OBJECT(look.row))
		look.row = NULL;
	if (look.row && comparison->by_vote)
		look.object = mlc_object_compare(comparison->columns, mlc_parts_root(look.value, is_keyed_list), look.row);
	look.is_shared = mlc_walk_any_gives(comparison->sharing, copy);
	if (look.is_shared && !is_of_this_table(comparison->columns, &look.object))
		look.object = mlc_object_begin(comparison->columns);
	if (!seeks_members)
		return look;
	look.list = mlc_members_of_value(comparison->members, copy, mlc_parts_root(look.value, is_keyed_list));

	/* If the value is the key's only row, most of its lists are associations. */
	look.list->is_only_row = look.object.is_whole && !look.object.in_list && !(look.object.is_wrapped && look.list->has_several);
	if (look.list->is_only_row && !look.list->has_children)
		look.list = NULL;
	return look;
}

int
mlc_verdict_begin_looks(const MlcComparison *comparison, const MlcCopy *copies, int n, bool is_first, MlcValueLook *looks)
{
	List	   *lists = NIL;
	int			count = 0;

	do
	{
		looks[count] = begin_look(comparison, &copies[count]);
		if (looks[count].list)
			lists = lappend(lists, looks[count].list);
		count++;
	} while (count < n && lists != NIL && MemoryContextMemAllocated(comparison->key_context, true) / 1024 < (Size) work_mem);
	if (lists == NIL)
		return count;
	if (comparison->given == NULL)
		mlc_copy_push_snapshot();
	mlc_members_compare(comparison->members, lists, is_first ? comparison->votes : NULL);
	if (comparison->given == NULL)
		PopActiveSnapshot();
	return count;
}

/* Takes the value for a list if it has members. */
static bool
take_members(MlcValueLook *look)
{
	const MlcRowObject *members = &look->list->object;
	bool		has_more = look->list->has_several || look->list->has_children;

	if (members->matches == NIL)
		return false;

	/* A single object is better compared with the key's only row. */
	if (!members->in_list && look->object.matches != NIL && !(look->object.is_whole && has_more))
		return false;
	look->object = *members;
	look->row_digest = look->list->row_digest;
	return true;
}

/* Does another table that deletes this key have a column of that name? */
static bool
is_shared_name(const MlcComparison *comparison, const MlcCopy *copy, const MlcRowColumn *column)
{
	foreach_ptr(MlcRule, other, comparison->sharing)
	{
		if (mlc_key_gives(other->template, copy->key, copy->keylen) && get_attnum(other->relid, column->name) != InvalidAttrNumber)
			return true;
	}
	return false;
}

/* A field that may be the other table's column counts as not compared where it differs or is missing. */
static void
drop_shared_differences(const MlcComparison *comparison, MlcValueLook *look)
{
	const MlcRowColumns *columns = comparison->columns;
	uint8	   *marks = look->object.marks;
	List	   *kept = NIL;

	foreach_ptr(MlcFieldMatch, match, look->object.matches)
	{
		if (match->is_equal || !is_shared_name(comparison, look->outcome.copy, match->column))
			kept = lappend(kept, match);
		else
			marks[match->column - columns->sorted] |= MLC_MARK_UNREAD;
	}
	look->object.matches = kept;
	for (int i = 0; i < columns->count; i++)
	{
		if (!(marks[i] & (MLC_MARK_LACKING | MLC_MARK_LACKING_EMPTY)) || !is_shared_name(comparison, look->outcome.copy, &columns->sorted[i]))
			continue;
		marks[i] &= ~(MLC_MARK_LACKING | MLC_MARK_LACKING_EMPTY);
		marks[i] |= MLC_MARK_UNREAD;
	}
}

/* The field as PostgreSQL would print it, or NULL if it does not read as its type. */
static const char *
field_text(Jsonb *object, const MlcRowColumn *column)
{
	JsonbValue	value;
	const char *text;
	bool		truth;

	if (!mlc_columns_value(column, object, &value) || value.type == jbvNull || value.type == jbvBinary)
		return NULL;
	text = mlc_scalar_text(&value);
	switch (column->type)
	{
		case TEXTOID:
		case VARCHAROID:
			return value.type == jbvString ? text : NULL;
		case BOOLOID:
			if (!parse_bool(text, &truth))
				return NULL;
			return truth ? "t" : "f";
		case INT2OID:
		case INT4OID:
		case INT8OID:
			return mlc_printed_integer(text, strlen(text), EXACT_LIMIT) ? text : NULL;
		default:
			return NULL;
	}
}

static bool
has_value(Jsonb *object, const MlcRowColumn *column, bool if_null)
{
	JsonbValue	value;

	return mlc_columns_value(column, object, &value) && (value.type != jbvNull || if_null);
}

/*
 * Compares the top level of a value with a row, but not the key's columns.  Returns true if the value has
 * such fields, and all could be compared and are equal.  *differs gets the first column that differs, or NULL.
 *
 * Applications format prices and dates, and fill in defaults for nulls.  So only integers,
 * booleans and texts count, and only where both sides have a value that reads as one.  Even these
 * may be spelled out for display, so a difference here never makes a value stale.  That takes vote.c.
 */
static bool
compare_plain_fields(const MlcRowColumns *columns, Jsonb *value, Jsonb *row, const MlcRowColumn **differs)
{
	bool		has_equal = false;
	bool		has_unread = false;

	*differs = NULL;
	if (!JB_ROOT_IS_OBJECT(value))
		return false;
	for (int i = 0; i < columns->count; i++)
	{
		const MlcRowColumn *column = &columns->sorted[i];
		const char *cached;
		const char *stored;

		if (column->in_template)
			continue;
		cached = field_text(value, column);
		stored = field_text(row, column);

		/* Two nulls are equal.  Any other unread pair may hide an old value. */
		if (cached == NULL || stored == NULL)
			has_unread |= has_value(value, column, has_value(row, column, false));
		else if (strcmp(cached, stored) == 0)
			has_equal = true;
		else if (*differs == NULL || column->attnum < (*differs)->attnum)
			*differs = column;
	}
	return has_equal && !has_unread && *differs == NULL;
}

static void
finish_look(const MlcComparison *comparison, MlcValueLook *look)
{
	bool		is_list = look->list && take_members(look);

	if (look->is_shared)
		drop_shared_differences(comparison, look);
	if (is_list || look->is_shared)
		return;

	/* The "status" of an envelope proves nothing without a vote. */
	if (look->row == NULL || !comparison->by_plain_fields || look->object.is_wrapped)
		return;
	look->is_plain_equal = compare_plain_fields(comparison->columns, look->value, look->row, &look->plain_field);
	if (look->object.matches == NIL)
	{
		MlcRowObject top = mlc_object_mark_top_level(comparison->columns, look->value, look->row, look->is_plain_equal);

		mlc_object_merge(comparison->columns, &look->object, &top);
	}
}

/* For a key without rows.  Where it could have several, it is right to have none. */
static bool
is_orphan(const MlcComparison *comparison, MlcValueLook *look)
{
	if (look->list == NULL)
		return true;

	/* It may hold only rows that all keys share. */
	if (look->list->object.matches != NIL)
		return mlc_object_has_difference(&look->list->object) || look->list->may_have_moved;

	/* What an array or a hash lists may be the ids of rows. */
	if (is_hash(look->outcome.copy) || (JB_ROOT_IS_ARRAY(look->value) && JB_ROOT_COUNT(look->value) > 0))
		return true;
	if (JB_ROOT_COUNT(look->value) == 0)
		return false;

	/* Only among lists can an object be the envelope of an empty one. */
	look->may_be_empty = !look->list->may_hold_rows;
	return !look->may_be_empty || !comparison->columns->had_members;
}

static void
add_difference(MlcOutcome *outcome, MlcFieldMatch *match)
{
	foreach_ptr(MlcFieldMatch, other, outcome->differences)
	{
		if (other->column == match->column)
			return;
	}
	outcome->differences = lappend(outcome->differences, match);
}

/* Only the second look has the whole vote, which tells stale values and the lists of other tables. */
MlcValueClass
mlc_verdict_class(const MlcComparison *comparison, MlcValueLook *look, bool is_first)
{
	const MlcRowColumns *columns = comparison->columns;
	MlcOutcome *outcome = &look->outcome;
	const MlcFieldMatch *proof = is_first ? NULL : mlc_vote_stale_field(comparison->votes, look->object.matches);
	bool		is_complete = look->object.ignored == 0;
	bool		was_found = look->is_plain_equal;

	outcome->stale_field = look->plain_field;
	if (proof)
		add_difference(outcome, unconstify(MlcFieldMatch *, proof));
	foreach_ptr(MlcFieldMatch, match, look->object.matches)
	{
		if (!is_first && mlc_vote_says_nothing(comparison->votes, match))
		{
			is_complete = false;
			continue;
		}
		was_found = true;
		if (!match->is_equal)
			add_difference(outcome, match);
	}
	for (int i = 0; i < columns->count && was_found; i++)
	{
		if (look->object.marks[i] & MLC_MARK_UNREAD)
			is_complete = false;
		if (mlc_columns_is_missed(&columns->sorted[i], look->object.marks[i]))
			add_difference(outcome, mlc_object_new_match(&columns->sorted[i], look->object.place));
	}
	if (proof)
	{
		outcome->stale_field = proof->column;
		return MLC_VALUE_STALE;
	}
	if (outcome->differences != NIL || outcome->stale_field)
		return MLC_VALUE_DIFFERS;
	return was_found && is_complete ? MLC_VALUE_FRESH : MLC_VALUE_INCOMPARABLE;
}

void
mlc_verdict_judge(const MlcComparison *comparison, MlcValueLook *look, bool is_first)
{
	const MlcCopy *copy = look->outcome.copy;
	bool		has_no_row = mlc_row_is_absent(&copy->row);

	if (copy->type && strcmp(copy->type, "none") == 0)
		look->outcome.class = MLC_VALUE_CHANGED;
	else if (has_no_row && is_orphan(comparison, look))
		look->outcome.class = MLC_VALUE_ORPHAN;
	else if (has_no_row && JB_ROOT_IS_ARRAY(look->value) && JB_ROOT_COUNT(look->value) == 0)
	{
		look->outcome.class = MLC_VALUE_FRESH;
		look->outcome.is_empty_list = true;
	}
	else
	{
		finish_look(comparison, look);
		look->outcome.class = mlc_verdict_class(comparison, look, is_first);
	}
	if (!is_first)
		return;
	foreach_ptr(MlcFieldMatch, match, look->object.matches)
		mlc_vote_cast(comparison->votes, match);
	for (int i = 0; i < comparison->columns->count; i++)
		comparison->columns->sorted[i].marks |= look->object.marks[i];
	comparison->columns->ignored |= look->object.ignored;
}
