/*-------------------------------------------------------------------------
 *
 * commit/roles.h
 *	  Tells the relays of other databases that roles have changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_ROLES_H
#define MLC_COMMIT_ROLES_H

#include "postgres.h"

/* From _PG_init only. */
extern void mlc_roles_init(void);

#endif							/* MLC_COMMIT_ROLES_H */
