/*-------------------------------------------------------------------------
 *
 * commit/concern.h
 *	  What a transaction leaves for the relay to do.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_CONCERN_H
#define MLC_COMMIT_CONCERN_H

#include "postgres.h"

/* In ascending order.  A transaction has the highest of its parts. */
typedef enum MlcConcern
{
	MLC_CONCERN_NONE,			/* it changes nothing that is cached */
	MLC_CONCERN_KEYS,			/* only keys that it is going to mark */
	MLC_CONCERN_RELAY			/* reads show it only once it is delivered */
} MlcConcern;

/* The transaction concerns a cache, other than by writing rows. */
extern void mlc_concern_note(MlcConcern part);

/* During the commit: it changes keys of this rule, and so concerns only that rule's servers. */
extern void mlc_concern_note_rule(int32 id, MlcConcern part);

/* A statement has written rows. */
extern void mlc_concern_rows_written(void);

/* Adds the tables that the transaction has written, if anybody is going to ask. */
extern void mlc_concern_before_commit(void);

/* Its marks stood until the commit was visible, and are released; or it needs none. */
extern void mlc_concern_marked(void);

/* Is the transaction known to concern a cache? */
extern bool mlc_concern_any(void);

/* Is it known to concern none?  Callable at commit. */
extern bool mlc_concern_is_none(void);

/* Do all guarded reads show this commit without the relay? */
extern bool mlc_concern_is_settled(void);

/* The only server that a waiting commit concerns, or else MLC_ALL_SERVERS. */
extern Oid	mlc_concern_server(void);

extern void mlc_concern_end(void);

#endif							/* MLC_COMMIT_CONCERN_H */
