/*-------------------------------------------------------------------------
 *
 * writeback/ddl/drop_extension.h
 *	  Applies pending merged changes before DROP EXTENSION.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_WRITEBACK_DDL_DROP_EXTENSION_H
#define MLC_WRITEBACK_DDL_DROP_EXTENSION_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Applies pending merged changes if the statement is about to take the extension along. */
extern void mlc_drop_extension_before(Node *statement);

#endif							/* MLC_WRITEBACK_DDL_DROP_EXTENSION_H */
