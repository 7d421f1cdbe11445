/*-------------------------------------------------------------------------
 *
 * ddl/switch.h
 *	  Turns caching off and on again, for some rules or a whole database.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_SWITCH_H
#define MLC_DDL_SWITCH_H

#include "postgres.h"

/*
 * Both switch the rule of a table with this key template, with a NULL key all
 * rules of the table, and with InvalidOid the whole database.  They take
 * effect with the commit and return how many rules were switched.  ERROR 42704
 * if there is no such rule.  Enabling raises 08xxx if a server is out of reach.
 */
extern int	mlc_switch_off(Oid relid, const char *key);
extern int	mlc_switch_on(Oid relid, const char *key);

/*
 * At PRE_COMMIT: may this transaction do without the quarantine of a strong
 * rule?  If so, the rule stays disabled until the transaction is over.
 */
extern bool mlc_switch_spares(int32 rule);

/* The statements that disable everything, for hints.  In a transaction. */
extern const char *mlc_switch_advice(void);

#endif							/* MLC_DDL_SWITCH_H */
