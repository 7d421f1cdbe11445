/*-------------------------------------------------------------------------
 *
 * writeback/merge/value.h
 *	  The arithmetic of merge rules.
 *
 * Every rule but "last" gives the same result in any order.  So the union of
 * arrays is sorted and has no duplicates, and where two jsonb objects have the same
 * member the greater value stays.  A NULL in the row counts as nothing yet.
 *
 * Callers pin the formats.  Bad input raises the error of the column's type.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_VALUE_H
#define MLC_MERGE_VALUE_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"
#include "utils/jsonb.h"

/* All operands that a change has for one column, combined. */
typedef struct MlcMergeValue
{
	bool		present;
	bool		isnull;
	Datum		datum;
	MlcStamp	stamp;
} MlcMergeValue;

/* Can the column's type be merged by its rule?  The second raises 42804 if not. */
extern bool mlc_value_fits(const MlcMergeColumn *column);
extern void mlc_value_require_fit(const MlcMergeColumn *column);

/* Calls the input or the output function of a type. */
extern Datum mlc_value_input(Oid type, int32 typmod, const char *text);
extern char *mlc_value_output(Oid type, Datum value);

/* An operand from its text, and back. */
extern Datum mlc_value_parse(const MlcMergeColumn *column, const char *text);
extern char *mlc_value_print(const MlcMergeColumn *column, Datum operand);

/* The text of an operand that is given in JSON; NULL for null. */
extern char *mlc_value_from_json(Oid type, JsonbValue *json);
extern char *mlc_value_from_json_text(Oid type, const char *text);

/*
 * Combines the operands of a change.  Returns one value for each of the table's
 * merging columns.  Raises 42703 for a column without a merge rule.
 */
extern MlcMergeValue *mlc_value_fold(const MlcMergeTable *table, const MlcChange *change);

/* The reverse: replaces the operands of the change by these values. */
extern void mlc_value_unfold(const MlcMergeTable *table, const MlcMergeValue *values, MlcChange *change);

/* What the column holds after the operand is merged into old. */
extern NullableDatum mlc_value_merge(const MlcMergeColumn *column, NullableDatum old, const MlcMergeValue *operand);

/* The values of a key's columns, and the key as the row itself would spell it. */
extern char *mlc_value_key(const MlcMergeTable *table, const char *key, Datum *values);

/* A column's default if it is immutable, or with stable also if it is that; else NULL. */
extern NullableDatum mlc_value_default(Relation relation, AttrNumber attnum, bool stable);

/* Is the text of the type the same under all settings?  Pinning them takes time. */
extern bool mlc_value_is_plain(Oid type);

/* Has an UPDATE left the column as it was, byte for byte? */
extern bool mlc_value_is_unchanged(Form_pg_attribute attribute, NullableDatum old, NullableDatum new);

#endif							/* MLC_MERGE_VALUE_H */
