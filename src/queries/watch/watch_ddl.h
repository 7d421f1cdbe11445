/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_ddl.h
 *	  What DDL means for watched tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_WATCH_DDL_H
#define MLC_QUERIES_WATCH_WATCH_DDL_H

#include "postgres.h"

#include "access/xact.h"
#include "nodes/nodes.h"

/* After a DDL statement. */
extern void mlc_watch_ddl_after(Node *statement);

/* After ALTER TABLE where the library is not preloaded. */
extern void mlc_watch_ddl_unseen(Oid relid);

/* Names the tags of the transaction's DDL.  in_vacuum: the transaction is one of VACUUM. */
extern void mlc_watch_ddl_before_commit(bool prepare, bool in_vacuum, bool roles_changed);

/* At the end of the transaction. */
extern void mlc_watch_ddl_end(void);

/* After COMMIT PREPARED, whose transaction may have watched the first table. */
extern void mlc_watch_ddl_prepared(void);

#endif							/* MLC_QUERIES_WATCH_WATCH_DDL_H */
