/*-------------------------------------------------------------------------
 *
 * audit/health/paced.c
 *	  The monitor's checks that cost too much for every second.
 *
 * These go through all rules.  So each has a period, which grows with what the check has
 * cost, and its findings stand until it runs again.  When they have changed it runs at the
 * next tick if it can afford that, so that what a migration passes through raises no alert.
 *
 * Locks: a check gives up its locks when it ends.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>

#include "audit/health/health.h"
#include "audit/health/paced.h"
#include "base/clock.h"
#include "base/dry_run.h"
#include "base/list.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"

#define CPU_SHARE 0.02			/* that a check may take */

typedef struct PacedCheck
{
	List	   *(*run) (const MlcHistory *history);
	int			period;			/* ticks, at the least */
	int64		due;			/* by mlc_clock_ms() */
	MemoryContext context;		/* of the findings */
	List	   *findings;
} PacedCheck;

typedef struct PacedRun
{
	const PacedCheck *check;
	const MlcHistory *history;
	List	   *findings;
} PacedRun;

static List *
check_catalogs(const MlcHistory *history)
{
	return mlc_health_check_catalogs();
}

static List *
check_matches(const MlcHistory *history)
{
	return mlc_health_check_matches(history->looks, history->nlooks);
}

static PacedCheck checks[] = {
	{.run = check_catalogs,.period = 3},
	{.run = check_matches,.period = 30}
};

static bool
contains(List *findings, const MlcHealthFinding *wanted)
{
	foreach_ptr(MlcHealthFinding, finding, findings)
	{
		if (finding->kind == wanted->kind && strcmp(finding->subject, wanted->subject) == 0)
			return true;
	}
	return false;
}

/* The checks pass over a locked table, which does not show that its findings have ended. */
static void
keep_if_locked(PacedRun *run, const MlcRule *rule)
{
	if (ConditionalLockRelationOid(rule->relid, AccessShareLock))
	{
		UnlockRelationOid(rule->relid, AccessShareLock);
		return;
	}
	foreach_ptr(MlcHealthFinding, former, run->check->findings)
	{
		if (strcmp(former->subject, rule->key) == 0 && !contains(run->findings, former))
			run->findings = lappend(run->findings, former);
	}
}

static void
find(void *arg)
{
	PacedRun   *run = arg;

	run->findings = run->check->run(run->history);
	if (run->check->findings == NIL)
		return;
	foreach_ptr(MlcRule, rule, mlc_rule_all())
		keep_if_locked(run, rule);
}

static void
find_and_unlock(void *run)
{
	mlc_dry_run(find, run);
}

static void
remember(PacedCheck *check, List *findings)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache findings", ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	check->findings = NIL;
	foreach_ptr(MlcHealthFinding, finding, findings)
		mlc_finding_add(&check->findings, finding->kind, finding->subject, pstrdup(finding->detail), pstrdup(finding->advice));
	MemoryContextSwitchTo(old);
	if (check->context)
		MemoryContextDelete(check->context);
	check->context = context;
}

/* After an error the former findings stand. */
static void
run_check(PacedCheck *check, const MlcHistory *history, int tick)
{
	PacedRun	run = {.check = check,.history = history};
	int64		began_at = mlc_clock_ms();
	clock_t		cpu_before = clock();
	ErrorData  *error = mlc_subxact_try(find_and_unlock, &run);
	double		cpu_ms = (clock() - cpu_before) * 1000.0 / CLOCKS_PER_SEC;
	bool		has_changed = error == NULL && list_length(run.findings) != list_length(check->findings);

	if (error == NULL)
		remember(check, run.findings);
	else if (!mlc_subxact_is_transient(error))
		ereport(LOG, (errcode(error->sqlerrcode), errmsg("mlcache: the monitor could not check the rules: %s", mlc_redact_message(error))));
	check->due = began_at + (int64) Max(has_changed ? 0 : check->period * tick, cpu_ms / CPU_SHARE);
}

List *
mlc_paced_findings(const MlcHistory *history, int tick)
{
	List	   *findings = NIL;

	for (PacedCheck *check = checks; check < checks + lengthof(checks); check++)
	{
		if (mlc_clock_ms() >= check->due)
			run_check(check, history, tick);
		findings = list_concat(findings, check->findings);
	}
	return findings;
}

void
mlc_paced_hurry(void)
{
	for (PacedCheck *check = checks; check < checks + lengthof(checks); check++)
		check->due = 0;
}
