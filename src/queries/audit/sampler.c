/*-------------------------------------------------------------------------
 *
 * queries/audit/sampler.c
 *	  History and alerts for databases that have the result cache and no relay.
 *
 * A monitor would take a worker process for each of them, also on every standby.  All that it would
 * look at lies in shared memory, so the launcher takes the samples.  Only when an alert is to begin or
 * end does it start a worker in the database, the alerter, which looks once and leaves.
 *
 * Locks: one alerter runs at a time, and meanwhile the launcher leaves all alerts alone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/health/alert.h"
#include "audit/health/health.h"
#include "audit/health/totals.h"
#include "base/clock.h"
#include "base/guc.h"
#include "base/process.h"
#include "queries/audit/sampler.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "utils/timestamp.h"

#define TICK 1000				/* ms */
#define TRIES 5					/* a standby does not tell us when a database
								 * is dropped */

static MlcTotals totals[MLC_SAMPLED];

/* Frees the histories that are no longer needed, and gives free ones to databases that lack one. */
static void
assign_histories(void)
{
	List	   *databases = mlc_monitor_enabled ? mlc_mode_databases() : NIL;

	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (mlc_shared->relays[i].wanted)
			databases = list_delete_oid(databases, mlc_shared->relays[i].dbid);
	for (int i = 0; i < MLC_SAMPLED; i++)
	{
		MlcHistory *history = mlc_history_sampled(i);

		if (!list_member_oid(databases, history->dbid))
			history->dbid = InvalidOid;
		databases = list_delete_oid(databases, history->dbid);
	}
	for (int i = 0; i < MLC_SAMPLED && databases != NIL; i++)
	{
		if (OidIsValid(mlc_history_sampled(i)->dbid))
			continue;
		mlc_totals_read(llast_oid(databases), &totals[i]);
		mlc_history_assign(mlc_history_sampled(i), llast_oid(databases));
		databases = list_delete_last(databases);
	}
}

void
mlc_sampler_tend(void)
{
	static BackgroundWorkerHandle *alerter = NULL;
	static int64 sampled = 0;
	int64		tick = mlc_clock_ms() / TICK;

	if (alerter == NULL || !mlc_process_runs(&alerter))
		assign_histories();
	for (int i = 0; i < MLC_SAMPLED && tick != sampled; i++)
	{
		MlcHistory *history = mlc_history_sampled(i);
		MlcSample	sample = {.retained_mb = -1,.apply_p50 = -1,.apply_p99 = -1};

		if (!OidIsValid(history->dbid))
			continue;
		sample.at = GetCurrentTimestamp();
		mlc_totals_advance(history->dbid, &totals[i], &sample);
		mlc_history_add(history, &sample);
		if (alerter != NULL || history->unanswered >= TRIES || !mlc_alert_is_due(history, mlc_health_check_sampled(history)))
			continue;
		history->unanswered++;
		if (!mlc_process_start("mlcache alerter", "mlc_alerter_main", history->dbid, Int32GetDatum(i), &alerter))
			history->unanswered--;
	}
	sampled = tick;
}

void
mlc_alerter_main(Datum arg)
{
	MlcHistory *history = mlc_history_sampled(DatumGetInt32(arg));

	mlc_process_connect(history->dbid);
	StartTransactionCommand();
	mlc_alert_update(history, mlc_health_check_sampled(history));
	CommitTransactionCommand();
	history->unanswered = 0;
}
