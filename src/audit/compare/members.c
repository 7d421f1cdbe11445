/*-------------------------------------------------------------------------
 *
 * audit/compare/members.c
 *	  Compares a cached value that holds several rows, each with the row of its primary key.
 *
 * A member is an object with the primary key and more than half of the columns.  It may lie in
 * an array, in an object by id, in a Redis hash, inside another member, or alone.
 *
 * A value that lacks a row of its key is not fresh.  Nor is it stale, since the application may
 * have filtered or limited its rows.  So the key's rows are only counted.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/ignored.h"
#include "audit/compare/members.h"
#include "audit/compare/nested.h"
#include "base/hash.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#define MEMBERS_AT_ONCE 128
#define EXACT_DIGITS 15			/* of a number that may have been a double */

struct MlcMembers
{
	const MlcTemplate *template;
	MlcRowColumns *columns;
	MlcRows    *rows;			/* by primary key */
	MlcRows    *rows_by_key;
	MlcRowColumn *primary[MLC_KEY_MAX_COLUMNS];
	MlcRowColumn *in_key[MLC_KEY_MAX_COLUMNS];	/* in the template's order */
	bool		has_exact_keys; /* only one text of a key has a given row */
};

typedef struct ListMember
{
	MlcMemberList *list;
	MlcValuePart *part;
	List	   *fields;
	char	  **id;				/* the texts of its primary key */
	bool		may_be_rounded; /* its id, which then has no row */
	bool		looks_rounded;	/* and its digits do not rule that out */
} ListMember;

/* A member that has been met in a value. */
typedef struct MetMember
{
	uint64		id;				/* a hash of its place and primary key */
	uint64		contents;
} MetMember;

MlcMembers *
mlc_members_open(const MlcRule *rule, MlcRows *rows, MlcRowColumns *columns)
{
	MlcMembers *members;
	List	   *names = NIL;

	if (mlc_rows_are_unique(rows) || columns->nprimary == 0 || columns->nprimary > MLC_KEY_MAX_COLUMNS)
		return NULL;
	members = palloc0(sizeof(MlcMembers));
	members->template = rule->template;
	members->columns = columns;
	members->rows_by_key = rows;
	members->has_exact_keys = mlc_rows_have_exact_keys(rows);
	for (MlcRowColumn *column = columns->sorted; column < columns->sorted + columns->count; column++)
	{
		for (int i = 0; i < rule->template->ncolumns; i++)
		{
			if (strcmp(rule->template->columns[i], column->name) == 0)
				members->in_key[i] = column;
		}
		if (!column->identifies)
			continue;
		members->primary[list_length(names)] = column;
		names = lappend(names, column->name);
	}
	members->rows = mlc_rows_open_by_id(rows, names);
	return members->rows ? members : NULL;
}

/* ---- the search ---- */

static bool
has_text(const MlcNamedField *field)
{
	return field->value.type != jbvNull && field->value.type != jbvBinary;
}

/* Returns NULL if the part is no member. */
static ListMember *
member_of(const MlcMembers *members, MlcValuePart *part, List *fields)
{
	ListMember	member = {.part = part,.fields = fields};
	int			found = 0;

	if (!mlc_columns_are_most(members->columns, fields))
		return NULL;
	member.id = palloc(sizeof(char *) * members->columns->nprimary);
	foreach_ptr(MlcNamedField, field, fields)
	{
		for (int i = 0; i < members->columns->nprimary; i++)
		{
			bool		may_be_rounded;

			if (field->column != members->primary[i] || !has_text(field))
				continue;
			member.id[i] = pstrdup(mlc_scalar_text(&field->value));
			may_be_rounded = field->value.type == jbvNumeric && strlen(member.id[i]) > EXACT_DIGITS;
			may_be_rounded |= mlc_scalar_is_moment(field->column->comparator);
			member.may_be_rounded |= may_be_rounded;
			member.looks_rounded |= may_be_rounded && !mlc_scalar_is_unrounded(field->column->comparator, member.id[i]);
			found++;
		}
	}
	return found == members->columns->nprimary ? memcpy(palloc(sizeof(member)), &member, sizeof(member)) : NULL;
}

static uint64
hash_id(const MlcMembers *members, char *const *id, uint64 seed)
{
	for (int i = 0; i < members->columns->nprimary; i++)
		seed = hash_bytes_extended((const unsigned char *) id[i], (int) strlen(id[i]), seed);
	return seed;
}

/*
 * A row counts once at each place, so that repeating it neither wins the vote nor multiplies
 * the work.  So a repetition with other contents is ignored.
 */
static bool
is_repeated(const MlcMembers *members, HTAB *met, const ListMember *member, MlcRowObject *result)
{
	uint64		id = hash_id(members, member->id, member->part->place);
	uint64		contents = hash_bytes_extended((const unsigned char *) member->part->container, member->part->size, 0);
	bool		found;
	MetMember  *first = hash_search(met, &id, HASH_ENTER, &found);

	if (!found)
		first->contents = contents;
	if (first->contents != contents)
		result->ignored |= MLC_IGNORED_PART;
	return found;
}

static int
count_key_fields(List *fields)
{
	int			count = 0;

	foreach_ptr(MlcNamedField, field, fields)
		count += field->column->in_template;
	return count;
}

static bool
is_same_row(const MlcMembers *members, const ListMember *a, const ListMember *b)
{
	for (int i = 0; i < members->columns->nprimary; i++)
	{
		if (strcmp(a->id[i], b->id[i]) != 0)
			return false;
	}
	return true;
}

/* Appends the parts inside a member, such as a comment's replies. */
static List *
append_associations(const MlcMembers *members, List *queue, MlcValuePart *member)
{
	foreach_ptr(MlcValuePart, inner, mlc_parts_append_inner(NIL, member))
	{
		/* A column is compared as a whole, and may hold a former row. */
		if (mlc_columns_named(members->columns, member->container, &inner->name))
			continue;
		inner->in_member = true;
		inner->in_list_member |= member->in_list;
		queue = lappend(queue, inner);
	}
	return queue;
}

/* For a part that is no member. */
static void
note_partial_row(const MlcMembers *members, MlcMemberList *list, const MlcValuePart *part, List *fields)
{
	/* A member's associations often have an id and a name too. */
	if (list_length(fields) < MLC_OBJECT_LEAST_FIELDS || part->in_list_member)
		return;
	list->may_hold_rows |= part->in_list || count_key_fields(fields) > 0 || mlc_columns_are_most(members->columns, fields);
}

/* Is it a row like the value's first, such as a reply, and no mere association? */
static bool
is_child(const MlcMembers *members, const ListMember *member, const ListMember *first)
{
	if (!member->part->in_member)
		return false;
	return count_key_fields(member->fields) == members->template->ncolumns || list_length(member->fields) >= list_length(first->fields);
}

MlcMemberList *
mlc_members_of_value(const MlcMembers *members, const MlcCopy *copy, MlcValuePart *root)
{
	HTAB	   *met = mlc_hash_create(CurrentMemoryContext, "mlcache members", MEMBERS_AT_ONCE, sizeof(uint64), sizeof(MetMember));
	MlcMemberList *list = palloc0(sizeof(MlcMemberList));
	List	   *queue = list_make1(root);
	List	   *parts = NIL;	/* of the members */

	list->copy = copy;
	list->object = mlc_object_begin(members->columns);
	for (int i = 0; i < list_length(queue); i++)
	{
		MlcValuePart *part = list_nth(queue, i);
		List	   *fields = mlc_columns_fields(members->columns, part->container);
		ListMember *member = member_of(members, part, fields);

		CHECK_FOR_INTERRUPTS();
		mlc_object_place_by_id(part, fields);
		if (member == NULL)
		{
			note_partial_row(members, list, part, fields);
			queue = mlc_parts_append_inner(queue, part);
			continue;
		}
		queue = append_associations(members, queue, part);
		parts = lappend(parts, part);
		if (is_repeated(members, met, member, &list->object))
			continue;
		member->list = list;
		list->found = lappend(list->found, member);
		list->may_hold_rows = true;
		list->has_children |= is_child(members, member, linitial(list->found));
		list->has_several |= !part->in_member && !is_same_row(members, member, linitial(list->found));
	}
	hash_destroy(met);
	if (mlc_ignored_any_part(members->columns, parts))
		list->object.ignored |= MLC_IGNORED_PART;
	return list;
}

/* ---- comparing ---- */

/* Would no field show that the member's row has moved to another key? */
static bool
hides_a_move(const MlcMembers *members, const ListMember *member)
{
	/* The children in a tree have other keys than their parents. */
	if (member->part->in_list_member)
		return false;
	return count_key_fields(member->fields) < members->template->ncolumns;
}

/* Returns the texts of these columns in a row, with NULL for a null. */
static char **
texts_in_row(MlcRowColumn *const *columns, int n, Jsonb *row)
{
	char	  **texts = palloc0(sizeof(char *) * n);

	for (int i = 0; i < n; i++)
	{
		JsonbValue	stored;

		if (mlc_columns_value(columns[i], row, &stored) && stored.type != jbvNull)
			texts[i] = pstrdup(mlc_scalar_text(&stored));
	}
	return texts;
}

static bool
is_row_of_key(const MlcMembers *members, const MlcCopy *copy, Jsonb *row)
{
	char	  **texts = texts_in_row(members->in_key, members->template->ncolumns, row);

	return mlc_key_renders(members->template, (const char *const *) texts, copy->key, copy->keylen);
}

/* For a member that hides a move.  Another key does not prove the value stale, since a list may hold rows that all keys share. */
static void
check_key(const MlcMembers *members, const ListMember *member, Jsonb *row, uint64 list, MlcRowObject *object)
{
	MlcFieldMatch *match = mlc_object_new_match(members->in_key[0], list + 1);
	bool		is_own = is_row_of_key(members, member->list->copy, row);

	/*
	 * Another key may be only another spelling, and what lies inside a key's
	 * only row may be its parent.
	 */
	bool		is_unsure = !is_own && (!members->has_exact_keys || member->list->is_only_row);

	match->is_equal = is_own;
	if (is_unsure)
		member->list->may_have_moved = true;
	else
		object->matches = lappend(object->matches, match);
	for (int i = 0; i < members->template->ncolumns; i++)
		object->marks[members->in_key[i] - members->columns->sorted] |= MLC_MARK_COMPARED | (is_unsure ? MLC_MARK_UNREAD : 0);
}

/* An object that may be of another table, or an abridged association, says nothing of what members should hold. */
static void
forget_shape(const MlcRowColumns *columns, MlcRowObject *object, MlcLikeness likeness)
{
	for (int i = 0; i < columns->count; i++)
	{
		if (likeness != MLC_LIKENESS_NONE && (object->marks[i] & MLC_MARK_LACKING))
			object->marks[i] |= MLC_MARK_UNREAD;
		object->marks[i] &= MLC_MARK_COMPARED | MLC_MARK_UNREAD;
	}
}

/* An object outside any list whose id leads back to its key is that row, however much it differs. */
static bool
stands_for_key(const MlcMembers *members, const ListMember *member, Jsonb *row)
{
	if (member->part->in_list || member->part->in_member)
		return false;

	/* Every row has a key without columns. */
	return members->template->ncolumns > 0 && is_row_of_key(members, member->list->copy, row);
}

/* Whether the member has a row counts as a match of its primary key.  row is the parsed payload, or NULL. */
static MlcRowObject
compare_member(const MlcMembers *members, const ListMember *member, const MlcRow *found, Jsonb *row, HTAB *votes)
{
	const MlcRowColumns *columns = members->columns;
	uint64		list = mlc_vote_list_ballot(member->part->place);
	MlcFieldMatch *has_row = mlc_object_new_match(members->primary[0], list);
	MlcRowObject object = mlc_object_begin(columns);
	MlcLikeness likeness;

	if (row == NULL && found->state != MLC_ROW_NONE)
	{
		object.marks[members->primary[0] - columns->sorted] = MLC_MARK_UNREAD;
		return object;
	}
	if (row)
	{
		object = mlc_object_compare_member(columns, member->part, member->fields, row, &likeness);
		if (likeness == MLC_LIKENESS_NONE && stands_for_key(members, member, row))
			likeness = MLC_LIKENESS_SOME;
		if (likeness == MLC_LIKENESS_NONE || member->part->in_list_member)
			forget_shape(columns, &object, likeness);
		if (votes)
			mlc_vote_cast_member(votes, list, likeness);
	}
	if (votes && member->may_be_rounded)
		mlc_vote_cast_digits(votes, list, !member->looks_rounded);
	if (row && hides_a_move(members, member))
		check_key(members, member, row, list, &object);
	has_row->is_equal = row != NULL;
	has_row->may_be_stale = row == NULL && !member->may_be_rounded;
	has_row->may_be_rounded = row == NULL && member->may_be_rounded;
	object.matches = lappend(object.matches, has_row);
	foreach_ptr(MlcFieldMatch, match, object.matches)
		match->list = list;
	return object;
}

/* The columns that these members hold, and those that show their keys. */
static Bitmapset *
wanted_columns(const MlcMembers *members, List *found)
{
	Bitmapset  *attnums = NULL;

	for (int i = 0; i < members->template->ncolumns; i++)
		attnums = bms_add_member(attnums, members->in_key[i]->attnum);
	foreach_ptr(ListMember, member, found)
		attnums = mlc_columns_add_attnums(attnums, member->fields);
	return attnums;
}

/* Only of the columns that the member holds, since a later look may read more of the others. */
static uint64
digest_of(const ListMember *member, const MlcRow *found)
{
	Jsonb	   *row = mlc_nested_parse_row(found);
	uint64		digest = found->xmin;

	if (row == NULL)
		return 0;
	foreach_ptr(MlcNamedField, field, member->fields)
	{
		JsonbValue	stored;

		if (mlc_columns_value(field->column, row, &stored))
			JsonbHashScalarValueExtended(&stored, &digest, 0);
	}
	return digest;
}

/* Is it a row of the list's key, and not yet in met?  A list may hold a row twice, and spell its id in two ways. */
static bool
is_new_own_row(const MlcMembers *members, const MlcMemberList *list, Jsonb *row, HTAB *met)
{
	char	  **key = texts_in_row(members->in_key, members->template->ncolumns, row);
	char	  **id = texts_in_row(members->primary, members->columns->nprimary, row);
	uint64		hash = hash_id(members, id, (uintptr_t) list);
	bool		found;

	/* Rows with a null in their key cannot be counted. */
	for (int i = 0; i < members->template->ncolumns; i++)
	{
		if (key[i] == NULL)
			return false;
	}
	if (!is_row_of_key(members, list->copy, row))
		return false;
	(void) hash_search(met, &hash, HASH_ENTER, &found);
	return !found;
}

/* Marks the lists that cannot be shown to hold all rows of their keys. */
static void
find_lacking_rows(const MlcMembers *members, List *lists)
{
	List	   *counted = NIL;
	List	   *keys = NIL;
	int64		most = 0;
	int64	   *counts;

	foreach_ptr(MlcMemberList, list, lists)
	{
		if (list->nown > 0)
		{
			counted = lappend(counted, list);
			keys = lappend(keys, list->key_texts);
			most = Max(most, list->nown);
		}
		else if (!mlc_row_is_absent(&list->copy->row))
			list->object.ignored |= MLC_IGNORED_ROW;
	}
	counts = mlc_rows_count(members->rows_by_key, keys, most + 1);
	for (int i = 0; i < list_length(counted); i++)
	{
		MlcMemberList *list = list_nth(counted, i);

		if (counts[i] != list->nown)
			list->object.ignored |= MLC_IGNORED_ROW;
	}
}

void
mlc_members_compare(MlcMembers *members, List *lists, HTAB *votes)
{
	MemoryContext context = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(context, "mlcache member", ALLOCSET_DEFAULT_SIZES);
	MlcCopy    *rows = palloc(sizeof(MlcCopy) * MEMBERS_AT_ONCE);
	HTAB	   *own_rows = mlc_hash_create(context, "mlcache own rows", MEMBERS_AT_ONCE, sizeof(uint64), sizeof(uint64));
	List	   *found = NIL;

	foreach_ptr(MlcMemberList, list, lists)
		found = list_concat(found, list->found);
	if (found != NIL)
		(void) mlc_rows_want(members->rows, wanted_columns(members, found));
	for (int from = 0; from < list_length(found); from += MEMBERS_AT_ONCE)
	{
		int			n = Min(MEMBERS_AT_ONCE, list_length(found) - from);
		char	  **ids[MEMBERS_AT_ONCE];

		for (int i = 0; i < n; i++)
			ids[i] = ((ListMember *) list_nth(found, from + i))->id;
		mlc_rows_load_by_id(members->rows, ids, rows, n);
		for (int i = 0; i < n; i++)
		{
			ListMember *member = list_nth(found, from + i);
			MlcMemberList *list = member->list;
			MlcRowObject object;
			Jsonb	   *row;
			bool		is_own;

			CHECK_FOR_INTERRUPTS();
			MemoryContextSwitchTo(scratch);
			row = mlc_nested_parse_row(&rows[i].row);
			is_own = row && is_new_own_row(members, list, row, own_rows);
			object = compare_member(members, member, &rows[i].row, row, votes);
			if (mlc_object_has_difference(&object))
				list->row_digest = hash_combine64(list->row_digest, digest_of(member, &rows[i].row));
			MemoryContextSwitchTo(context);
			if (is_own && list->nown++ == 0)
				list->key_texts = texts_in_row(members->in_key, members->template->ncolumns, row);
			mlc_object_merge(members->columns, &list->object, &object);
			list->object.in_list |= member->part->in_list;
			members->columns->had_members |= member->part->in_list;
			MemoryContextReset(scratch);
		}
	}
	hash_destroy(own_rows);
	MemoryContextDelete(scratch);
	find_lacking_rows(members, lists);
}
