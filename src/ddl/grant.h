/*-------------------------------------------------------------------------
 *
 * ddl/grant.h
 *	  GRANT and REVOKE of our functions by their bare names.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_GRANT_H
#define MLC_DDL_GRANT_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* Returns the statement to run in the place of this GRANT or REVOKE. */
extern PlannedStmt *mlc_grant_spell_out(PlannedStmt *pstmt);

#endif							/* MLC_DDL_GRANT_H */
