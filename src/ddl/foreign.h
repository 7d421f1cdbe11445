/*-------------------------------------------------------------------------
 *
 * ddl/foreign.h
 *	  The checks of attach() for a foreign table, here and on its primary.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FOREIGN_H
#define MLC_DDL_FOREIGN_H

#include "postgres.h"

#include "model/rule.h"

/* Raises 42809 if this is a foreign table. */
extern void mlc_foreign_refuse(Oid relid);

/* Raises an error that names the fix, unless delivery/remote/reader.c can follow this rule. */
extern void mlc_foreign_check(const MlcRule *rule, const char *capture);

#endif							/* MLC_DDL_FOREIGN_H */
