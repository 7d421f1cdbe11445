/*-------------------------------------------------------------------------
 *
 * base/guc.h
 *	  The settings.  Units are in the GUC flags, never in the names.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_GUC_H
#define MLC_BASE_GUC_H

#include "postgres.h"

extern int	mlc_weak_window;	/* ms */
extern int	mlc_redelivery_window;	/* ms */
extern int	mlc_slot_max_dead_rows; /* -1: no limit */
extern int	mlc_read_set_timeout;	/* ms; 0: no limit */
extern int	mlc_slot_max_retained;	/* MB; -1: no limit */
extern int	mlc_site_grace;		/* s */
extern int	mlc_site_audit_interval;	/* s; 0: never */
extern int	mlc_relay_work_mem; /* kB */
extern int	mlc_purge_threshold;
extern int	mlc_capture_work_mem;	/* kB */
extern int	mlc_purge_roster_size;	/* blocks */
extern int	mlc_quarantine_max_keys;
extern bool mlc_standby_l1;
extern bool mlc_standby_l1_eventual;
extern int	mlc_standby_wait;	/* ms */
extern int	mlc_hold_time;		/* ms */
extern int	mlc_near_directory_size;	/* kB */
extern bool mlc_group_commit;
extern bool mlc_result_cache;
extern int	mlc_result_max_age; /* ms */
extern int	mlc_reconnect_max;	/* ms */
extern int	mlc_redis_spin;		/* us; 0: off */
extern int	mlc_max_value_size; /* kB */
extern int	mlc_negative_ttl;	/* ms */
extern int	mlc_lease_timeout;	/* ms */
extern int	mlc_lease_wait;		/* ms */
extern bool mlc_synchronous_apply;
extern int	mlc_synchronous_apply_timeout;	/* ms */
extern int	mlc_l1_size;		/* kB; 0: off */
extern int	mlc_read_set_size;	/* kB */
extern int	mlc_max_hot_keys;	/* 0: none are counted */
extern bool mlc_warm_on_start;
extern int	mlc_refresh_timeout;	/* ms */
extern int	mlc_flush_interval; /* ms */
extern int	mlc_flush_interval_max; /* ms */
extern int	mlc_merge_queue_limit;
extern int	mlc_buffer_keys;
extern int	mlc_buffer_size;	/* kB */
extern int	mlc_document_timeout;	/* ms */
extern int	mlc_max_locks;
extern int	mlc_lock_escalation_threshold;	/* 0: never */
extern int	mlc_audit_rate;		/* keys a second; 0: no auditor */
extern int	mlc_audit_timeout;	/* ms */
extern bool mlc_relay_enabled;
extern bool mlc_failover_slot;
extern bool mlc_monitor_enabled;
extern int	mlc_alert_lag;		/* ms; 0: off */
extern int	mlc_alert_retained; /* MB; 0: off */
extern double mlc_alert_hit_ratio;	/* 0: off */
extern int	mlc_alert_memory;	/* %; 0: off */
extern int	mlc_alert_clock;	/* ms; 0: off */
extern int	mlc_alert_pause;	/* ms */
extern char *mlc_fault_points;

/* Defines the settings and reserves the prefix.  From _PG_init only. */
extern void mlc_guc_define(void);

/* A client that asks for reports may turn mlcache.synchronous_apply on, below any SET of its own. */
extern bool mlc_synchronous_asked;
extern bool mlc_guc_synchronous_is_set(void);

/* NULL if this session has no setting of that name, in any case.  Looks through all settings. */
extern const struct config_generic *mlc_guc_find(const char *name);

/* Has somebody set it, if only to its default value? */
extern bool mlc_guc_purge_threshold_is_set(void);

/* Sets what any user may set, until the current nest level of settings ends. */
extern void mlc_guc_pin(const char *name, const char *value);

static inline bool
mlc_guc_commits_wait(void)
{
	return mlc_synchronous_apply || (mlc_synchronous_asked && !mlc_guc_synchronous_is_set());
}

#endif							/* MLC_BASE_GUC_H */
