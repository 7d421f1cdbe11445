/*-------------------------------------------------------------------------
 *
 * rule/json_size.h
 *	  How much memory a value takes to be written as JSON.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_JSON_SIZE_H
#define MLC_RULE_JSON_SIZE_H

#include "postgres.h"

/* No more than the length of the text in JSON. */
extern Size mlc_json_size_of_text(const char *text, Size len);

/*
 * Roughly the bytes that the JSON of a varlena takes.  If the value must be detoasted to tell,
 * it is replaced by that copy, in the current context.
 */
extern Size mlc_json_size(Datum *value, Oid type);

#endif							/* MLC_RULE_JSON_SIZE_H */
