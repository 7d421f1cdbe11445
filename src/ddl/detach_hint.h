/*-------------------------------------------------------------------------
 *
 * ddl/detach_hint.h
 *	  The hint of a migration that is refused because of rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DETACH_HINT_H
#define MLC_DDL_DETACH_HINT_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* SQL that detaches these MlcRules, or the queries that they belong to.  NULL for an empty list. */
extern char *mlc_detach_hint(List *rules);

/* Raises the error again with that hint.  Its own hint joins its detail. */
extern void mlc_detach_hint_rethrow(ErrorData *error, List *rules);

/* Runs a check, and raises its error in that way. */
extern void mlc_detach_hint_check(void (*check) (void *), void *arg, List *rules);

#endif							/* MLC_DDL_DETACH_HINT_H */
