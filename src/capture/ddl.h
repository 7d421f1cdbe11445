/*-------------------------------------------------------------------------
 *
 * capture/ddl.h
 *	  What a DDL statement means for loaders, filters and cached documents.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CAPTURE_DDL_H
#define MLC_CAPTURE_DDL_H

#include "postgres.h"

#include "model/rule.h"

/* May the ALTER that is running have changed what its table gives a query? */
extern bool mlc_ddl_changes_rows(void);

/* May it have changed the documents of this rule of its table? */
extern bool mlc_ddl_changes_documents(const MlcRule *rule);

/* Has it dropped holders, whose rules it binds anew or detaches at its end? */
extern bool mlc_ddl_dropped_holders(void);

/* From _PG_init only. */
extern void mlc_ddl_init(void);

#endif							/* MLC_CAPTURE_DDL_H */
