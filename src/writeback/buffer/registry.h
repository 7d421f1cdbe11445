/*-------------------------------------------------------------------------
 *
 * writeback/buffer/registry.h
 *	  The table mlcache.buffer: which buffers there are, and which writer each is.
 *
 * All of this is for the flusher, in a transaction with an active snapshot.  Results
 * are allocated in the current context.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_REGISTRY_H
#define MLC_BUFFER_REGISTRY_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "redis/server.h"

typedef struct MlcBufferRecord
{
	char	   *id;
	char	   *writer;
	uint64		place;			/* of its server */
	int			slot;			/* -1 outside a cluster */
	int64		changes;		/* that are applied or counted as lost */
	bool		open;			/* Redis may hold changes */
} MlcBufferRecord;

/* Names this database and its standbys, but no copy that was made from a dump. */
extern char *mlc_registry_lineage(void);

/* The records of this lineage that are open. */
extern List *mlc_registry_all_open(void);

/* The open ones that came with a dump or pg_upgrade.  They go by the server's name, since its place may have changed. */
extern List *mlc_registry_inherited(const MlcServer *server);

/* The record with this id, or NULL. */
extern MlcBufferRecord *mlc_registry_find(const char *id);

/* The record that an empty Redis goes on with, or NULL. */
extern MlcBufferRecord *mlc_registry_predecessor(const MlcServer *server, int slot);

/* Makes a record, with a name for its writer that no other has. */
extern MlcBufferRecord *mlc_registry_add(const char *id, const MlcServer *server, int slot,
										 int64 changes);

extern void mlc_registry_open(const char *id, const MlcServer *server);
extern void mlc_registry_close(const char *id, bool emptied);
extern void mlc_registry_account(const char *id, int64 changes);

/* Closes the server's inherited records, whose buffers were not found. */
extern void mlc_registry_close_inherited(const MlcServer *server);

/* The position of WAL that all standbys with a connection or a slot have. */
extern XLogRecPtr mlc_registry_standbys(void);

#endif							/* MLC_BUFFER_REGISTRY_H */
