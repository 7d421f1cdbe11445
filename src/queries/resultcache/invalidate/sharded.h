/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/sharded.h
 *	  The tables whose reads and writes another extension sends elsewhere.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_SHARDED_H
#define MLC_INVALIDATE_SHARDED_H

#include "postgres.h"

#include "utils/relcache.h"

/* Does Citus or TimescaleDB own the relation?  Needs a transaction. */
extern bool mlc_sharded_table(Relation relation);

/*
 * Is the relation such an extension's list of its tables?  A write to the list
 * must invalidate all results.  Needs a transaction.
 */
extern bool mlc_sharded_is_registry(Oid relid);

#endif							/* MLC_INVALIDATE_SHARDED_H */
