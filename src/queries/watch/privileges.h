/*-------------------------------------------------------------------------
 *
 * queries/watch/privileges.h
 *	  Notes the schemas and functions whose privileges a statement will change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_PRIVILEGES_H
#define MLC_QUERIES_WATCH_PRIVILEGES_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Before any DDL. */
extern void mlc_privileges_note(Node *statement);

#endif							/* MLC_QUERIES_WATCH_PRIVILEGES_H */
