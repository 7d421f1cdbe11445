/*-------------------------------------------------------------------------
 *
 * near/recall.h
 *	  A strong commit waits until no near cache can use an old copy of its keys.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_RECALL_H
#define MLC_NEAR_RECALL_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/conn.h"

/* What one server has answered to a commit.  All zero at first. */
typedef struct MlcRecall
{
	bool		answered;
	int64		directory;		/* that gave all of the answers; 0: none did */
	int64		longest;		/* ms that the holds may last, as Redis sees
								 * it */
	List	   *holders;		/* of MlcHolder */
} MlcRecall;

/*
 * Takes in an answer to a quarantine or a closing.  One that names a directory
 * is turned into the integer that it stands for.  Allocates in the current
 * context.
 */
extern void mlc_recall_note(MlcRecall *recall, MlcReply *reply);

/* The same for an answer that this directory (0: none) knows of no holder. */
extern void mlc_recall_note_unheld(MlcRecall *recall, int64 directory);

/*
 * Waits for the holders.  To be called once no Redis of the server can give the
 * old values any more.  Does nothing if the server has not answered, and sends no
 * command.  Interruptible.
 */
extern void mlc_recall_await(Oid serverid, MlcRecall *recall);

#endif							/* MLC_NEAR_RECALL_H */
