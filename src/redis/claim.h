/*-------------------------------------------------------------------------
 *
 * redis/claim.h
 *	  Which database a namespace and the keys of a template belong to in a Redis.
 *
 * The functions that take a connection need it open and owing no replies.  They do
 * not throw for what Redis answers.  Templates are lists of C strings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CLAIM_H
#define MLC_REDIS_CLAIM_H

#include "postgres.h"

#include "model/key.h"
#include "redis/server.h"

/* For so many ms after it was heard from, a holder can rely on its claim. */
#define MLC_CLAIM_TRUST 3000

typedef struct MlcClaim
{
	char	   *ns;
	char	   *holder;			/* see mlc_claim_holder() */
	char	   *label;			/* the holder, in words */
	int			database;		/* Redis' number */
	uint32		timeline;
	char	   *heir;			/* who has evicted the holder; "": nobody */
	int64		heard;			/* when it last spoke, by the clock of Redis */
	List	   *templates;
	char	   *visit;			/* "": it was not made on this process */
} MlcClaim;

/* What one Redis said at one moment. */
typedef struct MlcClaims
{
	int64		serial;			/* changes with any claim */
	int64		now;			/* ms, by its clock */
	int64		born;			/* since when it remembers claims */
	List	   *all;			/* of MlcClaim */
} MlcClaims;

/* When a conflict was first seen; zeroed before the first look. */
typedef struct MlcClaimWatch
{
	int64		born;
	int64		since;
} MlcClaimWatch;

typedef enum MlcClaimOutcome
{
	MLC_CLAIM_VACANT,			/* this database may claim */
	MLC_CLAIM_WAIT,				/* it is not known yet whether a holder lives */
	MLC_CLAIM_TAKEN
} MlcClaimOutcome;

typedef struct MlcClaimVerdict
{
	MlcClaimOutcome outcome;
	List	   *rivals;			/* of MlcClaim: all that are in the way */
	List	   *old_primaries;	/* those of them that we were promoted from,
								 * and whose numbered database we use */
	bool		lacks_templates;	/* one may be our original, and Redis has
									 * forgotten which keys it has */
	bool		forget;			/* FREE: what is cached may be a rival's */
	bool		is_copy;		/* TAKEN: and we are not its successor */
	Oid			sibling;		/* TAKEN: by this server of our own database, */
	bool		same_keyspace;	/* in the same numbered database of Redis */
	char	   *detail;			/* TAKEN: by whom */
	char	   *advice;			/* TAKEN: what to type */
} MlcClaimVerdict;

typedef enum MlcHolding
{
	MLC_HELD_BY_OTHER,
	MLC_HELD_BY_NOBODY,			/* or Redis cannot tell */
	MLC_HELD_BY_US
} MlcHolding;

/* From _PG_init. */
extern void mlc_claim_init(void);

/* The machine's name at the start of the server.  All processes agree on it, even after a rename. */
extern const char *mlc_claim_host(void);

/* The name of this database among holders; no copy of it has the same. */
extern const char *mlc_claim_holder(void);

/*
 * The start of that name, for clients; on a standby, what it shares with its primary's.
 * Never the whole name, with which a client would keep the claim of a dead database alive.
 */
extern char *mlc_claim_prefix(void);

/* What Redis calls a visit (redis/visit.h) of this data directory. */
extern char *mlc_claim_visit(uint64 id);

/* The name of this server's timeline.  It begins with the number, and survives a new host. */
extern const char *mlc_claim_promotion(void);

/* The namespace of a guest (delivery/deliver/guest.c) with this number, and the test for one. */
extern char *mlc_claim_guest_namespace(uint64 number);
extern bool mlc_claim_is_guest(const char *ns);

/* Has this database been refused there as a copy, since its last promotion? */
extern bool mlc_claim_was_copy(const MlcServer *server);

/* The claims that can concern a server; NULL with *error. */
extern MlcClaims *mlc_claim_list(MlcConn *conn, const MlcServer *server,
								 char **error);

/*
 * A template as the functions below take it: its text, or under the action "delete" its
 * signature, an '@' and the rule's origin.
 */
extern char *mlc_claim_template(const char *key, const MlcTemplate *template, uint32 origin);

/* For a rule that is yet to be stored. */
#define MLC_CLAIM_NEW_ORIGIN PG_UINT32_MAX

/*
 * The list for Redis.  Each signature comes behind its text.  Other servers at the same Redis
 * drop the entry before a signature, so they would miss a template without it.
 */
extern List *mlc_claim_publish(List *templates);

/* May this database be a copy of the one that has made the claim? */
extern bool mlc_claim_is_of_original(const MlcClaim *claim);

/* The text of a template of the claim that cannot stand beside this one, or NULL. */
extern const char *mlc_claim_overlap(const MlcClaim *claim, const char *template);

/*
 * Is the namespace, or a key of the templates, claimed by a database that is neither
 * this one nor a physical copy of it?  Needs no transaction.
 */
extern bool mlc_claim_stranger(const MlcClaims *claims, const MlcServer *server, List *templates);

/* The command that gives a server a namespace of its own, as a hint. */
extern char *mlc_claim_namespace_fix(const MlcServer *server);

/* May this database use the server's namespace and the templates' keys? */
extern MlcClaimVerdict mlc_claim_judge(const MlcClaims *claims,
									   const MlcServer *server, List *templates,
									   MlcClaimWatch *watch);

/*
 * The same for a session, which waits a few seconds if it must.  The outcome is
 * FREE on a standby, and when Redis does not tell.
 */
extern MlcClaimVerdict mlc_claim_check(MlcConn *conn, const MlcServer *server,
									   List *templates);

/* The same without waiting: a holder that was heard from lately counts as alive. */
extern MlcClaimVerdict mlc_claim_glance(MlcConn *conn, const MlcServer *server, List *templates);

/* The templates of this database's rules for a server.  In a transaction. */
extern List *mlc_claim_templates(const MlcServer *server);

/*
 * Who holds a namespace?  mlc_claim_is_ours() answers from shared memory and may
 * not know; mlc_claim_ask() asks Redis.  mlc_claim_heard() notes that Redis
 * accepted a call of the holder that was sent age ms ago.
 */
extern bool mlc_claim_is_ours(MlcConn *conn, uint64 place);
extern MlcHolding mlc_claim_ask(MlcConn *conn, uint64 place, const char *ns);
extern void mlc_claim_heard(MlcConn *conn, uint64 place, int64 age);

#endif							/* MLC_REDIS_CLAIM_H */
