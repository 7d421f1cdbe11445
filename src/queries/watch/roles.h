/*-------------------------------------------------------------------------
 *
 * queries/watch/roles.h
 *	  Which changes of roles void the read sets of all databases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_ROLES_H
#define MLC_QUERIES_WATCH_ROLES_H

#include "postgres.h"

/* Before a commit or PREPARE: may a role see other rows after this transaction? */
extern bool mlc_roles_before_commit(bool prepare);

/* Right after COMMIT PREPARED, before invalidation messages are accepted. */
extern void mlc_roles_commit_prepared(void);

/* Tells the relays of all databases of a change that has committed. */
extern void mlc_roles_end(bool committed);

#endif							/* MLC_QUERIES_WATCH_ROLES_H */
