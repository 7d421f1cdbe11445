/*-------------------------------------------------------------------------
 *
 * queries/audit/serving.c
 *	  Findings about the result cache: what keeps it from serving, or from paying.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/health/alert.h"
#include "base/guc.h"
#include "base/patroni.h"
#include "pgstat.h"
#include "queries/audit/serving.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "queries/resultcache/stats/shapes.h"

#define SUBJECT "result cache"
#define WINDOW 60				/* s */
#define LOSS_MS 600				/* within that: a hundredth of one processor */

List *
mlc_serving_findings(Oid dbid, MlcHistory *history)
{
	List	   *findings = NIL;
	MlcSample	sum;
	TransactionId xid;
	bool		all;

	if (!list_member_oid(mlc_mode_databases(), dbid))
		return NIL;
	if ((xid = mlc_twophase_obstacle(dbid, WINDOW * 1000, &all)) != InvalidTransactionId)
		mlc_finding_add(&findings, MLC_FINDING_PREPARED, SUBJECT,
						psprintf("No statement %s gets a hit until the prepared transaction %u is committed or rolled back.",
								 all ? "of this database" : "that reads what it has written", xid),
						psprintf("SELECT * FROM pg_prepared_xacts WHERE transaction = '%u';", xid));
	if (history && mlc_history_sum(history, WINDOW, &sum) > 0 &&
		sum.spent_ms - sum.saved_ms > LOSS_MS * (mlc_alert_is_raised(history, MLC_FINDING_LOSS, SUBJECT) ? 0.8 : 1))
		mlc_finding_add(&findings, MLC_FINDING_LOSS, SUBJECT,
						psprintf("Within the last minute the result cache has cost %.0f ms, and saved %.0f ms.", sum.spent_ms, sum.saved_ms),
						pstrdup("SELECT * FROM mlcache.result_payoff;"));
	return findings;
}

static void
need(List **findings, bool ok, const char *setting, const char *value, const char *detail)
{
	if (!ok)
		mlc_finding_add(findings, MLC_FINDING_UNUSED, setting, pstrdup(detail), pstrdup(mlc_patroni_setting_fix(setting, value)));
}

List *
mlc_serving_settings(void)
{
	List	   *findings = NIL;

	if (!mlc_config_apply())
		return NIL;
	need(&findings, pgstat_track_counts, "track_counts", "on", "Without track_counts every write invalidates all cached results.");
	need(&findings, mlc_l1_size > 0, "mlcache.l1_size", "32768", "There is no memory for results, since mlcache.l1_size is 0.");
	if (DefaultXactIsoLevel == XACT_SERIALIZABLE)
		mlc_finding_add(&findings, MLC_FINDING_UNUSED, "default_transaction_isolation",
						pstrdup("Transactions are SERIALIZABLE by default, and those get no hits."),
						pstrdup("SET default_transaction_isolation = 'repeatable read'; -- in the sessions for which that is enough"));
	return findings;
}

void
mlc_serving_totals(Oid dbid, MlcTotals *totals)
{
	uint64		results[MLC_SHAPE_COUNTERS];
	uint64		writing = mlc_shapes_totals(dbid, results);

	totals->result_hits = results[MLC_SHAPE_HITS];
	totals->result_misses = results[MLC_SHAPE_MISSES] + results[MLC_SHAPE_SKIPPED];
	totals->saved_ns = results[MLC_SHAPE_SAVED];
	totals->spent_ns = results[MLC_SHAPE_SPENT] + results[MLC_SHAPE_RECHECKING] + writing;
}
