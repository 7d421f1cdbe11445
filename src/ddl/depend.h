/*-------------------------------------------------------------------------
 *
 * ddl/depend.h
 *	  Purging the rules whose documents depend on something that DDL changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DEPEND_H
#define MLC_DDL_DEPEND_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* What pg_depend lists as depending on an object, as ObjectAddresses. */
extern List *mlc_depend_on(Oid classid, Oid objectid);

/* Notes that an object has changed; its rules are purged with the commit. */
extern void mlc_depend_changed(Oid classid, Oid objectid);

/* The same for a cast or a policy that is about to be dropped. */
extern void mlc_depend_dropping(Oid classid, Oid objectid);

/* Notes that an object is about to lose its name, by a rename or by being dropped. */
extern void mlc_depend_name_going(Oid classid, Oid objectid);

/* From _PG_init only, after mlc_xact_init(), so that its callback runs first. */
extern void mlc_depend_init(void);

#endif							/* MLC_DDL_DEPEND_H */
