/*-------------------------------------------------------------------------
 *
 * record/verdict.h
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * Each function refuses the open recordings that must not be.  Without one it
 * does nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_VERDICT_H
#define MLC_RECORD_VERDICT_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "nodes/parsenodes.h"
#include "rule/uses.h"
#include "storage/lockdefs.h"
#include "utils/relcache.h"

/* How many utility statements this session has begun, under a recording or not. */
extern uint64 mlc_verdict_utilities;

/* The load is about to plan a query, to start a plan, or to call a function. */
extern void mlc_verdict_planning(Query *query, const char *text);
extern void mlc_verdict_starting(QueryDesc *desc);
extern void mlc_verdict_call(Oid function);

/* The load is about to run a utility statement, at any depth. */
extern void mlc_verdict_utility(Node *statement);

/* The load is about to run a query with these uses, whose plan may be an earlier one. */
extern void mlc_verdict_uses(const MlcUses *uses);

/* The load makes a value of this type from this text, which may be "now" or NULL. */
extern void mlc_verdict_input(Oid type, const char *input);

/* Does it need a watch, and have none? */
extern bool mlc_verdict_is_unwatched(Relation relation);

/* Why even a watch would not help, or MLC_WHY_NONE.  The reason takes the relation's name. */
extern MlcReasonCode mlc_verdict_relation(Relation relation, LOCKMODE lock);

#endif							/* MLC_RECORD_VERDICT_H */
