/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/config.h
 *	  What mlcache.cache_results() has asked for in this database.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_CONFIG_H
#define MLC_INVALIDATE_CONFIG_H

#include "postgres.h"

#include "base/reason.h"
#include "rule/inval.h"
#include "utils/relcache.h"

/* mlc_inval_changes when the cache was last found off. */
extern uint64 mlc_config_off_at;

/* All that a statement pays in a database without the result cache. */
#define mlc_config_is_off() (mlc_config_off_at == mlc_inval_changes)

/*
 * Returns whether the cache is asked for, and starts or stops the database's
 * mode to match.  Also returns false while DDL has our tables locked.  Needs a
 * transaction.
 */
extern bool mlc_config_apply(void);

/*
 * Returns why statements on the relation are not cached, or MLC_WHY_NONE.  The
 * reason's argument is the relation's name.  Call mlc_config_apply() first.
 */
extern MlcReasonCode mlc_config_obstacle(Relation relation);

/*
 * Returns why mlcache.query() cannot cache the relation, or MLC_WHY_NONE.  A
 * watched table qualifies even if the configuration leaves it out.
 */
extern MlcReasonCode mlc_config_query_obstacle(Relation relation);

/* Is the cache on, and the table not excluded?  Does not lock the table. */
extern bool mlc_config_takes(Oid relid);

/* Does the database have watched tables, but neither a server nor a relay? */
extern bool mlc_config_watches_alone(void);

#endif							/* MLC_INVALIDATE_CONFIG_H */
