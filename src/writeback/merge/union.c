/*-------------------------------------------------------------------------
 *
 * writeback/merge/union.c
 *	  Unions of arrays and of jsonb, which do not depend on the order of their parts.
 *
 * Values in jsonb are ordered without a collation: null, then numbers by value,
 * then everything else by the bytes of its text.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "writeback/merge/union.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/sortsupport.h"
#include "utils/typcache.h"

/* A member of an object, or an element of an array. */
typedef struct UnionItem
{
	JsonbValue	name;
	JsonbValue	value;
	char	   *text;
} UnionItem;

static int
compare_elements(const void *a, const void *b, void *order)
{
	const NullableDatum *x = a;
	const NullableDatum *y = b;

	return ApplySortComparator(x->value, x->isnull, y->value, y->isnull, order);
}

Datum
mlc_union_arrays(Datum a, Datum b, Oid collation)
{
	ArrayType  *both = DatumGetArrayTypeP(DirectFunctionCall2(array_cat, a, b));
	TypeCacheEntry *type = lookup_type_cache(ARR_ELEMTYPE(both), TYPECACHE_LT_OPR);
	SortSupportData order = {.ssup_cxt = CurrentMemoryContext,.ssup_collation = collation};
	NullableDatum *sorted;
	Datum	   *values;
	bool	   *nulls;
	int			n;
	int			kept = 0;
	int			first = 1;

	if (ARR_NDIM(both) > 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("merge rule \"union\" takes only arrays of one dimension")));
	deconstruct_array(both, type->type_id, type->typlen, type->typbyval, type->typalign, &values, &nulls, &n);
	sorted = palloc(sizeof(NullableDatum) * n);
	for (int i = 0; i < n; i++)
	{
		sorted[i].value = values[i];
		sorted[i].isnull = nulls[i];
	}
	PrepareSortSupportFromOrderingOp(type->lt_opr, &order);
	qsort_arg(sorted, n, sizeof(NullableDatum), compare_elements, &order);
	for (int i = 0; i < n; i++)
		if (i == 0 || compare_elements(&sorted[i - 1], &sorted[i], &order) != 0)
		{
			values[kept] = sorted[i].value;
			nulls[kept++] = sorted[i].isnull;
		}
	return PointerGetDatum(construct_md_array(values, nulls, 1, &kept, &first, type->type_id,
											  type->typlen, type->typbyval, type->typalign));
}

static int
rank(const UnionItem *item)
{
	return item->value.type == jbvNull ? 0 : item->value.type == jbvNumeric ? 1 : 2;
}

static int
compare_items(const ListCell *a, const ListCell *b)
{
	const UnionItem *x = lfirst(a);
	const UnionItem *y = lfirst(b);
	int			order = rank(x) - rank(y);

	if (order == 0 && x->value.type == jbvNumeric)
		order = DatumGetInt32(DirectFunctionCall2(numeric_cmp, NumericGetDatum(x->value.val.numeric),
												  NumericGetDatum(y->value.val.numeric)));
	return order != 0 ? order : strcmp(x->text, y->text);
}

static List *
items_of(Jsonb *jsonb)
{
	JsonbIterator *iterator = JsonbIteratorInit(&jsonb->root);
	JsonbIteratorToken token;
	UnionItem  *item = palloc(sizeof(UnionItem));
	List	   *items = NIL;

	while ((token = JsonbIteratorNext(&iterator, &item->value, true)) != WJB_DONE)
	{
		if (token == WJB_KEY)
			item->name = item->value;
		else if (token == WJB_VALUE || token == WJB_ELEM)
		{
			char	   *text = JsonbToCString(NULL, &JsonbValueToJsonb(&item->value)->root, 0);

			item->text = pstrdup(text);
			pfree(text);
			items = lappend(items, item);
			item = palloc(sizeof(UnionItem));
		}
	}
	return items;
}

Datum
mlc_union_jsonb(Datum a, Datum b)
{
	Jsonb	   *x = DatumGetJsonbP(a);
	Jsonb	   *y = DatumGetJsonbP(b);
	bool		object = JB_ROOT_IS_OBJECT(x);
	MlcJsonbState state = {0};
	List	   *items;
	ListCell   *lc;

	if (JB_ROOT_IS_SCALAR(x) || JB_ROOT_IS_SCALAR(y) || object != JB_ROOT_IS_OBJECT(y))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a union of jsonb takes either objects or arrays")));
	items = list_concat(items_of(x), items_of(y));
	list_sort(items, compare_items);

	/* Of members with the same name jsonb keeps the last, here the greatest. */
	pushJsonbValue(&state, object ? WJB_BEGIN_OBJECT : WJB_BEGIN_ARRAY, NULL);
	foreach(lc, items)
	{
		UnionItem  *item = lfirst(lc);

		if (object)
			pushJsonbValue(&state, WJB_KEY, &item->name);
		if (object || lnext(items, lc) == NULL || compare_items(lc, lnext(items, lc)) != 0)
			pushJsonbValue(&state, object ? WJB_VALUE : WJB_ELEM, &item->value);
	}
	return JsonbPGetDatum(JsonbValueToJsonb(mlc_jsonb_finish(&state, object ? WJB_END_OBJECT : WJB_END_ARRAY)));
}
