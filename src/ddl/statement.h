/*-------------------------------------------------------------------------
 *
 * ddl/statement.h
 *	  A utility statement under way, and what is noted about it until it ends.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_STATEMENT_H
#define MLC_DDL_STATEMENT_H

#include "postgres.h"

#include "nodes/parsenodes.h"

typedef struct MlcStatement
{
	/* set by ddl_hooks.c */
	Node	   *node;
	AlterTableStmt *alter;		/* the same if it is one, or NULL */
	PartitionCmd *attach;		/* of ATTACH PARTITION, or NULL */
	PartitionCmd *detach;		/* of DETACH PARTITION, or NULL */
	MemoryContext context;		/* of the lists */

	/* by ddl/rule_ddl.c */
	CommandId	start;			/* its first command */
	List	   *invalidated;	/* Oids of relations, by anybody */
	List	   *in_column;		/* Oids of tables with an altered column */
	Oid			renamed;		/* a relation that leaves its name */
	char	   *old_schema;
	char	   *old_name;
	Oid			function;		/* made by CREATE FUNCTION */
	bool		made_relation;
	bool		trigger_dropped;
	List	   *aside;			/* bound functions that would be in its way */
	List	   *documents;		/* MlcViewAside, likewise */
	List	   *dropped;		/* of MlcHolder */

	/* by writeback/ddl/merge_ddl.c */
	List	   *columns;		/* those that had merge rules */
	List	   *truncated;		/* Oids of tables */

	/* by ddl/listing_ddl.c */
	const char *old_url;		/* of the server that it names, or NULL */
	bool		only_removes;	/* see mlc_listing_only_removes() */
} MlcStatement;

#endif							/* MLC_DDL_STATEMENT_H */
