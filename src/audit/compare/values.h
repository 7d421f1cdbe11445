/*-------------------------------------------------------------------------
 *
 * audit/compare/values.h
 *	  Reads the strings and hashes that an application has stored.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_VALUES_H
#define MLC_AUDIT_VALUES_H

#include "postgres.h"

#include "audit/compare/object.h"
#include "audit/compare/remote.h"

/* Sets the type of each copy, and its entry if it can be read.  That of a hash is a JSON object. */
extern void mlc_values_read(MlcRemote *remote, const MlcRowColumns *columns, MlcCopy *copies, int n);

#endif							/* MLC_AUDIT_VALUES_H */
