/*-------------------------------------------------------------------------
 *
 * rule/disabled.h
 *	  Which rules mlcache.disable() has turned off.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_DISABLED_H
#define MLC_RULE_DISABLED_H

#include "postgres.h"

#include "rule/rule.h"
#include "storage/lockdefs.h"

/* In mlcache.disabled_rule, this id stands for the whole database. */
#define MLC_DISABLED_ALL 0

/* The Oid of mlcache.disabled_rule; InvalidOid if there is none. */
extern Oid	mlc_disabled_relid(void);

/*
 * Learns of every switch that has been committed, and returns whether the
 * whole database is disabled.  Needs a transaction and includes
 * mlc_inval_catch_up(), so call it before looking rules up.
 */
extern bool mlc_disabled_refresh(void);

/* Was the rule disabled at the last refresh? */
extern bool mlc_disabled_rule(int32 id);

/* Refreshes, and returns the strong rules (MlcRule) with keys that are disabled. */
extern List *mlc_disabled_strong_rules(void);

/*
 * Returns the rules (MlcRule) with these ids and all that share keys with
 * them, directly or through others.  They are switched together, since a copy
 * depends on every rule that feeds its key.
 */
extern List *mlc_disabled_family(List *ids);

/* Takes the lock of ddl/switch.c.  Waits only for an exclusive one; false if not granted. */
extern bool mlc_disabled_lock(int32 id, LOCKMODE mode);

/*
 * At PRE_COMMIT: may this transaction do without the quarantine of a strong
 * rule?  If so, the rule stays disabled until the transaction is over.
 */
extern bool mlc_disabled_spares(int32 rule);

#endif							/* MLC_RULE_DISABLED_H */
