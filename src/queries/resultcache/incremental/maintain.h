/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/maintain.h
 *	  Decides what becomes of a slow result that writes have outdated.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_MAINTAIN_H
#define MLC_INCREMENTAL_MAINTAIN_H

#include "postgres.h"

#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/store/entry.h"

/* A lookup that has found an entry. */
typedef struct MlcMaintenance
{
	/* Set by the caller, who zeroes the rest. */
	MlcClientQuery client;
	MlcHash128	statement;		/* its key, without
								 * queries/resultcache/store/vary.h */
	uint64		shape;			/* the serial of its shape */
	int64		plain_ns;		/* the CPU time of a run */
	MlcEntryState state;

	/* Set by the caller, and replaced by a refresh. */
	MlcEntry   *entry;
	MlcHash128	key;			/* under which the entry lies */

	bool		is_refreshed;	/* the entry is the statement's result */
	bool		has_loaded;		/* it came from the tables, and is no hit */
	bool		forbids_load;	/* a load would replace a maintained result */
	MlcReasonCode offer;		/* a reason with a better cure, or none */
	MlcReasonCode obstacle;		/* why no delta has served, if known */
	const char *obstacle_names; /* for the %s of its message, if it has one */
	int64		spent_ns;		/* CPU time */
} MlcMaintenance;

/* The value of mlcache.result_incremental. */
extern bool mlc_result_incremental;

/* Defines that setting.  From _PG_init only. */
extern void mlc_maintain_define_setting(void);

/* Could a delta be much cheaper than a run of so many ns? */
extern bool mlc_maintain_is_slow(int64 running_ns);

/* Takes note of a lookup of a slow entry, and refreshes the entry if that pays. */
extern void mlc_maintain(MlcMaintenance *work);

#endif							/* MLC_INCREMENTAL_MAINTAIN_H */
