/*-------------------------------------------------------------------------
 *
 * rule/access.h
 *	  As whom a loader or document runs, and who may see its result.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_ACCESS_H
#define MLC_RULE_ACCESS_H

#include "postgres.h"

#include "rule/disguise.h"
#include "rule/rule.h"

/*
 * Raises 42501 unless the current role could run the loader of the rule itself,
 * and would get the same rows.  The rights on the rule's own table, and on the
 * sources of a document, are rule/match.c's to check.
 */
extern void mlc_access_check(const MlcRule *rule);

/* Does this session load what the others would, and is that kept up to date? */
extern bool mlc_access_is_shared(const MlcRule *rule);

/* Set once a rule has been checked for which that differs between sessions. */
extern bool mlc_access_varies;

/* Does the loader follow a locale setting in which this session differs from the database? */
extern bool mlc_access_has_own_locale(const MlcRule *rule);

/*
 * As mlc_disguise_put_on(), with the role that the rule's loader runs as.  Raises
 * 42501 for a loader or document that no role may run.
 */
extern void mlc_access_put_on(MlcDisguise *disguise, const MlcRule *rule);

/* Within a disguise: the rule's filter raises 42501 rather than run a lesser role's code as a superuser. */
extern void mlc_access_guard_filter(const MlcRule *rule);

/*
 * Locks the rule's relation for a load, and with the view of a document all that its query and
 * its functions read.  It holds none of these while it waits for one, so it joins no deadlock,
 * and whoever has locked a table finds the view free.  Without wait, false if one is busy.
 */
extern bool mlc_access_lock(const MlcRule *rule, bool wait);

/* Locks the rule's relation and all that its loader reads.  If one is busy it raises 55P03, and does not queue. */
extern void mlc_access_lock_reads_now(const MlcRule *rule);

/* Raises 55000 for a document whose query does not fit the schema. */
extern void mlc_access_require_query(const MlcRule *rule);

/* Sets the document's own settings, until the current GUC nest level ends. */
extern void mlc_access_apply_settings(const MlcRule *rule);

/* May a plan of it have frozen a literal such as 'now' in a body, or what an IMMUTABLE function has read? */
extern bool mlc_access_plans_go_stale(const MlcRule *rule);

/* Is it a document with a ttl whose result can change although no row does? */
extern bool mlc_access_changes_by_itself(const MlcRule *rule);

/* What is wrong with a rule, and the line that mends it. */
typedef struct MlcObstacle
{
	char	   *detail;			/* sentences; NULL if nothing is wrong */
	char	   *advice;
} MlcObstacle;

/* What keeps a rule from being loaded, or a document from being analyzed, in the current context. */
extern MlcObstacle mlc_access_obstacle(const MlcRule *rule);

/* The same, but only for the obstacles that are due to owners and privileges. */
extern MlcObstacle mlc_access_missing_right(const MlcRule *rule);

/*
 * Gives a document to the owner of its tables, if that is one role, no superuser,
 * and the current role has its rights.  tables: Oids, or NIL for its sources.
 */
extern void mlc_access_hand_over(const MlcRule *rule, List *tables);

/* Does the role own the document, or one of its tables? */
extern bool mlc_access_may_detach(const MlcRule *rule, Oid role);

/* Does row security hide rows of the rule's tables from this role? */
extern bool mlc_access_hides_rows(const MlcRule *rule, Oid role);

#endif							/* MLC_RULE_ACCESS_H */
