/*-------------------------------------------------------------------------
 *
 * rule/spi.h
 *	  Statements on the extension's own tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_SPI_H
#define MLC_RULE_SPI_H

#include "postgres.h"

#include "executor/spi.h"
#include "nodes/pg_list.h"

/*
 * Runs a statement as the extension's owner, and sees all that is committed at
 * any isolation level.  Returns the rows, each an array of texts, in the current
 * context.  Values in the statement must have been quoted by the functions below.
 */
extern List *mlc_spi_run(const char *sql);

/* Prepares a query once in a session.  It must be a constant, since its address identifies it. */
extern SPIPlanPtr mlc_spi_plan(const char *query, int nargs, Oid *types);

/* Has DDL left the document with a query that could not be analyzed? */
extern bool mlc_spi_is_unfollowed(int32 rule);

/* SQL for a text or NULL, for an array of texts, and for one of relations. */
extern const char *mlc_spi_text(const char *text);
extern const char *mlc_spi_texts(List *texts);
extern const char *mlc_spi_relations(List *relids);

#endif							/* MLC_RULE_SPI_H */
