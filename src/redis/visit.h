/*-------------------------------------------------------------------------
 *
 * redis/visit.h
 *	  Files that remember which Redis servers a database has used, so that one can
 *	  still be disarmed when the catalogs have forgotten it.
 *
 * None of the functions needs a transaction.  Trouble with a file is logged and
 * costs that record only.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_VISIT_H
#define MLC_REDIS_VISIT_H

#include "postgres.h"

#include "redis/server.h"

typedef enum MlcVisitState
{
	MLC_VISIT_USED,				/* the relay keeps it coherent */
	MLC_VISIT_MOVED,			/* to be disarmed; the server's new url may
								 * lead to the same Redis */
	MLC_VISIT_LEFT,				/* to be disarmed and emptied */
	MLC_VISIT_REFUSED			/* another database was seen using it */
} MlcVisitState;

typedef struct MlcVisit
{
	Oid			dbid;
	Oid			serverid;
	uint64		place;			/* as in MlcServer */
	uint64		id;				/* random; of a refusal, the timeline */
	MlcVisitState state;
} MlcVisit;

typedef enum MlcVisitNote
{
	MLC_NOTE_JOINING,			/* of delivery/deliver/joining.c */
	MLC_NOTE_UNUSED,			/* stored records have a note here */
	MLC_NOTE_PROCESS,			/* of delivery/deliver/copied.c */
	MLC_NOTE_CLUSTER			/* of delivery/cluster/record.c */
} MlcVisitNote;

/* The records (MlcVisit) of a database, or of all for InvalidOid. */
extern List *mlc_visit_list(Oid dbid);

/* This database's record of a server in that state, or NULL. */
extern MlcVisit *mlc_visit_find(const MlcServer *server, MlcVisitState state);

/* Writes this database's record of a server durably, unless it is up to date. */
extern void mlc_visit_record(const MlcServer *server, MlcVisitState state, uint64 id);

/*
 * A text that the record of a server in use keeps for the relay.  It is empty at first, and
 * without a record.  NULL: the record is of a format that lacks it.
 */
extern char *mlc_visit_note(const MlcServer *server, MlcVisitNote kind);

/* Such a text with this beginning, from any record of this database; or NULL. */
extern char *mlc_visit_search_note(MlcVisitNote kind, const char *prefix);

/* Replaces that text durably, if there is such a record. */
extern void mlc_visit_set_note(const MlcServer *server, MlcVisitNote kind, const char *note);

/* The server as it was recorded, or NULL if the record is gone or damaged. */
extern MlcServer *mlc_visit_server(const MlcVisit *visit);

extern void mlc_visit_set_state(MlcVisit *visit, MlcVisitState state);
extern void mlc_visit_remove(const MlcVisit *visit);

/* Is something still to be done on its Redis? */
static inline bool
mlc_visit_is_over(const MlcVisit *visit)
{
	return visit->state == MLC_VISIT_MOVED || visit->state == MLC_VISIT_LEFT;
}

#endif							/* MLC_REDIS_VISIT_H */
