/*-------------------------------------------------------------------------
 *
 * ddl/identity.h
 *	  Rules with capture "wal" whose key the replica identity no longer holds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_IDENTITY_H
#define MLC_DDL_IDENTITY_H

#include "postgres.h"

#include "rule/rule.h"

/*
 * The table relid, or the first of its partitions, whose WAL does not tell which
 * key of the rule a row had; InvalidOid if there is none.  Unless told to wait,
 * passes over those that are locked.
 */
extern Oid	mlc_identity_find_uncovered(MlcRule *rule, Oid relid, bool wait);

/* Gives the rule trigger capture if that finds a table, and then returns true. */
extern bool mlc_identity_mend(MlcRule *rule, Oid relid);

/* Does the same for all rules of the table before the transaction commits. */
extern void mlc_identity_changed(Oid relid);

/* At each event of the transaction.  Mends the rules if it is about to commit. */
extern void mlc_identity_xact_event(bool committing);

#endif							/* MLC_DDL_IDENTITY_H */
