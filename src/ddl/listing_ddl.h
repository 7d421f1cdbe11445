/*-------------------------------------------------------------------------
 *
 * ddl/listing_ddl.h
 *	  What DDL means for HTTP caches.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_LISTING_DDL_H
#define MLC_DDL_LISTING_DDL_H

#include "postgres.h"

#include "catalog/objectaccess.h"
#include "ddl/statement.h"

/* Around a statement, while mlc_listing_is_active().  rows is how many it has processed. */
extern void mlc_listing_ddl_before(MlcStatement *statement);
extern void mlc_listing_ddl_after(const MlcStatement *statement, uint64 rows);

/* Reads the keys of a relation that is about to be dropped or truncated. */
extern void mlc_listing_ddl_removing(ObjectAccessType access, Oid relid);

#endif							/* MLC_DDL_LISTING_DDL_H */
