/*-------------------------------------------------------------------------
 *
 * base/finding.h
 *	  The kinds of finding that health() reports.  base/findinglist.h has the table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_FINDING_H
#define MLC_BASE_FINDING_H

#include "postgres.h"

typedef enum MlcFindingKind
{
#define MLC_FINDING(code, name, feature, severity, staleness, alert, lifetime, meaning) MLC_FINDING_##code,
#include "base/findinglist.h"
	MLC_FINDING_KINDS
} MlcFindingKind;

typedef enum MlcSeverity
{
	MLC_SEVERITY_CRITICAL,
	MLC_SEVERITY_WARNING,
	MLC_SEVERITY_INFO
} MlcSeverity;

/* Can a key, result or page be stale while the finding lasts?  Such a finding must raise an alert. */
typedef enum MlcStaleness
{
	MLC_STALENESS_NOT_STALE,
	MLC_STALENESS_STALE
} MlcStaleness;

typedef enum MlcAlerting
{
	MLC_ALERTING_NO_ALERT,		/* only health() shows the finding */
	MLC_ALERTING_ALERT,

	/* An alert whose detail quotes a server's error.  report() omits that. */
	MLC_ALERTING_QUOTING,

	/*
	 * Its texts may hold data of rows.  Anybody can listen, so the alert only
	 * points to health().
	 */
	MLC_ALERTING_CONFIDENTIAL
} MlcAlerting;

typedef struct MlcFindingInfo
{
	const char *name;			/* the column "finding" of health() */
	MlcSeverity severity;
	MlcStaleness staleness;
	MlcAlerting alerting;
	int			lifetime;		/* s after the last report; 0: until cleared */
} MlcFindingInfo;

extern const MlcFindingInfo mlc_findings[MLC_FINDING_KINDS];

#endif							/* MLC_BASE_FINDING_H */
