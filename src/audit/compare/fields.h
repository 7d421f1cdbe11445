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

/* A column whose values applications do not format. */
typedef struct MlcField
{
	const char *name;
	Oid			type;			/* INT8OID, BOOLOID or TEXTOID */
} MlcField;

/* The MlcField of the rule's table, which is locked.  Those of the key tell nothing. */
extern List *mlc_fields_of(const MlcRule *rule);

/*
 * Compares copy->entry with the row that was found.  Returns FRESH, STALE with the
 * name of a field in *differs, or NOTHING where no field could be compared.
 */
extern MlcVerdict mlc_fields_compare(List *fields, const MlcCopy *copy, const char **differs);

#endif							/* MLC_AUDIT_FIELDS_H */
