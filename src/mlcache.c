/*-------------------------------------------------------------------------
 *
 * mlcache.c
 *	  Where the library begins: settings, shared memory, hooks, workers.
 *
 * Without preloading the library still loads, so that CREATE EXTENSION and
 * check_setup() can tell what is missing; everything else then says so.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/consistency.h"
#include "audit/health/history.h"
#include "base/compat.h"
#include "base/guc.h"
#include "writeback/buffer/taken.h"
#include "commit/xact.h"
#include "fmgr.h"
#include "hooks.h"
#include "http/edges.h"
#include "l1/heat.h"
#include "l1/partition.h"
#include "launch/launcher.h"
#include "lock/registry.h"
#include "writeback/merge/flush.h"
#include "miscadmin.h"
#include "near/grace.h"
#include "near/holds.h"
#include "near/standby.h"
#include "queries/recording/recheck/ring.h"
#include "queries/report/report.h"
#include "queries/resultcache/incremental/account.h"
#include "queries/resultcache/incremental/maintain.h"
#include "queries/resultcache/invalidate/column_hints.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/replay.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "queries/resultcache/invalidate/wal_rows.h"
#include "queries/resultcache/invalidate/wal_tags.h"
#include "queries/resultcache/results/verify.h"
#include "queries/resultcache/stats/key_diff.h"
#include "queries/resultcache/stats/shapes.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/validated.h"
#include "queries/shared/directory.h"
#include "queries/shared/parallel.h"
#include "queries/shared/queries.h"
#include "queries/shared/samples.h"
#include "read/flight.h"
#include "redis/claim.h"
#include "redis/hosts.h"
#include "delivery/remote/upstream.h"
#include "rule/opaque.h"
#include "shm/commits.h"
#include "shm/durable.h"
#include "shm/grants.h"
#include "shm/lanes.h"
#include "shm/progress.h"
#include "shm/reloads.h"
#include "shm/segment.h"
#include "shm/stats.h"
#include "shm/trouble.h"
#include "writeback/site/dropped.h"
#include "writeback/site/pages.h"
#include "writeback/site/pause.h"

PG_MODULE_MAGIC;

void		_PG_init(void);

void
_PG_init(void)
{
	mlc_opaque_define_setting();
	mlc_verify_define_setting();
	mlc_maintain_define_setting();
	mlc_wal_rows_define_setting();
	mlc_guc_define();
	mlc_hooks_install();
	if (!process_shared_preload_libraries_in_progress)
		return;
	mlc_segment_init();
	mlc_stats_init();
	mlc_queries_init();
	mlc_samples_init();
	mlc_history_init();
	mlc_trouble_init();
	mlc_l1_init();
	mlc_flight_init();
	mlc_commits_init();
	mlc_durable_init();
	mlc_lanes_init();
	mlc_grants_init();
	mlc_holds_init();
	mlc_grace_init();
	mlc_standby_init();
	mlc_edges_init();
	mlc_heat_init();
	mlc_flush_init();
	mlc_pages_init();
	mlc_pause_init();
	mlc_taken_init();
	mlc_hosts_init();
	mlc_claim_init();
	mlc_progress_init();
	mlc_consistency_init();
	mlc_directory_init();
	mlc_reloads_init();
	mlc_upstream_init();
	mlc_xact_init();
	mlc_dropped_init();
	mlc_registry_init();
	mlc_stamps_init();
	mlc_hints_init();
	mlc_ring_init();
	mlc_parallel_init();
	mlc_validated_init();
	mlc_verify_init();
	mlc_account_init();
	mlc_twophase_init();
	mlc_mode_init();
	mlc_wal_tags_init();
	mlc_replay_init();
	mlc_shapes_init();
	mlc_key_diff_init();
	mlc_key_init();
	mlc_report_init();
	mlc_launcher_register();
}
