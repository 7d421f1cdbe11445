/*-------------------------------------------------------------------------
 *
 * ddl/formats.h
 *	  Tells where a rule's pinned formats and time zone are not the database's.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FORMATS_H
#define MLC_DDL_FORMATS_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "rule/rule.h"

/* One warning for each format that the document's query depends on and does not set. */
extern void mlc_formats_warn(const MlcRule *rule, const Query *query);

/* A time zone other than UTC that the database or a role has, or NULL. */
extern const char *mlc_formats_other_zone(void);

/* If the rule's query or loader computes with the time zone and names none, how to give it this one.  Otherwise NULL. */
extern char *mlc_formats_zone_hint(const MlcRule *rule, const char *zone);

/* Raises 42P17 for such a rule if there is another zone, or the session has one. */
extern void mlc_formats_check_zone(const MlcRule *rule);

#endif							/* MLC_DDL_FORMATS_H */
