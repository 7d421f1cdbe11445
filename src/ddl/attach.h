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

#include "rule/rule.h"
#include "utils/jsonb.h"

#define MLC_TRIGGER_NAME "mlcache_capture"

/* What the caller of attach() said; NULL where it said nothing. */
typedef struct MlcAttach
{
	Oid			relid;
	const char *key;			/* NULL: a rule by tag */
	const char *tag;
	const char *consistency;
	const char *action;
	int64		ttl;			/* ms; 0: none */
	int64		negative_ttl;	/* ms; 0: none */
	int64		stale;			/* ms; 0: none */
	int			ncolumns;
	char	  **columns;
	const char *loader;
	const char *filter;
	const char *capture;
	const char *on_unreachable;
	int			nservers;
	char	  **servers;
	Jsonb	   *merge;
} MlcAttach;

/*
 * Checks everything, stores the rule, makes the trigger where the capture
 * needs one, and has the relay started.  Returns the rule as a row of
 * mlcache.rules, which view describes.  Raises what sql_api calls bad input;
 * changes nothing then.
 */
extern Datum mlc_attach_rule(const MlcAttach *attach, TupleDesc view);

/* Has the relay's slot made, before a rule is stored and its table locked. */
extern void mlc_attach_await_slot(const MlcAttach *attach);

/* Waits for the writers of a table and its partitions, and keeps others out. */
extern void mlc_attach_lock_writers(Oid relid);

/* Makes or drops the trigger of a locked table whose rules have changed. */
extern void mlc_attach_fit_trigger(Oid relid);

/* Removes the rules of a table, or the one with this key or tag; how many. */
extern int	mlc_attach_remove(Oid relid, const char *key, const char *tag);

/* Removes one rule, whoever the current role is. */
extern void mlc_attach_remove_rule(const MlcRule *rule);

/* Removes the rules of a table that goes, or has gone. */
extern void mlc_attach_table_gone(Oid relid);

/* Makes the capture trigger, in place of any other with its name. */
extern void mlc_attach_renew_trigger(Relation relation);

/* Makes sessions and decoding look the table's rules up anew. */
extern void mlc_attach_forget(Oid relid);

/* The same, and the rule's entries go when the transaction commits. */
extern void mlc_attach_purge(const MlcRule *rule);

/*
 * Rules were written by plain SQL, as the restore of a dump does: a relay
 * comes, and every session looks the rules up anew.  Rules that were inserted
 * wait for the writers of their tables.
 */
extern void mlc_attach_restored(bool inserted);

#endif							/* MLC_DDL_ATTACH_H */
