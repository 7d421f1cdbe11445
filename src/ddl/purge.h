/*-------------------------------------------------------------------------
 *
 * ddl/purge.h
 *	  Invalidates what sessions and Redis have cached of a rule that DDL has changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_PURGE_H
#define MLC_DDL_PURGE_H

#include "postgres.h"

#include "rule/rule.h"

/* Makes sessions and decoding look the table's rules up anew. */
extern void mlc_ddl_invalidate(Oid relid);

/* The same, and the rule's entries go when the transaction commits. */
extern void mlc_ddl_purge(const MlcRule *rule);

/* Without preloading: asks the next relay for that purge, by a message in WAL. */
extern void mlc_ddl_purge_later(const MlcRule *rule);

#endif							/* MLC_DDL_PURGE_H */
