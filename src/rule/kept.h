/*-------------------------------------------------------------------------
 *
 * rule/kept.h
 *	  What is stored so that a rule can follow its table's name.
 *
 * Beside SQL objects that have no place for it, nothing is kept and all lists are empty.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_KEPT_H
#define MLC_RULE_KEPT_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/bitmapset.h"
#include "nodes/pg_list.h"

/* A table that has a former name of a rule's table, and the same owner. */
typedef struct MlcNamesake
{
	Oid			relid;
	int32		rule;
	const char *key;			/* or the tag */
	bool		waits;			/* the rule is only a kept definition */
} MlcNamesake;

/*
 * All of them, by the age of their rules.  With only_lost, it lists the removed rules that do not
 * delete instead, even if no table has their name.  Locks no table of a user.
 */
extern List *mlc_kept_namesakes(bool only_lost);

/* Keeps the definition of a rule that is about to be removed, under the names that its table has left. */
extern void mlc_kept_store(const MlcRule *rule);

/*
 * The kept definition, or NULL.  It has no table, and its secret is still masked.  Sets *confirmed
 * to the columns of the template that may be broad.
 */
extern MlcRule *mlc_kept_read(int32 id, uint32 *confirmed);

/* Raises 55000 if this rule would load the keys only because an older one was dropped, or does not fit its new table. */
extern void mlc_kept_check_reader(const MlcRule *rule);

/* The ids of the rules that have only followed, and that no attach, deploy or restore has named since. */
extern Bitmapset *mlc_kept_followers(void);
extern void mlc_kept_set_follower(int32 id, bool has_followed);

/* The rule is about to leave its table for another. */
extern void mlc_kept_note_departure(const MlcRule *rule);

/* The ids of the rules that have left this table.  name is a key or a tag, or NULL for all. */
extern Bitmapset *mlc_kept_departures(Oid relid, const char *name);

#endif							/* MLC_RULE_KEPT_H */
