/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/scope_check.h
 *	  Checks that the scope holds what a load has seen of its session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_SCOPE_CHECK_H
#define MLC_DEPEND_SCOPE_CHECK_H

#include "postgres.h"

#include "base/reason.h"
#include "queries/recording/depend/scope.h"

/*
 * The scope check of one recording.  Each function here that returns an MlcReason returns why
 * the load must be refused, or NULL if the scope covers what the load does.
 */
typedef struct MlcScopeCheck MlcScopeCheck;

/*
 * Returns a check of *scope, allocated in "context".  The scope may be filled in later.  Resets
 * the plan cache if privileges have changed since the last call.
 */
extern MlcScopeCheck *mlc_scope_check_create(MemoryContext context, List *const *scope);

/* Among the learned names, stands for a setting whose name is computed. */
#define MLC_SCOPE_ANY_SETTING "*"

/* From now on, collects the names that the scope lacks instead of refusing the load. */
extern void mlc_scope_check_learn(MlcScopeCheck *check);

/* Moves when a check that has passed need not pass for the next run of the same plan. */
extern uint64 mlc_scope_check_epoch;

/* The load reads this setting; "" stands for one whose name is computed. */
extern const MlcReason *mlc_scope_check_setting(MlcScopeCheck *check, const char *name);

/* The load reads session_user if "login" is true, and else current_user. */
extern const MlcReason *mlc_scope_check_role(MlcScopeCheck *check, bool login);

/* The load runs a function in PL/pgSQL. */
extern const MlcReason *mlc_scope_check_plpgsql(MlcScopeCheck *check);

/* A statement of an application's recording starts, and must run in the time zone of its key. */
extern const MlcReason *mlc_scope_check_zone(MlcScopeCheck *check);

/* The key stands for the present value of this setting, although the scope does not list it. */
extern void mlc_scope_check_keep(MlcScopeCheck *check, const char *name);

/* The load reads this relation, which may have row security or be a tenant's own. */
extern const MlcReason *mlc_scope_check_relation(MlcScopeCheck *check, Oid relid,
												 bool row_security);

/* The load starts a statement, whose names and C functions may depend on any defined setting. */
extern const MlcReason *mlc_scope_check_statement(MlcScopeCheck *check);

/* Notes that the load is about to change a setting or the role, so later statements check again. */
extern void mlc_scope_check_note_change(MlcScopeCheck *check);

/* Compares all items that the load has depended on with the session's present values. */
extern const MlcReason *mlc_scope_check_again(MlcScopeCheck *check);

/* The names of the settings that the load has read beyond a scope. */
extern List *mlc_scope_check_learned(const MlcScopeCheck *check);

#endif							/* MLC_DEPEND_SCOPE_CHECK_H */
