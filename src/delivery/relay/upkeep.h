/*-------------------------------------------------------------------------
 *
 * delivery/relay/upkeep.h
 *	  Keeps the destinations as the catalogs define them, and connected.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_UPKEEP_H
#define MLC_RELAY_UPKEEP_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

extern const MlcDestinationKind *mlc_upkeep_kind_of(const MlcServer *server);

/* Reads rules and servers.  False: there are no rules, or the extension is gone. */
extern bool mlc_upkeep_load(void);

/* Only the destinations, and to which of them the events of each rule go. */
extern void mlc_upkeep_load_rules(void);

/* Only what it takes to claim the Redis servers, for a worker that delivers nothing. */
extern void mlc_upkeep_load_servers(void);

/* Were there strong rules then? */
extern bool mlc_upkeep_has_strong(void);

/* Tries the targets that are away and due. */
extern void mlc_upkeep_connect(void);

/* No relay follows, so nobody may hit or fill: disarms and empties all targets. */
extern void mlc_upkeep_retire(void);

#endif							/* MLC_RELAY_UPKEEP_H */
