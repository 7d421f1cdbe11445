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

/* Is the statement about to take the extension along?  The extension must be installed. */
extern bool mlc_drop_extension_is_meant(Node *statement);

/* Applies pending merged changes if it is, and raises an error if some are rejected. */
extern void mlc_drop_extension_before(Node *statement);

#endif							/* MLC_WRITEBACK_DDL_DROP_EXTENSION_H */
