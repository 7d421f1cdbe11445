/*-------------------------------------------------------------------------
 *
 * writeback/merge/value.c
 *	  The arithmetic of merge rules.
 *
 * Numbers are added up as numeric whatever the column's type is, so only the final
 * value can overflow.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "writeback/merge/union.h"
#include "writeback/merge/value.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/numeric.h"
#include "utils/typcache.h"

/* A type whose sums take decimal operands. */
typedef struct SumType
{
	Oid			type;
	PGFunction	narrow;			/* from numeric; NULL: it is numeric */
	PGFunction	widen;			/* to numeric, for integers */
	PGFunction	add;			/* for the others */
} SumType;

static const SumType sum_types[] = {
	{INT8OID, numeric_int8, int8_numeric, NULL},
	{INT4OID, numeric_int4, int4_numeric, NULL},
	{INT2OID, numeric_int2, int2_numeric, NULL},
	{NUMERICOID, NULL, NULL, numeric_add},
	{FLOAT8OID, numeric_float8, NULL, float8pl},
	{FLOAT4OID, numeric_float4, NULL, float4pl},
	{MONEYOID, numeric_cash, NULL, cash_pl},
};

static const SumType *
decimal_sum(const MlcMergeColumn *column)
{
	for (size_t i = 0; column->how == MLC_MERGE_SUM && i < lengthof(sum_types); i++)
		if (sum_types[i].type == column->type)
			return &sum_types[i];
	return NULL;
}

bool
mlc_value_fits(const MlcMergeColumn *column)
{
	bool		ordered = OidIsValid(lookup_type_cache(column->type, TYPECACHE_CMP_PROC)->cmp_proc);

	if (column->how == MLC_MERGE_SUM)
		return decimal_sum(column) || column->type == INTERVALOID;
	if (column->how == MLC_MERGE_UNION)
		return column->type == JSONBOID ||
			(ordered && get_array_type(get_element_type(column->type)) == column->type);
	return ordered || column->how == MLC_MERGE_LAST;
}

/* ---- text ---- */

Datum
mlc_value_input(Oid type, int32 typmod, const char *text)
{
	Oid			function;
	Oid			parameter;

	getTypeInputInfo(type, &function, &parameter);
	return OidInputFunctionCall(function, unconstify(char *, text), parameter, typmod);
}

char *
mlc_value_output(Oid type, Datum value)
{
	Oid			function;
	bool		varlena;

	getTypeOutputInfo(type, &function, &varlena);
	return OidOutputFunctionCall(function, value);
}

/* Quotes as the literals of both arrays and rows understand it. */
static void
append_quoted(StringInfo out, const char *text)
{
	appendStringInfoChar(out, '"');
	for (; *text; text++)
	{
		if (*text == '"' || *text == '\\')
			appendStringInfoChar(out, '\\');
		appendStringInfoChar(out, *text);
	}
	appendStringInfoChar(out, '"');
}

static bool
is_json(Oid type)
{
	return type == JSONOID || type == JSONBOID;
}

static void
append_array(StringInfo out, Oid element, JsonbContainer *array)
{
	int16		len;
	bool		byval;
	char		align;
	char		delimiter;
	Oid			unused;

	check_stack_depth();
	get_type_io_data(element, IOFunc_input, &len, &byval, &align, &delimiter, &unused, &unused);
	appendStringInfoChar(out, '{');
	for (uint32 i = 0; i < JsonContainerSize(array); i++)
	{
		JsonbValue *item = getIthJsonbValueFromContainer(array, i);

		if (i > 0)
			appendStringInfoChar(out, delimiter);
		if (item->type == jbvNull)
			appendStringInfoString(out, "NULL");
		else if (item->type == jbvBinary && JsonContainerIsArray(item->val.binary.data) &&
				 !is_json(element) && !type_is_array(element))
			append_array(out, element, item->val.binary.data);
		else
			append_quoted(out, mlc_value_from_json(element, item));
	}
	appendStringInfoChar(out, '}');
}

static void
append_row(StringInfo out, Oid type, JsonbContainer *object)
{
	TupleDesc	desc = lookup_rowtype_tupdesc_copy(type, -1);
	int			fields = 0;

	appendStringInfoChar(out, '(');
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute field = TupleDescAttr(desc, i);
		const char *name = NameStr(field->attname);
		JsonbValue *member = getKeyJsonValueFromContainer(object, name, strlen(name), NULL);

		if (field->attisdropped)
			continue;
		if (fields++ > 0)
			appendStringInfoChar(out, ',');
		if (member && member->type != jbvNull)
			append_quoted(out, mlc_value_from_json(getBaseType(field->atttypid), member));
	}
	appendStringInfoChar(out, ')');
}

char *
mlc_value_from_json(Oid type, JsonbValue *json)
{
	JsonbContainer *nested = json->type == jbvBinary ? json->val.binary.data : NULL;
	StringInfoData out;

	if (json->type == jbvNull)
		return NULL;
	if (json->type == jbvNumeric)
		return DatumGetCString(DirectFunctionCall1(numeric_out, NumericGetDatum(json->val.numeric)));
	if (json->type == jbvString && !is_json(type))
		return pnstrdup(json->val.string.val, json->val.string.len);
	initStringInfo(&out);
	if (nested && JsonContainerIsArray(nested) && type_is_array(type))
		append_array(&out, getBaseType(get_element_type(type)), nested);
	else if (nested && JsonContainerIsObject(nested) && type_is_rowtype(type))
		append_row(&out, type, nested);
	else
		(void) JsonbToCString(&out, &JsonbValueToJsonb(json)->root, 0);
	return out.data;
}

char *
mlc_value_from_json_text(Oid type, const char *text)
{
	Jsonb	   *jsonb = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(text)));
	JsonbValue	json;

	if (!JsonbExtractScalar(&jsonb->root, &json))
		JsonbToJsonbValue(jsonb, &json);
	return mlc_value_from_json(type, &json);
}

static Datum
parse_decimal(const MlcMergeColumn *column, bool whole, const char *text)
{
	Datum		number = mlc_value_input(NUMERICOID, -1, text);

	if (numeric_is_nan(DatumGetNumeric(number)) || numeric_is_inf(DatumGetNumeric(number)) ||
		(whole && DatumGetInt32(DirectFunctionCall1(numeric_min_scale, number)) > 0))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
				 errmsg("cannot add %s to column \"%s\" of type %s", text, column->name, format_type_be(column->type))));

	/*
	 * Each operand is rounded, so that the result does not depend on which of
	 * them share a batch.  The low 11 bits of the modifier are the signed
	 * scale.
	 */
	if (column->type == NUMERICOID && column->typmod >= VARHDRSZ)
		number = DirectFunctionCall2(numeric_round, number,
									 Int32GetDatum((((column->typmod - VARHDRSZ) & 0x7ff) ^ 1024) - 1024));
	if (column->type == MONEYOID)
		number = DirectFunctionCall2(numeric_round, number, Int32GetDatum(2));
	return number;
}

static Datum
unite(const MlcMergeColumn *column, Datum a, Datum b)
{
	return column->type == JSONBOID ? mlc_union_jsonb(a, b) : mlc_union_arrays(a, b, column->collation);
}

Datum
mlc_value_parse(const MlcMergeColumn *column, const char *text)
{
	const SumType *sum = decimal_sum(column);
	Datum		operand;

	if (text == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("merge rule \"%s\" of column \"%s\" does not take null",
						mlc_merge_how_name(column->how), column->name)));
	if (sum)
		return parse_decimal(column, sum->widen != NULL, text);
	if ((text[0] == '[' && text[strlen(text) - 1] != '}' && type_is_array(column->type)) ||
		(text[0] == '{' && type_is_rowtype(column->type)))
		text = mlc_value_from_json_text(column->type, text);
	operand = mlc_value_input(column->type, column->typmod, text);
	return column->how == MLC_MERGE_UNION ? unite(column, operand, operand) : operand;
}

char *
mlc_value_print(const MlcMergeColumn *column, Datum operand)
{
	return mlc_value_output(decimal_sum(column) ? NUMERICOID : column->type, operand);
}

char *
mlc_value_key(const MlcMergeTable *table, const char *key, Datum *values)
{
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	bool		fits = mlc_key_match(table->rule->template, key, strlen(key), texts);
	StringInfoData out;
	char	   *spelled;

	for (int i = 0; fits && i < table->nkeys; i++)
	{
		values[i] = mlc_value_input(table->keys[i].type, table->keys[i].typmod, texts[i]);
		texts[i] = mlc_value_output(table->keys[i].type, values[i]);
	}
	initStringInfo(&out);
	if (!fits || mlc_key_render(table->rule->template, (const char *const *) texts, &out) != MLC_RENDER_OK)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("key does not fit the template '%s'", table->rule->key)));
	spelled = pstrdup(out.data);
	pfree(out.data);
	return spelled;
}

/* ---- combining ---- */

/* Two operands of any rule but "last" as one. */
static Datum
combine(const MlcMergeColumn *column, Datum a, Datum b)
{
	TypeCacheEntry *type;
	int32		order;

	if (column->how == MLC_MERGE_SUM)
		return DirectFunctionCall2(column->type == INTERVALOID ? interval_pl : numeric_add, a, b);
	if (column->how == MLC_MERGE_UNION)
		return unite(column, a, b);
	type = lookup_type_cache(column->type, TYPECACHE_CMP_PROC_FINFO);
	order = DatumGetInt32(FunctionCall2Coll(&type->cmp_proc_finfo, column->collation, a, b));
	return (column->how == MLC_MERGE_GREATEST ? order < 0 : order > 0) ? b : a;
}

/* By halves, since a union that grew by one operand at a time would be quadratic. */
static MlcMergeValue
fold_range(const MlcMergeColumn *column, List *operands, int first, int n)
{
	MlcMergeValue a = {.present = true};
	MlcMergeValue b;

	CHECK_FOR_INTERRUPTS();
	if (n == 1)
	{
		MlcOperand *operand = list_nth(operands, first);

		a.stamp = operand->stamp;
		a.isnull = operand->value == NULL && column->how == MLC_MERGE_LAST;
		if (!a.isnull)
			a.datum = mlc_value_parse(column, operand->value);
		return a;
	}
	a = fold_range(column, operands, first, n / 2);
	b = fold_range(column, operands, first + n / 2, n - n / 2);
	if (column->how == MLC_MERGE_LAST)
		return b.stamp == 0 || b.stamp >= a.stamp ? b : a;
	a.datum = combine(column, a.datum, b.datum);
	a.stamp = a.stamp == 0 || b.stamp == 0 ? 0 : Max(a.stamp, b.stamp);
	return a;
}

MlcMergeValue *
mlc_value_fold(const MlcMergeTable *table, const MlcChange *change)
{
	MlcMergeValue *values = palloc0(sizeof(MlcMergeValue) * table->ncolumns);
	List	  **operands = palloc0(sizeof(List *) * table->ncolumns);
	ListCell   *lc;

	foreach(lc, change->operands)
	{
		int			i = mlc_merge_require_column(table, ((MlcOperand *) lfirst(lc))->column) - table->columns;

		operands[i] = lappend(operands[i], lfirst(lc));
	}
	for (int i = 0; i < table->ncolumns; i++)
	{
		if (operands[i] == NIL)
			continue;

		/* The type may have been changed while the library was not loaded. */
		mlc_value_require_fit(&table->columns[i]);
		values[i] = fold_range(&table->columns[i], operands[i], 0, list_length(operands[i]));
	}
	return values;
}

void
mlc_value_require_fit(const MlcMergeColumn *column)
{
	if (!mlc_value_fits(column))
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("merge rule \"%s\" does not fit column \"%s\" of type %s",
						mlc_merge_how_name(column->how), column->name, format_type_be(column->type)),
				 errhint("\"sum\" takes numbers and intervals, \"greatest\" and \"least\" what can be sorted, \"union\" arrays and jsonb.")));
}

void
mlc_value_unfold(const MlcMergeTable *table, const MlcMergeValue *values, MlcChange *change)
{
	MlcChange	folded = {0};

	for (int i = 0; i < table->ncolumns; i++)
		if (values[i].present)
			mlc_change_add(&folded, table->columns[i].name,
						   values[i].isnull ? NULL : mlc_value_print(&table->columns[i], values[i].datum),
						   values[i].stamp);
	change->operands = folded.operands;
}

NullableDatum
mlc_value_merge(const MlcMergeColumn *column, NullableDatum old, const MlcMergeValue *operand)
{
	const SumType *sum = decimal_sum(column);
	NullableDatum result = {operand->datum, operand->isnull};

	if (sum)
	{
		if (sum->widen && !old.isnull)
			result.value = DirectFunctionCall2(numeric_add, DirectFunctionCall1(sum->widen, old.value), result.value);
		if (sum->narrow)
			result.value = DirectFunctionCall1(sum->narrow, result.value);
		if (sum->add && !old.isnull)
			result.value = DirectFunctionCall2(sum->add, old.value, result.value);
	}
	else if (column->how != MLC_MERGE_LAST && !old.isnull)
		result.value = combine(column, old.value, result.value);
	return result;
}

NullableDatum
mlc_value_default(Relation relation, AttrNumber attnum, bool stable)
{
	Node	   *expr = build_column_default(relation, attnum);
	NullableDatum value = {0, true};

	if (expr == NULL || contain_var_clause(expr))
		return value;
	expr = (Node *) expression_planner((Expr *) expr);
	if (!(stable ? contain_volatile_functions(expr) : contain_mutable_functions(expr)))
		value.value = ExecEvalExpr(ExecInitExpr((Expr *) expr, NULL), CreateStandaloneExprContext(), &value.isnull);
	return value;
}

bool
mlc_value_is_plain(Oid type)
{
	return type == INT8OID || type == INT4OID || type == INT2OID || type == NUMERICOID ||
		type == TEXTOID || type == VARCHAROID || type == UUIDOID || type == JSONBOID;
}

bool
mlc_value_is_unchanged(Form_pg_attribute attribute, NullableDatum old, NullableDatum new)
{
	if (old.isnull || new.isnull)
		return old.isnull == new.isnull;

	/* The first test spares reading a large value that was left alone. */
	return datumIsEqual(old.value, new.value, attribute->attbyval, attribute->attlen) ||
		datum_image_eq(old.value, new.value, attribute->attbyval, attribute->attlen);
}
