/*-------------------------------------------------------------------------
 *
 * document/loader.h
 *	  What keeps the result of a loader or document out of the cache.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_LOADER_H
#define MLC_DOCUMENT_LOADER_H

#include "postgres.h"

#include "rule/access.h"

/*
 * Sets what keeps any rule from being loaded or cached, in the current context.  It waits for no
 * lock and keeps none.  Returns false if that cannot be told at the moment.
 */
extern bool mlc_loader_judge(const MlcRule *rule, MlcObstacle *obstacle);

/* Warns of such an obstacle.  Returns true if the rule certainly has none. */
extern bool mlc_loader_warn(const MlcRule *rule);

#endif							/* MLC_DOCUMENT_LOADER_H */
