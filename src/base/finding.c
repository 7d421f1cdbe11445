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
#define MLC_FINDING(code, name, feature, severity, alert, lifetime, meaning) \
	{name, MLC_SEVERITY_##severity, MLC_ALERTING_##alert, lifetime},
#include "base/findinglist.h"
};
