/*-------------------------------------------------------------------------
 *
 * audit/compare/ignored.h
 *	  Tells whether a cached value holds more than the rows that were compared.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_IGNORED_H
#define MLC_AUDIT_IGNORED_H

#include "postgres.h"

#include "audit/compare/columns.h"
#include "audit/compare/parts.h"

/*
 * rows has an MlcValuePart for each object of one value that was compared with a row.  Returns
 * false for NIL.  It marks the parts, so call it only once for each result of mlc_parts_root().
 */
extern bool mlc_ignored_any_part(const MlcRowColumns *columns, List *rows);

#endif							/* MLC_AUDIT_IGNORED_H */
