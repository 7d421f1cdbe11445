/*-------------------------------------------------------------------------
 *
 * delivery/remote/upstream.h
 *	  The primaries that are followed, in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_UPSTREAM_H
#define MLC_REMOTE_UPSTREAM_H

#include "postgres.h"

#include "base/fault.h"
#include "base/process.h"
#include "model/rule.h"
#include "nodes/pg_list.h"

#define MLC_MAX_UPSTREAMS 16

/* A limit that tests can divide. */
#define MLC_UPSTREAM_LIMIT(value, by) (MLC_FAULT_SKIP("remote-low-limits") ? (value) / (by) : (value))

/* ms by which a stream may be behind without a finding or a purge. */
#define MLC_UPSTREAM_TOO_LATE (MLC_FAULT_SKIP("remote-soon-late") ? 1000 : 10000)

/* Purges for one cause, with a pause that doubles while they keep coming. */
typedef struct MlcPurgePace
{
	int64		last_at;
	int			pause;			/* ms; 0: there has been none */
} MlcPurgePace;

extern bool mlc_pace_allows(const MlcPurgePace *pace);
extern void mlc_pace_note(MlcPurgePace *pace);

/* A foreign server, with the role whose user mapping logs in.  Times are of mlc_clock_ms(). */
typedef struct MlcUpstream
{
	Oid			dbid;			/* InvalidOid: the entry is free */
	Oid			serverid;
	Oid			owner;
	bool		wanted;
	int64		listed_at;
	int64		fresh_at;		/* the relay has all commits until then; 0:
								 * there is no stream */
	MlcPurgePace streams;		/* each begins with a purge */
	char		reason[512];	/* why it is not fresh, or "" */
	char		advice[512];
} MlcUpstream;

/* From _PG_init. */
extern void mlc_upstream_init(void);

/* The server of a rule's foreign table, or InvalidOid for any other rule. */
extern Oid	mlc_upstream_server_of(const MlcRule *rule);

/* For the relay, with all rules of its database. */
extern void mlc_upstream_list(List *rules);

/* For the launcher. */
extern MlcWant mlc_upstream_wanted(MlcDemand *demand);

/* A copy of an entry. */
extern MlcUpstream mlc_upstream_read(int number);

/* Raises 53400 if the login has no entry and none is free. */
extern void mlc_upstream_check_room(Oid serverid, Oid owner);

/* For the reader: a stream has begun with its purge, has come so far, or (0) has ended. */
extern void mlc_upstream_begun(int number);
extern void mlc_upstream_set_fresh(int number, int64 fresh_at);

/* Keeps two sentences for health(). */
extern void mlc_upstream_explain(int number, const char *reason, const char *advice);

/* The detail of a finding if keys of this database may be stale, or else NULL.  An alert allows for a start. */
extern char *mlc_upstream_gap(const MlcUpstream *upstream, bool for_alert);

#endif							/* MLC_REMOTE_UPSTREAM_H */
