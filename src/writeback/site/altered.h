/*-------------------------------------------------------------------------
 *
 * writeback/site/altered.h
 *	  Finds the shared tables that DDL has altered.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_ALTERED_H
#define MLC_SITE_ALTERED_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Call it after the statement.  Returns the OIDs of the tables that are or were shared, and
 * that it may have altered or dropped.  Needs no SPI.
 */
extern List *mlc_altered_tables(const Node *statement);

/* The same for these tables, in the place of the shared ones. */
extern List *mlc_altered_among(const Node *statement, const List *known);

#endif							/* MLC_SITE_ALTERED_H */
