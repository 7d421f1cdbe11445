/*-------------------------------------------------------------------------
 *
 * audit/compare/remote.h
 *	  What a Redis has for the keys of a rule, read without leaving a trace:
 *	  no lease is taken, nothing is written.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_REMOTE_H
#define MLC_AUDIT_REMOTE_H

#include "postgres.h"

#include "audit/copy.h"
#include "redis/cursor.h"
#include "rule/rule.h"
#include "session/link.h"

#define MLC_REMOTE_PAGE 512		/* names a step of a scan looks at */
#define MLC_REMOTE_PORTION_BYTES (256 * 1024)	/* of values in one pipeline */
#define MLC_REMOTE_ASKED 4		/* questions under way at most */

typedef enum MlcQuestionKind
{
	MLC_ASK_PAGE,
	MLC_ASK_COPIES,
	MLC_ASK_GUARDS
} MlcQuestionKind;

/* What has been asked; all of it is the caller's until it is answered. */
typedef struct MlcQuestion
{
	MlcQuestionKind kind;
	MlcCopy    *copies;
	int			n;				/* of copies, or names to look at */
	MlcCursor	cursor;			/* of a page */
	const char *pattern;
} MlcQuestion;

typedef struct MlcRemote
{
	MlcLink    *link;			/* NULL: L1, which is not asked here */
	Oid			serverid;
	const char *server;			/* its name */
	int64		compared;		/* so far, for the error message */
	bool		refuses_no_touch;	/* CLIENT NO-TOUCH */

	/* the values that were read so far, for the size of the next portion */
	int64		nvalues;
	int64		value_bytes;

	/* where a server that is lost is waited for */
	int			patience;		/* ms; 0: it is not */
	char		nonce[64];		/* of the process that we read; "": no such */
	int			outages;		/* so far */
	int			restarts;		/* of those after which it was another process */
	bool		cursor_is_old;	/* of that; the scan is to begin again */
	int			nasked;
	MlcQuestion asked[MLC_REMOTE_ASKED];
} MlcRemote;

/* A step of a scan: its names. */
typedef struct MlcRemotePage
{
	size_t		n;
	MlcReply  **names;
} MlcRemotePage;

/*
 * Connects.  All of these raise the connection's own SQLSTATE (class 08) when
 * Redis cannot be reached, is lost, or answers what it should not; everything
 * is allocated in the current context.
 *
 * patience: for how many ms a server that does not answer is waited for, each
 * time.  Once it serves again what was not answered is asked again, in the
 * order in which it was; a scan begins again where the process is another one.
 */
extern void mlc_remote_open(MlcRemote *remote, MlcLink *link, int patience);

/*
 * A server itself, or the masters of a cluster.  ERROR 08001 where no node
 * tells within patience ms.
 */
extern List *mlc_remote_nodes(MlcLink *server, int patience);

/* The number of keys in its database. */
extern int64 mlc_remote_size(MlcRemote *remote);

/*
 * Asks; the answers are read in the order of the questions.  What is appended
 * is on its way after mlc_remote_flush().  Copies are asked for in portions, so
 * ask nothing else between mlc_remote_ask_copies() and mlc_remote_copies().
 */
extern void mlc_remote_ask_page(MlcRemote *remote, const MlcCursor *cursor,
								const char *pattern, int count);
extern void mlc_remote_page(MlcRemote *remote, MlcCursor *cursor, MlcRemotePage *page);
extern void mlc_remote_ask_copies(MlcRemote *remote, MlcCopy *copies, int n);
extern void mlc_remote_copies(MlcRemote *remote, MlcCopy *copies, int n);
extern void mlc_remote_ask_guards(MlcRemote *remote, MlcCopy *copies, int n);
extern int64 mlc_remote_guards(MlcRemote *remote, int n);	/* that exist */
extern void mlc_remote_flush(MlcRemote *remote);

/* For how many of these values may one pipeline ask?  At least for one, if there is any. */
extern int	mlc_remote_portion(const MlcRemote *remote, const MlcCopy *copies, int n);

/* Notes the sizes of values that have been read. */
extern void mlc_remote_note_sizes(MlcRemote *remote, const MlcCopy *copies, int n);

/* Call this before other keys are read, whose values may be much larger. */
extern void mlc_remote_forget_sizes(MlcRemote *remote);

/* The types of keys, "none" for what is not there. */
extern void mlc_remote_types(MlcRemote *remote, MlcCopy **copies, int n,
							 const char **types);

/* Sends a list of MlcCommand in one pipeline, and returns the replies, errors included. */
extern List *mlc_remote_commands(MlcRemote *remote, List *commands);

#endif							/* MLC_AUDIT_REMOTE_H */
