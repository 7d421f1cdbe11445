/*-------------------------------------------------------------------------
 *
 * sql/denial.h
 *	  Tells a role that may not use a function or view of ours which GRANT it lacks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SQL_DENIAL_H
#define MLC_SQL_DENIAL_H

#include "postgres.h"

/* Adds the hint, if this is such an error.  For emit_log_hook. */
extern void mlc_denial_add_hint(ErrorData *error);

#endif							/* MLC_SQL_DENIAL_H */
