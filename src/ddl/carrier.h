/*-------------------------------------------------------------------------
 *
 * ddl/carrier.h
 *	  Makes a dump of the schema alone carry rules and documents.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_CARRIER_H
#define MLC_DDL_CARRIER_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
#include "rule/rule.h"

#define MLC_CARRIER_ALL 0

/* The rows of this rule or document, or of any, have changed.  The commit sees to it. */
extern void mlc_carrier_note(int32 rule);
extern void mlc_carrier_xact_event(bool committing);

/* The rule is being detached. */
extern void mlc_carrier_drop(const MlcRule *rule);

/* Does the statement drop a carrier, and nothing else? */
extern bool mlc_carrier_is_dropped(const DropStmt * stmt);

/* Makes a carrier, or with InvalidOid all, go with its table.  A dump cannot express that. */
extern void mlc_carrier_adopt(Oid function);

/* Is there a carrier without rows, as during a restore? */
extern bool mlc_carrier_any_waits(void);

/* Stores the rules that have a carrier and no rows; returns how many. */
extern int	mlc_carrier_restore(void);

/* Around any CREATE EVENT TRIGGER, which may be the end of a dump. */
extern void mlc_carrier_before_trigger(const CreateEventTrigStmt * stmt);
extern void mlc_carrier_after_trigger(const CreateEventTrigStmt * stmt);

/* Returns the COPY to run, which passes over rows that carriers have brought. */
extern PlannedStmt *mlc_carrier_before_copy(PlannedStmt *pstmt);

/* Is this the qualified name of a carrier? */
extern bool mlc_carrier_has_name(const List *function);

/* Is this statement of a dump about to restore rules, from their rows or from their carriers? */
extern bool mlc_carrier_brings_rules(const Node *statement);

#endif							/* MLC_DDL_CARRIER_H */
