/*-------------------------------------------------------------------------
 *
 * rule/objects.h
 *	  Decides whether the library can work with the extension's SQL objects.
 *
 * All of these need a transaction, and cost a comparison while the catalogs do not change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_OBJECTS_H
#define MLC_RULE_OBJECTS_H

#include "postgres.h"

#define MLC_OBJECTS_UPDATE "ALTER EXTENSION mlcache UPDATE;"
#define MLC_OBJECTS_EFFECT "Until the update, no changes reach the caches of this database. The replication slot keeps them."

/*
 * Is mlcache installed here, with SQL objects that are too old for the library?  The answer is
 * also yes while one of our scripts runs, and for a part of the time in which the extension is
 * dropped.  Do not ask under a historic snapshot.
 */
[[nodiscard]] extern bool mlc_objects_are_outdated(void);

/* Is mlcache installed here, with all SQL objects that the library knows? */
[[nodiscard]] extern bool mlc_objects_are_current(void);

/* Is one of our scripts making or updating the objects? */
[[nodiscard]] extern bool mlc_objects_are_changing(void);

/* Raises an error that names the update (55000) if the objects are outdated.  Our scripts pass. */
extern void mlc_objects_require(void);

/* The same before a call of any function, if that is one of ours. */
extern void mlc_objects_check_call(Oid function);

#endif							/* MLC_RULE_OBJECTS_H */
