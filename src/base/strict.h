/*-------------------------------------------------------------------------
 *
 * base/strict.h
 *	  Which tables a condition needs a row of, before the planner has simplified it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_STRICT_H
#define MLC_BASE_STRICT_H

#include "postgres.h"

#include "nodes/bitmapset.h"
#include "nodes/nodes.h"

/*
 * The range table positions for whose row of NULLs a condition, or a list of them, cannot
 * be true.  Some may be missing.
 */
extern Bitmapset *mlc_strict_tables(Node *condition);

#endif							/* MLC_BASE_STRICT_H */
