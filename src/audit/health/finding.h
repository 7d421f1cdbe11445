/*-------------------------------------------------------------------------
 *
 * audit/health/finding.h
 *	  The kinds of finding that health() reports, and how severe each is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_FINDING_H
#define MLC_AUDIT_FINDING_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "shm/trouble.h"

typedef enum MlcFindingKind
{
	MLC_FINDING_RELAY,
	MLC_FINDING_SERVER_DOWN,
	MLC_FINDING_UPSTREAM,
	MLC_FINDING_GIVEN_UP,
	MLC_FINDING_SLOT,
	MLC_FINDING_POLICY,
	MLC_FINDING_SEEDS_GONE,
	MLC_FINDING_VIOLATIONS,
	MLC_FINDING_NOT_UNIQUE,
	MLC_FINDING_NO_SLOT,
	MLC_FINDING_LAG,
	MLC_FINDING_OVERDUE,
	MLC_FINDING_RETAINED,
	MLC_FINDING_MEMORY,
	MLC_FINDING_SEEDS_FEW,
	MLC_FINDING_CLOCK,
	MLC_FINDING_HIT_RATIO,
	MLC_FINDING_LOCKS,
	MLC_FINDING_PREPARED,
	MLC_FINDING_LOSS,
	MLC_FINDING_UNUSED,
	MLC_FINDING_TRIGGER_OFF,
	MLC_FINDING_IDENTITY,
	MLC_FINDING_NO_RULE,
	MLC_FINDING_NO_TABLE,
	MLC_FINDING_NOT_BOUND,
	MLC_FINDING_DOCUMENT,
	MLC_FINDING_DRIFT,
	MLC_FINDING_BROKEN,
	MLC_FINDING_DROPPED,
	MLC_FINDING_LEFT_BEHIND,
	MLC_FINDING_UNMATCHED,
	MLC_FINDING_UNCONFIRMED,
	MLC_FINDING_BARRED,
	MLC_FINDING_NO_SERVER,
	MLC_FINDING_NOT_STRONG,
	MLC_FINDING_PAUSED,
	MLC_FINDING_DISABLED,
	MLC_FINDING_FRAGMENTATION,
	MLC_FINDING_L1,
	MLC_FINDING_CATCH_UP,
	MLC_FINDING_EVICTS_ALL,

	/* the kinds of shm/trouble follow by their numbers; keep these last */
	MLC_FINDING_TROUBLE,
	MLC_FINDING_LAST = MLC_FINDING_TROUBLE + MLC_TROUBLE_KINDS - 1
} MlcFindingKind;

typedef struct MlcHealthFinding
{
	MlcFindingKind kind;
	const char *subject;		/* a server, a rule's key, ... */
	char	   *detail;			/* sentences */
	char	   *advice;			/* the line to type */
} MlcHealthFinding;

extern const char *mlc_finding_name(MlcFindingKind kind);
extern const char *mlc_finding_severity(MlcFindingKind kind);

/* Does the monitor raise an alert for it? */
extern bool mlc_finding_alerts(MlcFindingKind kind);

/* Appends a finding to the list.  Copies subject, and takes over detail and advice. */
extern void mlc_finding_add(List **findings, MlcFindingKind kind, const char *subject,
							char *detail, char *advice);

#endif							/* MLC_AUDIT_FINDING_H */
