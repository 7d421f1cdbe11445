/*-------------------------------------------------------------------------
 *
 * audit/health/finding.h
 *	  A finding, as health() and the alerts show it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_FINDING_H
#define MLC_AUDIT_FINDING_H

#include "postgres.h"

#include "base/finding.h"
#include "nodes/pg_list.h"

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

/* Does one of these (MlcHealthFinding) mean stale keys? */
extern bool mlc_finding_any_stale(List *findings);

/* Appends a finding to the list.  Copies subject, and takes over detail and advice, which may be NULL. */
extern void mlc_finding_add(List **findings, MlcFindingKind kind, const char *subject,
							char *detail, char *advice);

#endif							/* MLC_AUDIT_FINDING_H */
