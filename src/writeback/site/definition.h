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

#include "model/rule.h"
#include "nodes/pg_list.h"

/*
 * Call it after the statement, with the role and settings that it had.  statement is NULL
 * unless it was DDL.  The tables that it has altered or begun to share, a list of OIDs, are audited.
 */
extern void mlc_definition_note(Node *statement, const List *altered);

/* At a site, notes that a column with a merge rule has lost this name by DROP or RENAME. */
extern void mlc_definition_note_freed_name(const MlcRule *rule, const char *name);

/* A column without a merge rule that has taken such a name since the rule was attached, or NULL. */
extern char *mlc_definition_replaced_column(const MlcRule *rule);

#endif							/* MLC_SITE_DEFINITION_H */
