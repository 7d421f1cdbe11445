/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/revalidate.h
 *	  Keeps an entry whose tags have been written: by a recheck, or for a maximum age.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_REVALIDATE_H
#define MLC_STORE_REVALIDATE_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "queries/recording/depend/policies.h"
#include "queries/resultcache/store/miss_reasons.h"
#include "queries/resultcache/store/validated.h"

/* The part of an entry that a recheck or a maximum age needs. */
typedef struct MlcRecheck MlcRecheck;

/* What this session's rechecks have done since the caller last zeroed the struct. */
typedef struct MlcRecheckUsage
{
	int64		nanoseconds;	/* of CPU time, for testing rows */
	bool		kept;			/* a recheck has saved an entry */
	bool		failed_before;	/* an earlier recheck failed, so none was
								 * tried */
	uint64		failed_at;		/* a tag of the table whose rows did not pass,
								 * or 0 */
} MlcRecheckUsage;

extern MlcRecheckUsage mlc_revalidate_usage;

/* What a load of a client's statement knows beside its recording. */
typedef struct MlcRecheckLoad
{
	int64		began_us;		/* before its snapshot and its clock */
	int64		running_ns;		/* without planning; bounds a recheck's time */
	bool		is_maintained;	/* it is slow, though it keeps no quals */
} MlcRecheckLoad;

/*
 * Appends the MlcRecheck for an entry with these tags and this tick, unless
 * the load was quick and has no maximum age.  From now on writers log the rows
 * that the entry needs.  Allocates in the current context.
 */
extern void mlc_revalidate_describe(StringInfo out, const MlcRecheckLoad *load,
									MlcRecording *recording,
									const MlcReadTag *tags, int ntags, MlcTick tick);

/*
 * Rechecks an entry whose tags were written at "last".  Returns 0 if the entry
 * is valid now and was so at "snapshot", or else the tick of a commit that may
 * have changed the result.  A reader without a transaction snapshot passes
 * MLC_TICK_COMMITTING.
 */
extern MlcTick mlc_revalidate_judge(const MlcRecheck *recheck, const MlcReadTag *tags,
									int ntags, MlcTick last, MlcTick snapshot);

/*
 * Records that stamps or a recheck have found the entry valid, so that later
 * rechecks can start there.  "now" must have come from mlc_validated_now()
 * before the entry was judged.
 */
extern void mlc_revalidate_verified(const MlcRecheck *recheck, MlcValidation now);

/* Does mlcache.result_max_age hold for the present statement? */
extern bool mlc_revalidate_has_max_age(void);

/*
 * May this invalid entry be served for its age?  Needs
 * mlc_revalidate_has_max_age().  After false, the session may have claimed the
 * reload, until mlc_validated_release().
 */
extern bool mlc_revalidate_forgives(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags);

/*
 * Does a maximum age also forgive old values of the clock?  Not if a policy
 * may have read them.
 */
extern bool mlc_revalidate_forgives_clock(const MlcRecheck *recheck);

/*
 * Says why a maximum age has not saved an entry that was loaded at this tick,
 * for advice only.  "recheck" is NULL if the entry has none.
 */
extern MlcAgeEffect mlc_revalidate_age_effect(const MlcRecheck *recheck, const MlcReadTag *tags,
											  int ntags, MlcTick loaded, MlcEntryState state);

#endif							/* MLC_STORE_REVALIDATE_H */
