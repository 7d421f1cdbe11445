/*-------------------------------------------------------------------------
 *
 * shm/trouble.h
 *	  Problems that any process reports, for health() and the alerts to show.
 *
 * A problem is identified by its database, its kind (base/findinglist.h) and its
 * subject.  Nothing survives a restart of PostgreSQL, so whoever watches a
 * lasting condition reports it each time it is seen.
 *
 * Reporting and clearing do not allocate, raise errors or need a transaction,
 * so they may be called from commit callbacks and during decoding.  They do
 * nothing when the library is not preloaded.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_TROUBLE_H
#define MLC_SHM_TROUBLE_H

#include "postgres.h"

#include "base/finding.h"
#include "datatype/timestamp.h"
#include "nodes/pg_list.h"

typedef struct MlcTrouble
{
	Oid			dbid;			/* InvalidOid: it concerns all databases */
	MlcFindingKind kind;
	uint64		identity;		/* a hash of the subject before it was cut */
	int64		count;			/* reports; 0: this place is free */
	TimestampTz first_at;
	TimestampTz last_at;
	char		subject[256];
	char		detail[512];	/* sentences */
	char		advice[512];	/* the line to type */
} MlcTrouble;

/* From _PG_init. */
extern void mlc_trouble_init(void);

/*
 * Records a problem, or counts it again and replaces its detail and advice.
 * Texts that are too long are cut.  Returns true if the problem was not in the
 * table, which is the moment to log it.
 */
extern bool mlc_trouble_report(Oid dbid, MlcFindingKind kind,
							   const char *subject, const char *detail,
							   const char *advice);

/*
 * Ends a problem, or with a NULL subject all of that kind in the database.
 * Takes no lock while there is no problem of the kind, so it may be called
 * after every success.
 */
extern void mlc_trouble_clear(Oid dbid, MlcFindingKind kind,
							  const char *subject);

/* May any database have a problem of this kind?  Takes no lock. */
extern bool mlc_trouble_any(MlcFindingKind kind);

/* Ends all problems of a database. */
extern void mlc_trouble_forget(Oid dbid);

/*
 * Returns copies (MlcTrouble) of the problems of this database in the current
 * context, those of one kind next to each other.  Bytes that are not valid in
 * the database's encoding are replaced by question marks.
 */
extern List *mlc_trouble_list(void);

#endif							/* MLC_SHM_TROUBLE_H */
