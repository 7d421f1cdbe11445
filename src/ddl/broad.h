/*-------------------------------------------------------------------------
 *
 * ddl/broad.h
 *	  Refuses a template that is broad or seems mistaken, unless somebody has confirmed it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_BROAD_H
#define MLC_DDL_BROAD_H

#include "postgres.h"

#include "model/rule.h"

/* Is the template a line of mlcache.confirm_template? */
extern bool mlc_broad_is_confirmed(const char *key);

/* The end of a hint, which says how to confirm the template beside those that are confirmed already. */
extern char *mlc_broad_confirmation(const char *key);

/*
 * Raises 55000 if the rule's template is broad and not confirmed.  The columns in accepted, as of
 * mlc_keytype_broad_columns(), were broad before, and do not count.
 */
extern void mlc_broad_check(const MlcRule *rule, uint32 accepted);

/*
 * The same for a rule that is attached, or altered from former.  Neither may purge an unconfirmed
 * rule's keys, or have an unconfirmed glob or the like (rule/placeholder.h).
 */
extern void mlc_broad_check_change(const MlcRule *rule, const MlcRule *former);

#endif							/* MLC_DDL_BROAD_H */
