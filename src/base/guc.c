/*-------------------------------------------------------------------------
 *
 * base/guc.c
 *	  The settings of mlcache.
 *
 * One place defines them all; the modules read the variables.  Settings that
 * workers read are PGC_SIGHUP, so that a reload is enough.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>

#include "base/compat.h"
#include "base/delays.h"
#include "base/guc.h"
#include "miscadmin.h"
#include "utils/guc_tables.h"

int			mlc_weak_window = 500;
int			mlc_read_set_timeout = 5000;
int			mlc_redelivery_window = 60000;
int			mlc_slot_max_dead_rows = 2000;
int			mlc_slot_max_retained = 16384;
int			mlc_site_grace = 600;
int			mlc_site_audit_interval = 0;
int			mlc_relay_work_mem = 65536;
int			mlc_purge_threshold = 50000;
int			mlc_capture_work_mem = 65536;
int			mlc_purge_roster_size = 32 * 1024 * 1024 / BLCKSZ;
int			mlc_quarantine_max_keys = 10000;
bool		mlc_standby_l1 = true;
bool		mlc_standby_l1_eventual = false;
int			mlc_standby_wait = 3000;
int			mlc_hold_time = 1000;
int			mlc_near_directory_size = 65536;
bool		mlc_group_commit = true;
bool		mlc_result_cache = true;
int			mlc_result_max_age = 0;
int			mlc_reconnect_max = 2000;
int			mlc_redis_spin = 100;
int			mlc_max_value_size = 511 * 1024;
int			mlc_negative_ttl = 30000;
int			mlc_lease_timeout = 5000;
int			mlc_lease_wait = 100;
bool		mlc_synchronous_apply = false;
bool		mlc_synchronous_asked = false;
int			mlc_synchronous_apply_timeout = 1000;
int			mlc_l1_size = 32768;
int			mlc_read_set_size = 65536;
int			mlc_max_hot_keys = 4096;
int			mlc_refresh_timeout = 1000;
int			mlc_document_timeout = 500;
int			mlc_flush_interval = 100;
int			mlc_flush_interval_max = 2000;
int			mlc_merge_queue_limit = 1000000;
int			mlc_buffer_keys = 0;
int			mlc_buffer_size = 32768;
int			mlc_max_locks = 1024;
int			mlc_lock_escalation_threshold = 100;
int			mlc_audit_timeout = 10000;
int			mlc_audit_rate = 0;
bool		mlc_relay_enabled = true;
bool		mlc_failover_slot = false;
bool		mlc_warm_on_start = false;
bool		mlc_monitor_enabled = true;
int			mlc_alert_lag = 10000;
int			mlc_alert_retained = 4096;
double		mlc_alert_hit_ratio = 0.9;
int			mlc_alert_memory = 80;
int			mlc_alert_clock = 1000;
int			mlc_alert_pause = 60000;
char	   *mlc_fault_points = NULL;

/* From where on health() and the monitor complain. */
static void
define_alerts(void)
{
	DefineCustomIntVariable("mlcache.alert_lag",
							"How old a change may be that a server has not applied.",
							"0 turns this alert off.",
							&mlc_alert_lag, 10000, 0, PG_INT32_MAX,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.alert_retained",
							"How much WAL the slot may hold.",
							"0 turns this alert off.",
							&mlc_alert_retained, 4096, 0, MAX_KILOBYTES,
							PGC_SIGHUP, GUC_UNIT_MB, NULL, NULL, NULL);

	DefineCustomRealVariable("mlcache.alert_hit_ratio",
							 "The share of reads that the caches should answer.",
							 "0 turns this alert off.",
							 &mlc_alert_hit_ratio, 0.9, 0, 1,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.alert_memory",
							"How much of its maxmemory a Redis may use, in percent.",
							"0 turns this alert off.",
							&mlc_alert_memory, 80, 0, 100,
							PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.alert_clock",
							"By how much the clock of a Redis may jump against that of this server.",
							"0 turns this alert off.",
							&mlc_alert_clock, 1000, 0, PG_INT32_MAX,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.alert_pause",
							"The shortest time from the end of an alert to its next beginning.",
							NULL,
							&mlc_alert_pause, 60000, 0, PG_INT32_MAX,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}

const struct config_generic *
mlc_guc_find(const char *name)
{
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);

	for (int i = 0; i < count; i++)
		if (pg_strcasecmp(all[i]->name, name) == 0)
			return all[i];
	return NULL;
}

void
mlc_guc_pin(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

bool
mlc_guc_purge_threshold_is_set(void)
{
	static const struct config_generic *setting = NULL;

	if (setting == NULL)
		setting = mlc_guc_find("mlcache.purge_threshold");
	return setting->source != PGC_S_DEFAULT;
}

bool
mlc_guc_synchronous_is_set(void)
{
	static const struct config_generic *setting = NULL;

	if (setting == NULL)
		setting = mlc_guc_find("mlcache.synchronous_apply");
	return setting && setting->source == PGC_S_SESSION;
}

static const char *
show_synchronous_apply(void)
{
	return mlc_guc_commits_wait() ? "on" : "off";
}

void
mlc_guc_define(void)
{
	DefineCustomIntVariable("mlcache.weak_window",
							"How long the relay may hold back changes of weak rules.",
							"Changes of one key within the window become one message. Less than one second.",
							&mlc_weak_window, 500, 0, 999,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.flush_interval",
							"How long merged changes add up before they are applied to their tables.",
							NULL,
							&mlc_flush_interval, 100, 1, 86400000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.flush_interval_max",
							"How long changes may add up in a Redis that keeps getting them for the same keys.",
							"With 0 they are applied every mlcache.flush_interval.",
							&mlc_flush_interval_max, 2000, 0, 86400000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.merge_queue_limit",
							"How many changes may wait in the queue of mlcache.merge().",
							"Past it mlcache.merge() updates the row itself.",
							&mlc_merge_queue_limit, 1000000, 0, PG_INT32_MAX,
							PGC_SUSET, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.buffer_keys",
							"How many keys may have changes pending in one Redis.",
							"Past it mlc_merge answers \"full\". With 0 Redis takes no changes.",
							&mlc_buffer_keys, 0, 0, PG_INT32_MAX,
							PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.buffer_size",
							"How much memory the changes that are pending in one Redis may take.",
							"Past it mlc_merge answers \"full\".",
							&mlc_buffer_size, 32768, 1, 524288,
							PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.read_set_timeout",
							"How long cached values are served while the relay is away or behind.",
							"Keys of strong rules and values of mlcache.set() are exempt. 0 means no limit.",
							&mlc_read_set_timeout, 5000, 0, 86400000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.redelivery_window",
							"How long the slot is kept behind what has been applied.",
							"A Redis that fails over to a replica lacking its last writes is caught up from this window; a longer gap means a purge.",
							&mlc_redelivery_window, 60000, 0, 86400000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.slot_max_dead_rows",
							"How many dead rows of catalogs the slot may keep for its redelivery window.",
							"Past it the window begins anew. -1 means no limit.",
							&mlc_slot_max_dead_rows, 2000, -1, PG_INT32_MAX,
							PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.slot_max_retained",
							"How much WAL the slot may hold for a Redis that is away.",
							"Past it the server is given up and purged when it returns. -1 means no limit.",
							&mlc_slot_max_retained, 16384, -1, MAX_KILOBYTES,
							PGC_SIGHUP, GUC_UNIT_MB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.site_grace",
							"How long batches and stamps are kept for a site that is not known yet.",
							NULL,
							&mlc_site_grace, 600, 0, 30 * 86400,
							PGC_SIGHUP, GUC_UNIT_S, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.site_audit_interval",
							"How often each shared table is compared with the other sites.",
							"0 means never.",
							&mlc_site_audit_interval, 0, 0, 365 * 86400,
							PGC_SIGHUP, GUC_UNIT_S, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.relay_work_mem",
							"Memory the relay may use for the events of one transaction.",
							"Past it the rule with the largest share is purged.",
							&mlc_relay_work_mem, 65536, 1024, MAX_KILOBYTES,
							PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.purge_threshold",
							"How many changes of one transaction the relay delivers one by one.",
							"Past it the rule with the most changes is purged, so that later commits need not wait. Unless it is set, up to 250,000 removals or 60,000 values are delivered.",
							&mlc_purge_threshold, 50000, 1, PG_INT32_MAX,
							PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.capture_work_mem",
							"Memory a transaction may use for the keys that triggers collect.",
							"Past it the transaction invalidates whole rules instead of single keys.",
							&mlc_capture_work_mem, 65536, 64, MAX_KILOBYTES,
							PGC_USERSET, GUC_UNIT_KB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.purge_roster_size",
							"Size of the largest table whose rows are read to speed up a purge.",
							"The entries of larger tables are found by a scan of Redis.",
							&mlc_purge_roster_size, 32 * 1024 * 1024 / BLCKSZ, 0, PG_INT32_MAX,
							PGC_USERSET, GUC_UNIT_BLOCKS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.quarantine_max_keys",
							"How many keys of a strong rule a commit puts under quarantine one by one.",
							"Past it the server as a whole serves nobody until the relay has caught up.",
							&mlc_quarantine_max_keys, 10000, 0, PG_INT32_MAX,
							PGC_USERSET, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.standby_l1",
							 "Makes the L1 of a standby a near cache.",
							 "Strong commits on the primary then wait for it when it holds their keys.",
							 &mlc_standby_l1, true,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.standby_l1_eventual",
							 "Lets the L1 of a standby keep eventual and weak keys by the stream.",
							 "It hears of a change a moment after Redis has applied it.",
							 &mlc_standby_l1_eventual, false,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("mlcache.standby_wait",
							"How long a standby tries to load a strong key that is not cached.",
							"After that the read is an error.",
							&mlc_standby_wait, 3000, 0, PG_INT32_MAX,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.hold_time",
							"How long a near cache may use its copies of strong keys without asking again.",
							"A cache that stops answering delays commits by this much, once. 0 grants no holds.",
							&mlc_hold_time, 1000, 0, 60000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.near_directory_size",
							"Memory of each Redis for remembering which near cache holds which key.",
							"Past it the cache with the most keys has to drop some.",
							&mlc_near_directory_size, 65536, 16, MAX_KILOBYTES,
							PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.reconnect_max",
							"Longest pause between two attempts to reach a Redis.",
							NULL,
							&mlc_reconnect_max, 2000, 10, 60000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.group_commit",
							 "Lets strong commits of one moment share their calls to Redis.",
							 NULL,
							 &mlc_group_commit, true,
							 PGC_USERSET, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.result_cache",
							 "Lets this session use the result cache, where mlcache.cache_results() has turned it on.",
							 "Its writes are followed either way.",
							 &mlc_result_cache, true,
							 PGC_USERSET, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.result_max_age",
							"For how long the result cache may leave out the writes of others, and the clock.",
							"0 keeps every result exact. Rights, DDL and the session's own writes always show.",
							&mlc_result_max_age, 0, 0, INT_MAX,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.redis_spin",
							"How long to look for an answer of Redis before sleeping, in microseconds.",
							"Not done where it does not pay. 0 turns it off.",
							&mlc_redis_spin, 100, 0, 1000,
							PGC_USERSET, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.max_value_size",
							"The largest value that is sent to Redis.",
							"A larger one is left out of the cache, and health() names its key.",
							&mlc_max_value_size, 511 * 1024, 1, 511 * 1024,
							PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.negative_ttl",
							"How long it is remembered that there is no row, where the rule does not say.",
							NULL,
							&mlc_negative_ttl, 30000, 1, PG_INT32_MAX,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.lease_timeout",
							"How long a reader that loads a row may take to fill the cache with it.",
							"Past it another reader may load. If it is set, the fill is then refused.",
							&mlc_lease_timeout, 5000, 1, 3600000,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.lease_wait",
							"How long a read waits for another reader to fill the cache.",
							"Past it the row is read, and nothing is cached. 0 means not to wait. Unless it is set, slow loads are waited for longer.",
							&mlc_lease_wait, 100, 0, 3600000,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.synchronous_apply",
							 "Makes COMMIT return only when guarded reads show its changes.",
							 NULL,
							 &mlc_synchronous_apply, false,
							 PGC_USERSET, 0, NULL, NULL, show_synchronous_apply);

	DefineCustomIntVariable("mlcache.synchronous_apply_timeout",
							"How long a commit waits until its changes are applied.",
							"Past it COMMIT returns with a warning.",
							&mlc_synchronous_apply_timeout, 1000, 1, 3600000,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	/* a setting of the server's start cannot be defined after it */
	if (process_shared_preload_libraries_in_progress)
		DefineCustomIntVariable("mlcache.l1_size",
								"Shared memory for the cache within this server.",
								"0 turns it off: every read asks Redis.",
								&mlc_l1_size, 32768, 0, MAX_KILOBYTES,
								PGC_POSTMASTER, GUC_UNIT_KB, NULL, NULL, NULL);

	if (process_shared_preload_libraries_in_progress)
		DefineCustomIntVariable("mlcache.read_set_size",
								"Shared memory for the tags of cached queries and recordings.",
								"When it is full, the oldest are removed from the cache. 0 means that none is cached.",
								&mlc_read_set_size, 65536, 0, MAX_KILOBYTES,
								PGC_POSTMASTER, GUC_UNIT_KB, NULL, NULL, NULL);

	if (process_shared_preload_libraries_in_progress)
		DefineCustomIntVariable("mlcache.max_hot_keys",
								"How many keys can be told apart when counting which are read most.",
								"A power of two, else the next one below. 0 means that none are counted.",
								&mlc_max_hot_keys, 4096, 0, 1048576,
								PGC_POSTMASTER, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.warm_on_start",
							 "Fills the keys that were hot before, when the server has started.",
							 NULL,
							 &mlc_warm_on_start, false,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.document_timeout",
							"How long the relay may look up which keys of attached queries the changed rows affect.",
							"All pending lookups share this time. Past it, all keys of the slow queries are invalidated.",
							&mlc_document_timeout, 500, 1, 600000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.refresh_timeout",
							"How long a loader may take when a key is refreshed.",
							"The relay delivers nothing meanwhile; a value that takes longer is loaded by its next reader.",
							&mlc_refresh_timeout, 1000, 1, 4000,
							PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);

	if (process_shared_preload_libraries_in_progress)
		DefineCustomIntVariable("mlcache.max_locks",
								"How many locks the sessions of this server can hold at a time.",
								NULL,
								&mlc_max_locks, 1024, 16, 1000000,
								PGC_POSTMASTER, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.lock_escalation_threshold",
							"How many locks below one path a session may hold before it takes the path itself.",
							"0 means never to escalate.",
							&mlc_lock_escalation_threshold, 100, 0, 1000000,
							PGC_USERSET, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.audit_rate",
							"How many cached copies a second the auditor compares with their rows.",
							"It also measures how long commits take to reach Redis. 0 means no auditor.",
							&mlc_audit_rate, 0, 0, 100000,
							PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomIntVariable("mlcache.audit_timeout",
							"How long an audit waits for the relay before it leaves a difference unsettled.",
							NULL,
							&mlc_audit_timeout, 10000, 0, 3600000,
							PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.relay_enabled",
							 "Runs a relay in every database that has rules.",
							 NULL,
							 &mlc_relay_enabled, true,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.failover_slot",
							 "Lets standbys synchronize the slot, for the case that they are promoted.",
							 "PostgreSQL 17 and later; it has no effect before.",
							 &mlc_failover_slot, false,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	DefineCustomBoolVariable("mlcache.monitor_enabled",
							 "Runs a monitor beside each relay, and samples the result cache.",
							 "It remembers how things went, and raises alerts.",
							 &mlc_monitor_enabled, true,
							 PGC_SIGHUP, 0, NULL, NULL, NULL);

	define_alerts();
	mlc_delays_define();

	DefineCustomStringVariable("mlcache.fault_points",
							   "Named stop points for tests.",
							   "A comma-separated list of name=action; actions are wait, error, exit, kill and skip.",
							   &mlc_fault_points, "",
							   PGC_SUSET, GUC_NOT_IN_SAMPLE | GUC_NO_SHOW_ALL,
							   NULL, NULL, NULL);

	MarkGUCPrefixReserved("mlcache");
}
