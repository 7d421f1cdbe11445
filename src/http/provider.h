/*-------------------------------------------------------------------------
 *
 * http/provider.h
 *	  The kinds of HTTP caches: their limits, requests and answers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_PROVIDER_H
#define MLC_HTTP_PROVIDER_H

#include "postgres.h"

#include "http/call.h"

/* Longer surrogate keys are cut; this is the least that any provider takes. */
#define MLC_SURROGATE_LEN 256

/* No page has this key, so its purge tries the url and the secrets alone. */
#define MLC_PROBE_KEY "mlcache:probe"

typedef struct MlcProvider MlcProvider;

/* An HTTP cache as its options describe it; docs/http.md explains them. */
typedef struct MlcHttpServer
{
	Oid			serverid;
	const char *name;
	const MlcProvider *provider;
	const char *url;
	const char *ca_file;
	const char *proxy;			/* as in MlcHttpRequest */
	const char *all_key;		/* NULL: the provider's way to purge all */
	const char *mapped_role;	/* of the user mapping, quoted; NULL: none */
	const char *username;		/* "": none */
	const char *password;		/* "": none */
	const char *session_token;	/* "": none */
	bool		soft;
	bool		paused;
	bool		is_foreign;		/* see http/owner.h */
	int			timeout;		/* ms */
	int			repeat_after;	/* ms; 0: a key is purged once */
	int			rate;			/* a minute */
	int			backlog;		/* keys */
} MlcHttpServer;

struct MlcProvider
{
	const char *kind;
	int			keys;			/* in one call, at most */
	int			bytes;			/* of these keys together */
	int			burst;			/* what may be spent of the rate at once */
	bool		counts_keys;	/* the rate is one of keys, not of calls */
	bool		has_soft;
	bool		is_cdn;			/* a purge of all takes pages without keys too */
	bool		bills_keys;
	const char *vary_fix;		/* if it ignores Vary by default: what to do */
	int			rate;			/* this and the next two are defaults */
	int			backlog;
	int			repeat_after;
	const char *proof;			/* what a good answer has, blanks left out */
	void		(*lay_out) (const MlcHttpServer *server, List *keys,
							MlcHttpRequest *request);
};

typedef enum MlcHttpVerdict
{
	MLC_HTTP_PURGED,
	MLC_HTTP_THROTTLED,			/* it asks for patience */
	MLC_HTTP_REFUSED,			/* it calls the request invalid */
	MLC_HTTP_FAILED
} MlcHttpVerdict;

/* Raises HV024 for a kind that is not known. */
extern const MlcProvider *mlc_provider_find(const char *kind);

/*
 * Writes the surrogate key of a key or tag, which is in the database's
 * encoding, into MLC_SURROGATE_LEN + 1 bytes.
 */
extern void mlc_provider_spell(const char *text, size_t len, char *surrogate);

/* Begins to purge surrogate keys (C strings); NIL stands for all pages. */
extern void mlc_provider_purge(const MlcHttpServer *server, MlcHttpCall *call,
							   List *keys);
extern MlcHttpVerdict mlc_provider_judge(const MlcHttpServer *server,
										 const MlcHttpAnswer *answer);

/*
 * Begins to ask whether the token may purge all pages.  False: this kind has no
 * such right, or the server does not need it.
 */
extern bool mlc_provider_ask_scope(const MlcHttpServer *server, MlcHttpCall *call);

/* Does the answer to that say no? */
extern bool mlc_provider_lacks_scope(const MlcHttpAnswer *answer);

#endif							/* MLC_HTTP_PROVIDER_H */
