/*-------------------------------------------------------------------------
 *
 * ddl/drift.h
 *	  Finds loaders and filters that no longer mean what their text says.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DRIFT_H
#define MLC_DDL_DRIFT_H

#include "postgres.h"

#include "rule/bound.h"

typedef struct MlcDrift
{
	bool		differs;		/* a name in the text means something else now */
	ErrorData  *error;			/* or else why it cannot be parsed, or NULL */
	bool		has_other_table;	/* is that error due to a table that was
									 * swapped, and not to a mere rename? */
} MlcDrift;

/*
 * Compares the loader or filter of a table's rule with its text.  It keeps no lock, and finds nothing
 * while a migration has locked one of the tables.
 */
extern MlcDrift mlc_drift_of(const MlcRule *rule, MlcBoundKind kind);

#endif							/* MLC_DDL_DRIFT_H */
