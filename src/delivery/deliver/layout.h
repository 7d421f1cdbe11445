/*-------------------------------------------------------------------------
 *
 * delivery/deliver/layout.h
 *	  Turns a parcel into its command.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_LAYOUT_H
#define MLC_DELIVER_LAYOUT_H

#include "postgres.h"

#include "delivery/deliver/plan.h"
#include "redis/calls.h"

#define MLC_STREAM "mlc:events"

/* What a command must know of its target. */
typedef struct MlcAddress
{
	const char *ns;
	const char *nonce;
	int64		stream;			/* the length at which the stream is cut */
	int			indexes;		/* where they lie, as mlc_index_name() takes
								 * it */
} MlcAddress;

/* The command for one Redis, in the current context.  Not for MLC_PARCEL_BULK. */
extern MlcCall *mlc_layout_parcel(const MlcAddress *to, const MlcParcel *parcel);

/* Appends the entries and guards that an MLC_PARCEL_UNLINK removes. */
extern void mlc_layout_add_removed(MlcArgs *args, const MlcParcel *parcel);

/* What tells clients of the read sets that an MLC_PARCEL_UNLINK has removed. */
extern MlcCall *mlc_layout_unlinked(const MlcAddress *to, const MlcParcel *parcel);

/* Parts of those, for other dialects.  undeclared: the keys go as plain arguments. */
extern MlcArgs *mlc_layout_keys(const MlcParcel *parcel);
extern MlcCall *mlc_layout_apply(const MlcAddress *to, const MlcParcel *parcel, bool undeclared);
extern MlcCall *mlc_layout_free_key(const MlcAddress *to, const MlcBatchEvent *event);

#endif							/* MLC_DELIVER_LAYOUT_H */
