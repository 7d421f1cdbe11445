/*-------------------------------------------------------------------------
 *
 * invalidate/config.h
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

/* Returns whether the cache is asked for, and moves the switch accordingly.  Needs a transaction. */
extern bool mlc_config_apply(void);

/* After that: why the relation is not cached, or MLC_WHY_NONE.  The reason takes its name. */
extern MlcReasonCode mlc_config_obstacle(Relation relation);

/* The same for mlcache.query(), which also caches what is watched. */
extern MlcReasonCode mlc_config_query_obstacle(Relation relation);

/* Does the database have watched tables, but neither a server nor a relay? */
extern bool mlc_config_watches_alone(void);

#endif							/* MLC_INVALIDATE_CONFIG_H */
