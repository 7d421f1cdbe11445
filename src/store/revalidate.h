/*-------------------------------------------------------------------------
 *
 * store/revalidate.h
 *	  Keeps an entry whose tags have been written: by a recheck, or for a maximum age.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_REVALIDATE_H
#define MLC_STORE_REVALIDATE_H

#include "postgres.h"

#include "depend/policies.h"
#include "lib/stringinfo.h"
#include "store/validated.h"

/* The part of an entry that this needs. */
typedef struct MlcRecheck MlcRecheck;

/* Of this session's rechecks since the caller has last zeroed it. */
typedef struct MlcRecheckUsage
{
	int64		nanoseconds;
	bool		kept;			/* an entry */
	bool		failed_before;	/* so none was tried */
	uint64		failed_at;		/* a name of the table whose rows did not
								 * pass, or 0 */
} MlcRecheckUsage;

extern MlcRecheckUsage mlc_revalidate_usage;

/* What a load of a client's statement knows beside its recording. */
typedef struct MlcRecheckLoad
{
	int64		began_us;		/* before its snapshot and its clock */
	int64		running_ns;
} MlcRecheckLoad;

/*
 * Appends that part for an entry with these tags and this tick, unless the load was quick and has no
 * maximum age.  From now on writers log the rows that it needs.  Allocates in the current context.
 */
extern void mlc_revalidate_describe(StringInfo out, const MlcRecheckLoad *load, MlcRecording *recording,
									const MlcReadTag *tags, int ntags, MlcTick tick);

/*
 * For an entry whose tags were written at "last".  Returns 0 if it is right now, and was at "snapshot".
 * Otherwise the tick of a commit that may have changed it.
 * A reader without a snapshot of its own gives MLC_TICK_COMMITTING.
 */
extern MlcTick mlc_revalidate_judge(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick last, MlcTick snapshot);

/* The entry was found right, by its tags or by that, after mlc_validated_now(). */
extern void mlc_revalidate_verified(const MlcRecheck *recheck, MlcValidation now);

/* Does mlcache.result_max_age hold for the present statement? */
extern bool mlc_revalidate_has_max_age(void);

/*
 * If it does: may this entry be served although it is not right?  If not, the session may have
 * claimed the reload, until mlc_validated_release().
 */
extern bool mlc_revalidate_forgives(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags);

/* Does that go for its values of the clock too? */
extern bool mlc_revalidate_forgives_clock(const MlcRecheck *recheck);

#endif							/* MLC_STORE_REVALIDATE_H */
