/*-------------------------------------------------------------------------
 *
 * delivery/deliver/single.h
 *	  A destination that is one Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SINGLE_H
#define MLC_DELIVER_SINGLE_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

extern const MlcDestinationKind mlc_single_kind;

#endif							/* MLC_DELIVER_SINGLE_H */
