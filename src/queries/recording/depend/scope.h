/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/scope.h
 *	  The role and the settings that the key of an entry tells apart.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_SCOPE_H
#define MLC_DEPEND_SCOPE_H

#include "postgres.h"

#include "base/reason.h"
#include "rule/uses.h"

/* The names that stand for current_user and session_user. */
#define MLC_SCOPE_ROLE "role"
#define MLC_SCOPE_LOGIN "session_authorization"

/* The setting "role", which is not current_user inside a SECURITY DEFINER function. */
#define MLC_SCOPE_SET_ROLE "(role)"

/* An automatic scope has one of these items: it holds all custom settings, or only those named. */
#define MLC_SCOPE_ALL "(all)"
#define MLC_SCOPE_NAMED "(named)"

/* A scope is a List of these. */
typedef struct MlcScopeItem
{
	char	   *name;
	char	   *value;			/* as current_setting() shows it; NULL: there
								 * is no such setting */
} MlcScopeItem;

/* Returns a new item with copies of the name and the value, which may be NULL. */
extern MlcScopeItem *mlc_scope_item(const char *name, const char *value);

/*
 * Has the item this value?  NULL equals the empty string, since a custom setting is empty once
 * it has been set and reset.
 */
extern bool mlc_scope_item_has_value(const MlcScopeItem *item, const char *value);

/*
 * The scope for a query with these uses, with the session's present values and in
 * a fixed order: both roles, search_path, and the settings that it may read.
 */
extern List *mlc_scope_of_uses(const MlcUses *uses);

/* Adds to an automatic scope, or to NIL, the roles and settings that its key holds anyway. */
extern List *mlc_scope_add_defined(List *scope);

/*
 * The settings that a computed name may stand for.  For an automatic scope these are all
 * in which sessions can differ.  An application has to list only those that the
 * session has set, apart from formats.
 */
extern List *mlc_scope_any_name(bool automatic);

/* What current_setting() would show, or NULL.  Checks no privilege. */
extern char *mlc_scope_setting(const char *name);

/* Why the session does not have the values that an application has declared, or NULL. */
extern const MlcReason *mlc_scope_mismatch(List *scope);

/*
 * Returns mlc_keyed_is_own() of a setting.  Raises an error unless mlc_keyed_settings() has a
 * setting of exactly this name, such as search_path.
 */
extern bool mlc_scope_is_own(const char *name);

/*
 * May a recording's key leave this format out?  It may for PostgreSQL's built-in default, and for
 * the database's time zone, unless one from the role or the connection's options hides that.
 */
extern bool mlc_scope_has_default(const char *format);

/* Returns the item of this name, ignoring case, or NULL. */
extern const MlcScopeItem *mlc_scope_find(List *scope, const char *name);

#endif							/* MLC_DEPEND_SCOPE_H */
