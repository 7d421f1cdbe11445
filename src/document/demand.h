/*-------------------------------------------------------------------------
 *
 * document/demand.h
 *	  Which conditions a row must satisfy to have a part in a query's result.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_DEMAND_H
#define MLC_DOCUMENT_DEMAND_H

#include "postgres.h"

#include "document/tree.h"

/*
 * Sets the conditions of every item that is a table.  A row can be left out
 * without altering the result unless it satisfies them together with some rows
 * of the other items they mention.  Those other rows may be the NULLs of an
 * outer join, so only a strict condition proves that one exists.
 */
extern void mlc_demand_derive(MlcTree *tree);

#endif							/* MLC_DOCUMENT_DEMAND_H */
