/*-------------------------------------------------------------------------
 *
 * rule/inval.c
 *	  Notices changes of the catalogs that a read must take into account.
 *
 * A hit runs no query, so PostgreSQL checks no rights for it.  Readers check
 * them once and remember the result until one of the counters here moves.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "rule/inval.h"

uint64		mlc_inval_rights = 1;
uint64		mlc_inval_changes = 1;
uint64		mlc_inval_meanings = 1;
uint64		mlc_inval_plans = 1;
uint64		mlc_inval_roles = 1;
uint64		mlc_inval_databases = 1;
uint64		mlc_inval_servers = 1;
uint64		mlc_inval_subscriptions = 1;
