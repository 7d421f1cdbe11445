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

#include "audit/compare/columns.h"

/*
 * Compares the top level of a value with a row, but not the key's columns.  Returns true if the value has
 * such fields, and all could be compared and are equal.  *differs gets the first column that differs, or NULL.
 */
extern bool mlc_fields_compare(const MlcRowColumns *columns, Jsonb *value, Jsonb *row, const MlcRowColumn **differs);

#endif							/* MLC_AUDIT_FIELDS_H */
