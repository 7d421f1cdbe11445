/*-------------------------------------------------------------------------
 *
 * base/finding.c
 *	  The kinds of finding that health() reports.  base/findinglist.h has the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/finding.h"

const MlcFindingInfo mlc_findings[MLC_FINDING_KINDS] = {
#define MLC_FINDING(code, name, feature, severity, staleness, alert, lifetime, meaning) \
	{name, MLC_SEVERITY_##severity, MLC_STALENESS_##staleness, MLC_ALERTING_##alert, lifetime},
#include "base/findinglist.h"
};

/* The rules for Prometheus pass over the severity "info". */
#define MLC_FINDING(code, name, feature, severity, staleness, alert, lifetime, meaning) \
	static_assert(MLC_STALENESS_##staleness == MLC_STALENESS_NOT_STALE || \
				  (MLC_ALERTING_##alert != MLC_ALERTING_NO_ALERT && MLC_SEVERITY_##severity != MLC_SEVERITY_INFO), \
				  name " means stale keys, so it must raise an alert");
#include "base/findinglist.h"
