/*-------------------------------------------------------------------------
 *
 * writeback/site/definition.h
 *	  Notes how a statement has changed the types and keys of shared tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_DEFINITION_H
#define MLC_SITE_DEFINITION_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Call it after the statement, with the role and settings that it had.  statement is NULL
 * unless it was DDL.  The tables that it has altered, a list of OIDs, are audited.
 */
extern void mlc_definition_note(Node *statement, const List *altered);

#endif							/* MLC_SITE_DEFINITION_H */
