/*-------------------------------------------------------------------------
 *
 * rule/ended.h
 *	  Tells when DDL ends the deletions of a rule.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_ENDED_H
#define MLC_RULE_ENDED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/bitmapset.h"
#include "nodes/pg_list.h"

#define MLC_ENDED_BROKEN "Until then, a change whose keys cannot be found deletes all keys of the template."

/* Redis takes such fills, and the document's sources may no longer be what the program reads. */
#define MLC_ENDED_OWN_LOADS "If a program fills these keys by running its own SQL, their values can go stale."

/* The rule's table is about to be dropped, or the view of its query has been dropped. */
extern void mlc_ended_table(const MlcRule *rule);
extern void mlc_ended_query(const MlcRule *rule);

/* DDL is about to drop this rule, with its loader or its filter. */
extern void mlc_ended_dropped(const MlcRule *rule);

/* A table with rules has had this name until now. */
extern void mlc_ended_left_name(Oid relid, const char *schema, const char *table);

/* The same for all tables of a schema that has been renamed. */
extern void mlc_ended_left_schema(const char *was, const char *present);

/* The ids of the rules whose tables have had other names.  The second forgets those names. */
extern Bitmapset *mlc_ended_with_former_names(void);
extern void mlc_ended_forget_former_names(const MlcRule *rule);

/* The rule is about to be removed.  Its definition is to wait for the name of this table alone. */
extern void mlc_ended_wait_for(const MlcRule *rule, Oid relid);

/* The rule is not to follow the names that its table has left, until that table is dropped. */
extern void mlc_ended_stay(int32 id);

/* Forgets all names of a rule's table, and its kept definition. */
extern void mlc_ended_forget(int32 id);

/* The row of a rule is deleted, for whatever reason. */
extern void mlc_ended_removed(const MlcRule *rule);

/* Records the current name of a new rule's table, if the rule deletes. */
extern void mlc_ended_record(const MlcRule *rule);

/* A user has attached this template or altered its rule, or has detached these rules. */
extern void mlc_ended_attached(const MlcRule *rule);
extern void mlc_ended_detached(List *rules);

/* A user has attached this key or tag to a table, which may have the name of a dropped one. */
extern void mlc_ended_replaced(Oid relid, const char *key);

/* Both raise 55000 for a rule that would inherit shared keys.  If not committing, the second forgets such rules. */
extern void mlc_ended_refuse_heir(const MlcRule *heir);
extern void mlc_ended_xact_event(bool committing);

/* The commit will not refuse the rules that inherit these keys. */
extern void mlc_ended_allow_heirs(const char *key);

/* In this transaction a deploy attaches a rule before it detaches the older ones. */
extern bool mlc_ended_is_planned;

/* Forgets the current role's rules that DDL has dropped, unless another rule would then load their keys. */
extern void mlc_ended_prune(void);

/* The templates of the dropped queries, as rows of mlc_spi_run(). */
extern List *mlc_ended_queries(void);

/* A rule of a table that a migration has taken away. */
typedef struct MlcEndedRule
{
	int32		id;
	const char *key;
	const char *table;			/* the name that it had, quoted */
	Oid			namesake;		/* the table or view that has that name now,
								 * if any */
	bool		is_gone;		/* or else it is still on the former table */
	bool		deletes;		/* if it is gone: was its action "delete"? */
} MlcEndedRule;

extern List *mlc_ended_rules(void);

/* Locks what mlc_ended_rules() and mlc_ended_queries() read.  False if that would have to wait. */
extern bool mlc_ended_try_lock(void);

#endif							/* MLC_RULE_ENDED_H */
