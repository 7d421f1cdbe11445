/*-------------------------------------------------------------------------
 *
 * audit/health/finding.c
 *	  The kinds of finding that health() reports, and how severe each is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/health/finding.h"

static const struct
{
	const char *name;
	const char *severity;
	bool		alerts;
}			kinds[] = {
	[MLC_FINDING_RELAY] = {"relay down", "critical", true},
	[MLC_FINDING_SERVER_DOWN] = {"server down", "critical", true},
	[MLC_FINDING_UPSTREAM] = {"primary not followed", "critical", true},
	[MLC_FINDING_GIVEN_UP] = {"server given up", "critical", true},
	[MLC_FINDING_SLOT] = {"slot near its limit", "critical", true},
	[MLC_FINDING_POLICY] = {"unsafe eviction policy", "critical", true},
	[MLC_FINDING_SEEDS_GONE] = {"url leads nowhere", "critical", true},
	[MLC_FINDING_VIOLATIONS] = {"violations", "critical", true},
	[MLC_FINDING_NOT_UNIQUE] = {"rule not unique", "critical", false},
	[MLC_FINDING_NO_SLOT] = {"waiting for the slot", "warning", true},
	[MLC_FINDING_LAG] = {"lag", "warning", true},
	[MLC_FINDING_OVERDUE] = {"deletion overdue", "warning", true},
	[MLC_FINDING_RETAINED] = {"retained WAL", "warning", true},
	[MLC_FINDING_MEMORY] = {"Redis memory", "warning", true},
	[MLC_FINDING_SEEDS_FEW] = {"url out of date", "warning", true},
	[MLC_FINDING_CLOCK] = {"clock jumped", "warning", true},
	[MLC_FINDING_HIT_RATIO] = {"hit ratio", "warning", true},
	[MLC_FINDING_LOCKS] = {"locks lost", "warning", true},
	[MLC_FINDING_PREPARED] = {"prepared transaction stops hits", "warning", true},
	[MLC_FINDING_LOSS] = {"result cache does not pay", "warning", true},
	[MLC_FINDING_UNUSED] = {"result cache cannot work", "warning", false},
	[MLC_FINDING_TRIGGER_OFF] = {"capture trigger off", "warning", false},
	[MLC_FINDING_IDENTITY] = {"key not in WAL", "warning", false},
	[MLC_FINDING_NO_RULE] = {"trigger without rule", "warning", false},
	[MLC_FINDING_NO_TABLE] = {"rule without table", "warning", false},
	[MLC_FINDING_NOT_BOUND] = {"rule not bound", "warning", false},
	[MLC_FINDING_DOCUMENT] = {"document not cached", "warning", false},
	[MLC_FINDING_DRIFT] = {"document drifted", "warning", false},
	[MLC_FINDING_BROKEN] = {"document broken", "warning", false},
	[MLC_FINDING_DROPPED] = {"query dropped", "warning", false},
	[MLC_FINDING_LEFT_BEHIND] = {"rule lost in a migration", "warning", false},
	[MLC_FINDING_UNMATCHED] = {"rule matches nothing", "warning", false},
	[MLC_FINDING_UNCONFIRMED] = {"rule not confirmed", "warning", false},
	[MLC_FINDING_BARRED] = {"server not trusted", "warning", false},
	[MLC_FINDING_NO_SERVER] = {"rule without its server", "critical", false},
	[MLC_FINDING_NOT_STRONG] = {"strong rule under a subscription", "warning", false},
	[MLC_FINDING_PAUSED] = {"server paused", "warning", false},
	[MLC_FINDING_DISABLED] = {"caching disabled", "warning", false},
	[MLC_FINDING_FRAGMENTATION] = {"Redis fragmentation", "warning", false},
	[MLC_FINDING_L1] = {"L1 too small", "warning", false},
	[MLC_FINDING_CATCH_UP] = {"server catching up", "info", false},
	[MLC_FINDING_EVICTS_ALL] = {"any key may be evicted", "info", false},
};

const char *
mlc_finding_name(MlcFindingKind kind)
{
	if (kind >= MLC_FINDING_TROUBLE)
		return mlc_trouble_kind(kind - MLC_FINDING_TROUBLE)->name;
	return kinds[kind].name;
}

const char *
mlc_finding_severity(MlcFindingKind kind)
{
	if (kind >= MLC_FINDING_TROUBLE)
		return mlc_trouble_kind(kind - MLC_FINDING_TROUBLE)->critical ? "critical" : "warning";
	return kinds[kind].severity;
}

bool
mlc_finding_alerts(MlcFindingKind kind)
{
	return kind >= MLC_FINDING_TROUBLE || kinds[kind].alerts;
}

void
mlc_finding_add(List **findings, MlcFindingKind kind, const char *subject, char *detail, char *advice)
{
	MlcHealthFinding *finding = palloc(sizeof(MlcHealthFinding));

	finding->kind = kind;
	finding->subject = pstrdup(subject);
	finding->detail = detail;
	finding->advice = advice;
	*findings = lappend(*findings, finding);
}
