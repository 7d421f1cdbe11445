/*-------------------------------------------------------------------------
 *
 * audit/compare/scalar.h
 *	  Compares one field of a cached value with its column.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SCALAR_H
#define MLC_AUDIT_SCALAR_H

#include "postgres.h"

#include "utils/jsonb.h"

typedef enum MlcAgreement
{
	MLC_AGREE_UNKNOWN,
	MLC_AGREE_EQUAL,
	MLC_AGREE_IN_PART,			/* equal, but lacks the column's last digits */
	MLC_AGREE_CONVERTED,		/* not equal, but the column rounded or parsed */
	MLC_AGREE_SIMILAR,			/* not equal, but maybe only formatted */
	MLC_AGREE_UNEQUAL
} MlcAgreement;

/* Compares the texts of two values, neither of which is NULL. */
typedef MlcAgreement (*MlcComparator) (const char *cached, const char *stored);

/* Returns NULL for a type that is not compared. */
extern MlcComparator mlc_scalar_comparator(Oid type);

/*
 * stored is the column's value as JSON or as its text, under pinned formats.  Without a
 * comparator, the result is EQUAL for the same text or JSON, and otherwise UNKNOWN.
 */
extern MlcAgreement mlc_scalar_compare(MlcComparator comparator, int32 typmod, const JsonbValue *cached, const JsonbValue *stored);

/* Is it that of dates and times? */
extern bool mlc_scalar_is_moment(MlcComparator comparator);

/* Is it that of texts and enums? */
extern bool mlc_scalar_is_textual(MlcComparator comparator);

/* Is it a time with microseconds, or an integer that a double has not rounded? */
extern bool mlc_scalar_is_unrounded(MlcComparator comparator, const char *text);

/* Is it false, zero or an empty text? */
extern bool mlc_scalar_is_empty(MlcComparator comparator, const JsonbValue *value);

/* Of a string, a number or a boolean. */
extern const char *mlc_scalar_text(const JsonbValue *value);

#endif							/* MLC_AUDIT_SCALAR_H */
