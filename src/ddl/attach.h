/*-------------------------------------------------------------------------
 *
 * ddl/attach.h
 *	  Attaching rules to tables, and detaching them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_ATTACH_H
#define MLC_DDL_ATTACH_H

#include "postgres.h"

#include "ddl/check.h"

/*
 * Checks everything, stores the rule, makes the trigger where the capture
 * needs one, and has the relay started.  Returns the rule as a row of
 * mlcache.rules, which view describes unless it is NULL.  Raises what sql_api calls bad input;
 * changes nothing then.
 */
extern Datum mlc_attach_rule(const MlcAttach *attach, TupleDesc view);

/* Would this new rule, or without a table this new query, stand for the same thing as that rule? */
extern bool mlc_attach_replaces(const MlcAttach *attach, const MlcRule *rule);

/* Removes the current role's rules that it replaces, if they have only followed their table's name. */
extern void mlc_attach_remove_followers(const MlcAttach *attach);

/* An id that no rule has had. */
extern int32 mlc_attach_new_id(void);

/* The arguments that would attach the rule as it is, with former set, to be altered. */
extern MlcAttach mlc_attach_describe(const MlcRule *rule);

/*
 * The rule with this key or tag, or the table's only one; with locks, writers are locked out first.
 * Raises 42501 unless the current role owns the table, and 42704 if there is none.
 */
extern MlcRule *mlc_attach_find_rule(Oid relid, const char *key, const char *tag, bool locks);

/* Starts the relay, and waits a while for its slot.  False: that is still to come. */
extern bool mlc_attach_make_slot(void);

/* Has the relay's slot made, before a rule is stored and its table locked. */
extern void mlc_attach_await_slot(const MlcAttach *attach);

/* Removes the rules of a table, or the one with this key or tag; how many. */
extern int	mlc_attach_remove(Oid relid, const char *key, const char *tag);

/* Removes one rule, whoever the current role is. */
extern void mlc_attach_remove_rule(const MlcRule *rule);

/* Removes the rules of a table that goes, or has gone. */
extern void mlc_attach_table_gone(Oid relid);

/*
 * Rules were written by plain SQL, as the restore of a dump does: a relay
 * comes, and every session looks the rules up anew.  Rules that were inserted
 * wait for the writers of their tables.
 */
extern void mlc_attach_restored(bool inserted);

#endif							/* MLC_DDL_ATTACH_H */
