/*-------------------------------------------------------------------------
 *
 * redis/lineage.h
 *	  The databases that this one is a copy of.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_LINEAGE_H
#define MLC_REDIS_LINEAGE_H

#include "postgres.h"

#include "model/rule.h"

/* Rules have been restored: by a dump of the schema alone, or else with their rows. */
extern void mlc_lineage_restored(bool schema_only);

/* A user has attached or altered this rule. */
extern void mlc_lineage_attached(const MlcRule *rule, bool is_new);

/* This database is no longer a copy of any other. */
extern void mlc_lineage_forget(void);

/* Reads the originals into this process.  In a transaction. */
extern void mlc_lineage_load(void);

/* Has the user marked this database as one for tests?  Needs no transaction. */
extern bool mlc_lineage_is_for_tests(void);

/* May this holder (redis/claim.h) be one of those?  Needs no transaction. */
extern bool mlc_lineage_includes(const char *holder);

#endif							/* MLC_REDIS_LINEAGE_H */
