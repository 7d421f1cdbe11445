/*-------------------------------------------------------------------------
 *
 * rule/settings.h
 *	  The settings under which the query of a document is parsed and run.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_SETTINGS_H
#define MLC_RULE_SETTINGS_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* A list of settings is one of strings "name=value", in the current context. */

/*
 * Returns the text behind its leading SET statements, and their settings in *given.
 * Raises 0A000 for a setting that a document cannot have.
 */
extern const char *mlc_settings_split(const char *text, List **given);

/* The session's values of the settings that decide what a text means. */
extern List *mlc_settings_of_parser(void);

/* Raises 0A000 for one that not every role may change. */
extern void mlc_settings_check(List *settings);

/* Sets them until the current GUC nest level ends. */
extern void mlc_settings_apply(List *settings);

/*
 * What a load must apply so that the session's own values do not count: the
 * database's, and then the given ones.
 */
extern List *mlc_settings_of_load(List *given);

/* Could the database's value of this setting change the result of some document? */
extern bool mlc_settings_may_decide(const char *name);

/* Does the list have this setting? */
extern bool mlc_settings_has(List *settings, const char *name);

/* The value in a session that has none of its own or of its role; NULL if unknown. */
extern char *mlc_settings_of_database(const char *name);

/* Has the session another value than that? */
extern bool mlc_settings_differs_from_database(const char *name);

#endif							/* MLC_RULE_SETTINGS_H */
