/*-------------------------------------------------------------------------
 *
 * commit/marks.h
 *	  The commands of a strong commit: marks, and their end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_MARKS_H
#define MLC_COMMIT_MARKS_H

#include "postgres.h"

#include "near/recall.h"
#include "redis/calls_convoy.h"
#include "redis/command.h"
#include "session/link.h"

/*
 * Bytes of rows that a commit writes through to a server: so much goes into a
 * socket at once, and what does not is no release.
 */
#define MLC_STRONG_PAYLOADS (16 * 1024)

typedef struct MlcStrongKey
{
	const char *key;
	uint32		len;
	uint32		payloadlen;
	const char *payload;		/* the row; NULL: the key is only released */
	int64		ttl;			/* ms; 0: none */
} MlcStrongKey;

/* What the transaction changed under one strong rule. */
typedef struct MlcStrongRule
{
	int32		id;
	int			nservers;		/* 0: all */
	char	  **servers;
	bool		degrade;		/* on_unreachable */
	bool		all;			/* the whole rule, not keys */
	bool		servers_too;	/* with all: whatever else its servers hold */
	int			nkeys;
	MlcStrongKey *keys;
} MlcStrongRule;

/* One Redis that this commit concerns. */
typedef struct MlcStrongServer
{
	MlcLink    *link;
	bool		degrade;		/* all of its rules say so */
	bool		tell;			/* releases leave their version behind */
	bool		close;			/* the server as a whole is to be closed */
	List	   *prefixes;		/* of rules that are to be closed as a whole */
	bool		by_guard;		/* its keys were redirected to it */
	bool		asking;			/* by ASK: ASKING goes before each command */
	bool		asked;			/* marks may stand there */
	bool		answered;		/* they do */
	bool		serves;			/* all of its answers have said so */
	bool		guest;			/* it is not ours: no version may be told */
	bool		taken;			/* by another database: our relay is not there */
	bool		sent;			/* its answers are still to be taken */
	bool		used;			/* they come over a connection from earlier */
	int			nkeys;
	int			size;
	MlcStrongKey *keys;			/* sorted, each once */
	uint32		payloads;		/* bytes of them */
	int			nredirected;	/* of a cluster: keys that are elsewhere */
	const MlcReply **redirected;	/* for each key the answer, or NULL */
	int			ncalls;
	MlcCommand *quarantines;	/* the close comes last */
	int			nreleases;
	MlcCommand *releases;
	MlcCommand	reopen;			/* of the prefixes, after an abort */
	MlcRecall	recall;			/* the near caches that it has told */
} MlcStrongServer;

typedef struct MlcStrongCommit
{
	uint64		start;			/* of the quarantine */
	bool		writes_through; /* payloads go with the release */
	char		owner[MLC_OWNER_LEN];
	char		version[MLC_VERSION_LEN + 1];
	int			nrules;
	MlcStrongRule *rules;
	int			nservers;
	MlcStrongServer *servers;
	bool		shared;			/* a convoy has set its marks */
	bool		untidy;			/* the release may leave marks behind */
	bool		closed_all;		/* L1 as a whole */
	int			nclosed;
	uint32	   *closed;			/* handles of keys closed in L1 */
} MlcStrongCommit;

/* "xid-nonce": whom a mark belongs to.  Assigns an xid. */
extern void mlc_marks_name_owner(char *owner);

/* Gives the commit its second name, in the commands that are laid out, too. */
extern void mlc_marks_rename_owner(MlcStrongCommit *commit);

/* A server of the commit, made where it was none yet; good until the next. */
extern MlcStrongServer *mlc_marks_server(MlcStrongCommit *commit,
										 MlcLink *link);

/* The same, but always a new one: what was sent to the old one has been sent. */
extern MlcStrongServer *mlc_marks_new_server(MlcStrongCommit *commit,
											 MlcLink *link);

/* What follows refers to key and rule; see mlc_strong_quarantine(). */
extern void mlc_marks_add_key(MlcStrongCommit *commit, MlcStrongServer *server,
							  const MlcStrongKey *key);
extern void mlc_marks_add_rule(MlcStrongCommit *commit, MlcLink *link,
							   MlcStrongRule *rule);

/* Makes all commands, in the order in which they go out. */
extern void mlc_marks_lay_out(MlcStrongCommit *commit, MlcStrongServer *server);

/* Of a server that is laid out: quarantine i has the keys from i times this on. */
extern int	mlc_marks_keys_a_call(const MlcStrongServer *server);

/* Are its calls those of redis/calls_across.h? */
extern bool mlc_marks_go_across(const MlcStrongServer *server);

/*
 * Release i as it is to be sent, the version being known by now if it has
 * committed.  Allocates nothing.
 */
extern MlcCommand *mlc_marks_release(MlcStrongServer *server, int i,
									 bool committed);

#endif							/* MLC_COMMIT_MARKS_H */
