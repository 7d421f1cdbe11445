/*-------------------------------------------------------------------------
 *
 * ddl/long_values.h
 *	  The notice that long values will leave a rule's events without their row.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_LONG_VALUES_H
#define MLC_DDL_LONG_VALUES_H

#include "postgres.h"

#include "rule/rule.h"

/* Sends a NOTICE if the rule puts rows into a stream, and WAL may lack their values.  The table must be locked. */
extern void mlc_long_values_notify(MlcRule *rule, Relation relation);

#endif							/* MLC_DDL_LONG_VALUES_H */
