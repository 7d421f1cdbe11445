/*-------------------------------------------------------------------------
 *
 * document/way.h
 *	  The ways back from a table's row to the parameters of its documents.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_WAY_H
#define MLC_DOCUMENT_WAY_H

#include "postgres.h"

#include "document/tree.h"
#include "model/key.h"

typedef struct MlcWay
{
	MlcItem    *item;
	List	   *filters;		/* conditions on the item's row alone */
	struct MlcWay *next;		/* the next table, or NULL */
	List	   *links;			/* the conditions that join the two */
	bool		lost;			/* there is no way: any document may be meant */

	/* The parameters, as expressions over the last table of the way. */
	Node	   *values[MLC_KEY_MAX_COLUMNS];

	/* What is wrong with the expression that a parameter equals, or NULL. */
	const char *obstacles[MLC_KEY_MAX_COLUMNS];
} MlcWay;

/*
 * Returns at least one way for every table of the tree, whose conditions have
 * been derived.  A row's documents are those that any of its ways leads to.
 * With takes_parts, a table that has no other way may get one that leaves some values NULL.
 */
extern List *mlc_way_find(MlcTree *tree, int nparameters, bool takes_parts);

#endif							/* MLC_DOCUMENT_WAY_H */
