/*-------------------------------------------------------------------------
 *
 * lock/denial.h
 *	  Tells a role that may not call a lock function which GRANT it lacks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_DENIAL_H
#define MLC_LOCK_DENIAL_H

#include "postgres.h"

/* Adds the hint, if this is such an error.  For emit_log_hook. */
extern void mlc_denial_add_hint(ErrorData *error);

#endif							/* MLC_LOCK_DENIAL_H */
