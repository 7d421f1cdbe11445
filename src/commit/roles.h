/*-------------------------------------------------------------------------
 *
 * commit/roles.h
 *	  Which changes of roles void the read sets of all databases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_ROLES_H
#define MLC_COMMIT_ROLES_H

#include "postgres.h"

/* Before a commit or PREPARE: may a role see other rows after this transaction? */
extern bool mlc_roles_changed(bool prepare);

/* Right after COMMIT PREPARED, before invalidation messages are accepted. */
extern void mlc_roles_commit_prepared(void);

/* From _PG_init only. */
extern void mlc_roles_init(void);

#endif							/* MLC_COMMIT_ROLES_H */
