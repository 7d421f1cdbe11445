/*-------------------------------------------------------------------------
 *
 * depend/scope_check.h
 *	  Checks that the scope holds what a load has seen of its session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_SCOPE_CHECK_H
#define MLC_DEPEND_SCOPE_CHECK_H

#include "postgres.h"

#include "base/reason.h"
#include "depend/scope.h"

/* Who runs a load.  Its functions return why it must not be cached, or NULL. */
typedef struct MlcScopeCheck MlcScopeCheck;

/* Lives in the context given.  The scope may be filled in later. */
extern MlcScopeCheck *mlc_scope_check_create(MemoryContext context, List *const *scope);

/* From now on a name that the scope lacks is no reason, but is learned.  This stands for a computed one. */
#define MLC_READER_ANY "*"
extern void mlc_scope_check_learn(MlcScopeCheck *reader);

/* Moves when a check that has passed need not pass for the next run of the same plan. */
extern uint64 mlc_scope_check_epoch;

/* The load reads this setting; "" stands for one whose name is computed. */
extern const MlcReason *mlc_scope_check_setting(MlcScopeCheck *reader, const char *name);

/* The load reads session_user, or else current_user. */
extern const MlcReason *mlc_scope_check_role(MlcScopeCheck *reader, bool login);

/* The load runs a function in PL/pgSQL. */
extern const MlcReason *mlc_scope_check_plpgsql(MlcScopeCheck *reader);

/* The load computes in the session's time zone, which its key does not hold by itself. */
extern const MlcReason *mlc_scope_check_zone(MlcScopeCheck *reader);

/* The load reads this relation, which may have row security or be a tenant's own. */
extern const MlcReason *mlc_scope_check_relation(MlcScopeCheck *reader, Oid relid, bool row_security);

/* The load starts a statement, whose names and whose functions in C may depend on any defined setting. */
extern const MlcReason *mlc_scope_check_statement(MlcScopeCheck *reader);

/* The load is about to change settings or the role. */
extern void mlc_scope_check_unsettle(MlcScopeCheck *reader);

/* Checks again all that it has depended on. */
extern const MlcReason *mlc_scope_check_settle(MlcScopeCheck *reader);

/* The names of the settings that the load has read beyond a scope. */
extern List *mlc_scope_check_learned(const MlcScopeCheck *reader);

#endif							/* MLC_DEPEND_SCOPE_CHECK_H */
