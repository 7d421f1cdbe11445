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

#endif							/* MLC_DDL_SWITCH_H */
