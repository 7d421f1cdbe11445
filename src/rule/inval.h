/*-------------------------------------------------------------------------
 *
 * rule/inval.h
 *	  Notices changes of the catalogs that a read must take into account.
 *
 * hooks.c moves the counters.  None is ever 0.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_INVAL_H
#define MLC_RULE_INVAL_H

#include "postgres.h"

#include "utils/inval.h"

/* Moves when roles, or rights on schemas or functions, may have changed. */
extern uint64 mlc_inval_rights;

/* Moves with mlc_inval_rights, and when a relation or a type may have changed. */
extern uint64 mlc_inval_changes;

/*
 * Moves when a query may mean something else although its relations are unchanged.  Only
 * while tables are watched, since it relies on queries/watch/objects.c.
 */
extern uint64 mlc_inval_meanings;

/* Moves when a plan that PostgreSQL keeps may differ from a new one.  Relies on queries/watch/objects.c too. */
extern uint64 mlc_inval_plans;

/* Move when roles or databases, servers or their mappings, or subscribed tables may have changed. */
extern uint64 mlc_inval_roles;
extern uint64 mlc_inval_databases;	/* these alone */
extern uint64 mlc_inval_servers;
extern uint64 mlc_inval_subscriptions;

/*
 * Brings the counters up to date with what other sessions have committed.  PostgreSQL
 * does this when it takes a new lock, and a hit takes none.  Needs a transaction.
 */
#define mlc_inval_catch_up() AcceptInvalidationMessages()

#endif							/* MLC_RULE_INVAL_H */
