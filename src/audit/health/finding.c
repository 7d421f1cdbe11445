/*-------------------------------------------------------------------------
 *
 * audit/health/finding.c
 *	  A finding, as health() and the alerts show it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/health/finding.h"
#include "base/list.h"

const char *
mlc_finding_name(MlcFindingKind kind)
{
	return mlc_findings[kind].name;
}

const char *
mlc_finding_severity(MlcFindingKind kind)
{
	static const char *const names[] = {"critical", "warning", "info"};

	return names[mlc_findings[kind].severity];
}

bool
mlc_finding_alerts(MlcFindingKind kind)
{
	return mlc_findings[kind].alerting != MLC_ALERTING_NO_ALERT;
}

bool
mlc_finding_any_stale(List *findings)
{
	foreach_ptr(MlcHealthFinding, finding, findings)
	{
		if (mlc_findings[finding->kind].staleness == MLC_STALENESS_STALE)
			return true;
	}
	return false;
}

void
mlc_finding_add(List **findings, MlcFindingKind kind, const char *subject, char *detail, char *advice)
{
	MlcHealthFinding *finding = palloc(sizeof(MlcHealthFinding));

	finding->kind = kind;
	finding->subject = pstrdup(subject);
	finding->detail = detail;
	finding->advice = advice ? advice : pstrdup("");
	*findings = lappend(*findings, finding);
}
