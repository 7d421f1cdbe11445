/*-------------------------------------------------------------------------
 *
 * audit/compare/nested.h
 *	  Compares one field of a cached value with a column of JSON or an array.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_NESTED_H
#define MLC_AUDIT_NESTED_H

#include "postgres.h"

#include "audit/compare/scalar.h"
#include "audit/copy.h"

/* Is it json, jsonb or an array? */
extern bool mlc_nested_is_type(Oid type);

/* Returns the JSON object, array or string in a text, or NULL if there is none or jsonb refuses it. */
extern Jsonb *mlc_nested_parse(const char *text, size_t len);

/* The same for the payload of a row.  NULL also if the row was not found. */
extern Jsonb *mlc_nested_parse_row(const MlcRow *row);

/* Is it an array or object without members, as JSON or as text? */
extern bool mlc_nested_is_empty(JsonbValue value);

/* Either side may be JSON or the type's text.  Returns EQUAL or SIMILAR. */
extern MlcAgreement mlc_nested_compare(Oid type, JsonbValue cached, JsonbValue stored);

/* Could a program have made cached by parsing the JSON in a text, and perhaps rounding its numbers or printing it anew? */
extern bool mlc_nested_may_be_parsed(JsonbValue cached, JsonbValue stored);

#endif							/* MLC_AUDIT_NESTED_H */
