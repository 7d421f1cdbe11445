/*-------------------------------------------------------------------------
 *
 * audit/compare/parts.c
 *	  Takes a cached value apart into its arrays and objects.
 *
 * Libraries wrap rows in envelopes, and in strings that hold JSON again.  Parts that have the
 * same place in different values are of one kind, and vote together.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/nested.h"
#include "audit/compare/parts.h"
#include "common/hashfn.h"
#include "miscadmin.h"

#define MOST_LEVELS 16

MlcValuePart *
mlc_parts_root(Jsonb *value, bool is_list)
{
	MlcValuePart *root = palloc0(sizeof(MlcValuePart));

	root->container = &value->root;
	root->size = (int) (VARSIZE(value) - VARHDRSZ);
	root->name.type = jbvNull;
	root->level = 1;
	root->is_list = is_list;
	return root;
}

/* Replaces a string by the JSON in it.  Returns whether the value then has anything inside. */
static bool
open_value(JsonbValue *value)
{
	Jsonb	   *parsed = value->type == jbvString ? mlc_nested_parse(value->val.string.val, value->val.string.len) : NULL;

	if (parsed)
		JsonbToJsonbValue(parsed, value);
	return value->type == jbvBinary && JsonContainerSize(value->val.binary.data) > 0;
}

List *
mlc_parts_append_inner(List *queue, MlcValuePart *outer)
{
	JsonbIterator *iterator;
	JsonbValue	name = {.type = jbvNull};
	bool		is_member = JsonContainerIsArray(outer->container) && !JsonContainerIsScalar(outer->container);
	MlcValuePart *first_member = NULL;
	uint32		step = 0;
	JsonbIteratorToken token;
	JsonbValue	value;

	if (outer->level >= MOST_LEVELS)
		return queue;
	iterator = JsonbIteratorInit(outer->container);
	while ((token = JsonbIteratorNext(&iterator, &value, true)) != WJB_DONE)
	{
		MlcValuePart *part;

		CHECK_FOR_INTERRUPTS();
		if (token == WJB_KEY)
		{
			/* An object whose names are numbers is a list by id. */
			name = value;
			is_member = outer->is_list || (name.val.string.len > 0 && isdigit((unsigned char) name.val.string.val[0]));
			step = is_member ? 0 : hash_bytes((const unsigned char *) name.val.string.val, name.val.string.len);
		}
		if ((token != WJB_VALUE && token != WJB_ELEM) || !open_value(&value))
			continue;
		part = palloc0(sizeof(MlcValuePart));
		part->container = value.val.binary.data;
		part->size = value.val.binary.len;
		part->outer = outer;
		part->name = name;
		part->place = hash_bytes_uint32_extended(step, outer->place);
		part->list_place = hash_bytes_uint32_extended(0, outer->place);
		part->level = outer->level + 1;
		part->in_list = outer->in_list || is_member;
		part->has_siblings = outer->has_siblings;
		part->in_member = outer->in_member;
		part->in_list_member = outer->in_list_member;
		if (is_member && first_member)
			part->has_siblings = first_member->has_siblings = true;
		else if (is_member)
			first_member = part;
		queue = lappend(queue, part);
	}
	return queue;
}
