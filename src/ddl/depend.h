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

#include "access/xact.h"
#include "model/rule.h"
#include "nodes/pg_list.h"

/* What pg_depend lists as depending on an object, as ObjectAddresses. */
extern List *mlc_depend_on(Oid classid, Oid objectid);

/* Notes that an object has changed; its rules are purged with the commit.  InvalidOid: any that a body may use. */
extern void mlc_depend_changed(Oid classid, Oid objectid);

/* Closes the rule's gate (rule/bound.h) only at the commit, so that loads go on until then. */
extern void mlc_depend_close_gate(const MlcRule *rule);

/* The same for a cast or a policy that is about to be dropped. */
extern void mlc_depend_dropping(Oid classid, Oid objectid);

/* Notes that an object is about to be renamed or dropped.  search_bodies is false if all their callers will be purged anyway. */
extern void mlc_depend_name_going(Oid classid, Oid objectid, bool search_bodies);

/* Warns if the values of a new or altered rule can print the name of a role or database. */
extern void mlc_depend_warn_of_shared_names(const MlcRule *rule);

/* At each event of the transaction.  Purges the rules if it is about to commit. */
extern void mlc_depend_xact_event(bool committing);

/* Forgets the changes that are rolled back. */
extern void mlc_depend_abort_subxact(SubTransactionId subxact);

#endif							/* MLC_DDL_DEPEND_H */
