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

/*
 * Is mlcache installed here, with SQL objects that are too old for the library?  The answer is
 * also yes for the part of our objects that is there while a script makes or updates them, or
 * while the extension is dropped.
 */
[[nodiscard]] extern bool mlc_objects_are_outdated(void);

/* Is mlcache installed here, with all SQL objects that the library knows? */
[[nodiscard]] extern bool mlc_objects_are_current(void);

/* Raises an error that names the update (55000) if the objects are outdated. */
extern void mlc_objects_require(void);

#endif							/* MLC_RULE_OBJECTS_H */
