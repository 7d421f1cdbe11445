/*-------------------------------------------------------------------------
 *
 * delivery/decode/consumers.h
 *	  What each consumer of logical decoding sees of mlcache.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_CONSUMERS_H
#define MLC_DECODE_CONSUMERS_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "utils/relcache.h"

/* Wraps PostgreSQL's decoders of messages and rows.  Once, when the library is loaded. */
extern void mlc_consumers_install(void);

/* Takes our tables out of a subscriber's query for the published ones, before it is planned. */
extern void mlc_consumers_planning(Query *query);

/* Must precede changes of mlcache.rule and our other user catalog tables, in their subtransaction. */
extern void mlc_consumers_announce(Relation relation);

#endif							/* MLC_DECODE_CONSUMERS_H */
