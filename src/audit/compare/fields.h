/*-------------------------------------------------------------------------
 *
 * audit/compare/fields.h
 *	  Compares the plain fields of an application's value with a row.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_FIELDS_H
#define MLC_AUDIT_FIELDS_H

#include "postgres.h"

#include "audit/copy.h"
#include "nodes/pg_list.h"

typedef struct MlcField
{
	const char *name;
	Oid			type;			/* INT8OID, BOOLOID, TEXTOID; or none */
	bool		is_id;			/* an integer, text or UUID of the primary key */
} MlcField;

/* The MlcField of the rule's table, which is locked.  Those of the key tell nothing. */
extern List *mlc_fields_of(const MlcRule *rule);

/*
 * Compares the top level of a value with a row.  Returns FRESH, STALE with the
 * name of a field in *differs, or NOTHING unless it has fields and all could be compared.
 * A text that may only be cut or recased is named too, but is not STALE.  Nor is a value with
 * another id, which may be the key's old row or another table's; the id is named then.
 */
extern MlcVerdict mlc_fields_compare(List *fields, Jsonb *value, Jsonb *row, const char **differs);

#endif							/* MLC_AUDIT_FIELDS_H */
