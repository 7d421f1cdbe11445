/*-------------------------------------------------------------------------
 *
 * relay/confirm.c
 *	  Lets the slot go of WAL that no target needs any more.
 *
 * It goes by what each Redis knows to be applied, since a later relay will ask Redis.
 * It stays mlcache.redelivery_window behind that, so that a Redis which has lost its
 * last writes can be caught up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/grow.h"
#include "base/guc.h"
#include "base/list.h"
#include "decode/intake.h"
#include "decode/slot.h"
#include "deliver/frontier.h"
#include "deliver/tenure.h"
#include "relay/confirm.h"
#include "utils/memutils.h"

#define SAVE_DISTANCE 10000		/* ms between writes of a failover slot, at
								 * most */

typedef struct PastPosition
{
	TimestampTz at;
	XLogRecPtr	lsn;
} PastPosition;

static PastPosition *past = NULL;	/* oldest first */
static int	npast = 0;
static int	past_size = 0;

XLogRecPtr
mlc_confirm_lowest(void)
{
	XLogRecPtr	lowest = mlc_intake_position().lsn;
	uint64		limit = (uint64) mlc_slot_max_retained * 1024 * 1024;

	if (MLC_FAULT_SKIP("relay-confirm"))
		return lowest;
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (!mlc_target_is_live(target))
		{
			if (target->state == MLC_TARGET_GIVEN_UP || target->tenure->refused)
				continue;
			if (mlc_slot_max_retained >= 0 && mlc_slot_retained() > limit)
			{
				ereport(WARNING,
						(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
						 errmsg("mlcache: server \"%s\" is given up", target->label),
						 errdetail("The slot holds more than %d MB of WAL for it (mlcache.slot_max_retained). It is purged when it returns.",
								   mlc_slot_max_retained)));
				mlc_target_set_state(target, MLC_TARGET_GIVEN_UP);
				continue;
			}
			return InvalidXLogRecPtr;
		}
		lowest = Min(lowest, target->frontier->known.lsn);
	}
	return lowest;
}

void
mlc_confirm_run(TimestampTz now)
{
	static TimestampTz confirmed_at = 0;
	int			distance = mlc_slot_is_failover() ?
	Min(mlc_redelivery_window / 10, SAVE_DISTANCE) : 0;
	XLogRecPtr	lowest = mlc_confirm_lowest();
	int			old = 0;

	if (XLogRecPtrIsInvalid(lowest))
		return;
	past = mlc_grow(TopMemoryContext, past, npast,
					&past_size, sizeof(PastPosition));
	if (npast == 0 || past[npast - 1].lsn < lowest)
	{
		past[npast].at = now;
		past[npast++].lsn = lowest;
	}

	while (old < npast &&
		   TimestampDifferenceExceeds(past[old].at, now,
									  mlc_redelivery_window))
		old++;
	if (old > 0 && TimestampDifferenceExceeds(confirmed_at, now, distance))
	{
		XLogRecPtr	lsn = Min(past[old - 1].lsn, lowest);

		MLC_FAULT("relay-before-confirm");
		mlc_slot_confirm(lsn);
		confirmed_at = now;
		memmove(past, past + old,
				sizeof(PastPosition) * (npast - old));
		npast -= old;
	}
}
