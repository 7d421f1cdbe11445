/*-------------------------------------------------------------------------
 *
 * delivery/remote/wal2json.h
 *	  From a message of wal2json to the keys that it deletes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_WAL2JSON_H
#define MLC_REMOTE_WAL2JSON_H

#include "postgres.h"

#include "delivery/remote/tables.h"
#include "utils/hsearch.h"

/* What is to be read from the stream. */
typedef struct MlcSelection
{
	List	   *followed;
	HTAB	   *by_leaf;
	char	   *tables;			/* wal2json's filter, escaped for a literal */
	int			encoding;		/* of the primary, and so of its messages */
} MlcSelection;

extern MlcSelection *mlc_wal2json_select(List *followed, int encoding);

/*
 * Adds the keys of a change to this transaction, and returns its xid if it has one.  A rule
 * whose keys cannot be told gets the reason in its field unreadable.
 */
extern TransactionId mlc_wal2json_take(const MlcSelection *selection, char *message, int len);

#endif							/* MLC_REMOTE_WAL2JSON_H */
