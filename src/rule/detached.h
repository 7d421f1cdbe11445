/*-------------------------------------------------------------------------
 *
 * rule/detached.h
 *	  Remembers the key templates of rules that are gone.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_DETACHED_H
#define MLC_RULE_DETACHED_H

#include "postgres.h"

#include "rule/rule.h"

/* Records, as part of this transaction, that the rule is being removed. */
extern void mlc_detached_add(const MlcRule *rule);

/* Those templates (MlcTemplate), in the current context. */
extern List *mlc_detached_all(void);

/* The table mlcache.detached; invalid if there is none. */
extern Oid	mlc_detached_relid(void);

/* Raises 42704 if a rule that is gone gave this key, which no rule gives now. */
extern void mlc_detached_check(const char *key, uint32 keylen);

/* Makes free keys of all keys of the former templates that give this one. */
extern void mlc_detached_release(const char *key, uint32 keylen);

#endif							/* MLC_RULE_DETACHED_H */
