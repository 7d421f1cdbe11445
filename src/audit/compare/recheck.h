/*-------------------------------------------------------------------------
 *
 * audit/compare/recheck.h
 *	  Suspects: copies that differ from their rows, until it is known why.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_RECHECK_H
#define MLC_AUDIT_RECHECK_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "audit/compare/remote.h"
#include "audit/copy.h"
#include "audit/rows.h"
#include "datatype/timestamp.h"
#include "rule/rule.h"

/* A copy that is proven not to be what it should.  With MLC_VERDICT_UNKNOWN, it differs but may be right. */
typedef struct MlcFinding
{
	MlcRule    *rule;			/* NULL: an entry of mlcache.query() */
	const char *server;
	MlcLink    *link;			/* where a rule's entry is; NULL: in L1 */
	const char *key;
	uint32		keylen;
	MlcVerdict	verdict;
	bool		is_harmless;	/* only its guard is missing */
	bool		has_cached;		/* lo and hi are known */
	MlcVersion	lo;				/* what is cached is no older, */
	MlcVersion	hi;				/* and no newer */
	bool		has_row;
	MlcVersion	row;			/* the row was committed no later */
	TransactionId xmin;			/* who wrote the row; invalid: not known */
	TimestampTz committed;		/* when; 0: not known */
	const char *detail;			/* a sentence */
} MlcFinding;

/* Does it count in the view "consistency"? */
static inline bool
mlc_finding_is_violation(const MlcFinding *finding)
{
	if (finding->verdict == MLC_VERDICT_UNKNOWN || finding->is_harmless)
		return false;
	if (finding->rule && finding->rule->template->verbatim)
		return finding->verdict == MLC_VERDICT_STALE;
	return finding->verdict != MLC_VERDICT_MISSING;
}

typedef struct MlcAudit
{
	/* set by the caller */
	double		sample;			/* share of the keys, 0 to 1 */
	uint64		seed;			/* which of them */
	int			timeout;		/* ms to wait for the relay */
	bool		repair;			/* also remove what is too doubtful to report */
	void		(*report) (void *arg, const MlcFinding *finding);
	void	   *arg;

	/* counted */
	int64		compared;		/* at first sight, fresh or not */
	int64		counts[MLC_VERDICTS];
	int64		incomparable;	/* in the format of an application, or without
								 * a row to compare with */
	int64		unsettled;		/* nobody can say: the relay was too far
								 * behind */

	/* what has failed, while the rest went on */
	bool		has_unloaded;	/* a loader, for some key */
	ErrorData  *error;			/* the first; in the transaction's memory */
	List	   *lost;			/* of MlcLink, likewise: not waited for again */

	/* of the counts, what audit/consistency has been told of */
	int64		told_checked;
	int64		told_violations;
} MlcAudit;

typedef struct MlcSuspects MlcSuspects;

/* In the current context.  A remote without a connection stands for L1. */
extern MlcSuspects *mlc_recheck_begin(MlcAudit *audit, MlcRule *rule,
									  MlcRows *rows, MlcRemote *remote);

/*
 * A suspect.  ordered: read from Redis first, then its row with a new snapshot,
 * then position, the end of WAL.  Otherwise the row was read first, and proves
 * nothing but that it was there.
 */
extern void mlc_recheck_add(MlcSuspects *suspects, const MlcCopy *copy,
							MlcVerdict verdict, bool ordered,
							XLogRecPtr position);

extern int	mlc_recheck_count(MlcSuspects *suspects);

/*
 * Reads all suspects again once the relay has applied what their rows showed,
 * as often as it takes, and reports the guilty.  Nothing may be in flight on
 * the connection.
 */
extern void mlc_recheck_settle(MlcSuspects *suspects);

/* Has a server applied all up to a position?  Waits up to timeout, ms. */
extern bool mlc_recheck_wait(Oid serverid, XLogRecPtr position, int timeout);

/* The same, but not for the purges that end only after a refill. */
extern bool mlc_recheck_wait_to_refill(Oid serverid, XLogRecPtr position, int timeout);

#endif							/* MLC_AUDIT_RECHECK_H */
