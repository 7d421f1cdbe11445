/*-------------------------------------------------------------------------
 *
 * read/row.h
 *	  Reads a row from its table where the cached JSON cannot give it back.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_ROW_H
#define MLC_READ_ROW_H

#include "postgres.h"

#include "rule/rule.h"

/* Do the types of the table's columns let its rows be parsed from JSON? */
extern bool mlc_row_survives_json(Oid relid);

/* Has this row, parsed from JSON, a NULL that may have been a JSON null? */
extern bool mlc_row_is_ambiguous(Datum row);

/*
 * Reads the row that has this key of the rule, as the owner of the table, into
 * the current context.  Returns 0 if there is none, and raises 21000 if there
 * are several.  The caller checks rights.
 */
extern Datum mlc_row_read(MlcRule *rule, const char *key, uint32 keylen);

#endif							/* MLC_READ_ROW_H */
