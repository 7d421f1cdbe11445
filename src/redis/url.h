/*-------------------------------------------------------------------------
 *
 * redis/url.h
 *	  Where a server is, and how to log in there.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_URL_H
#define MLC_REDIS_URL_H

#include "postgres.h"

/* A node by which a cluster can be found, or a sentinel. */
typedef struct MlcSeed
{
	char	   *host;
	int			port;
} MlcSeed;

typedef struct MlcRedisOptions
{
	char	   *host;			/* NULL when path is set */
	int			port;
	char	   *path;			/* unix socket, or NULL */
	int			database;		/* SELECTed when not 0 */
	char	   *username;		/* NULL: default user */
	char	   *password;		/* NULL: no AUTH */
	const struct MlcRedisOptions *login;	/* whose two are taken instead,
											 * since they change; NULL: these */
	bool		tls;			/* rediss:// */
	char	   *ca_file;		/* whom we trust; NULL: the system's */
	char	   *cert_file;		/* who we are, or NULL */
	char	   *key_file;		/* of cert_file */
	char	   *server_name;	/* in the server's certificate; NULL: host */
	bool		no_verify;		/* encrypt only */
	int			connect_timeout;	/* ms */
	int			timeout;		/* ms, for one reply to arrive */
	int			nseeds;			/* of a Redis Cluster; 0: it is none */
	MlcSeed    *seeds;
	uint64		members_key;	/* see redis/members.h; 0: any cluster will do */
	char	   *sentinel;		/* what Sentinel calls the master; NULL: none */
	int			nsentinels;		/* who knows where it is */
	MlcSeed    *sentinels;
	char	   *sentinel_username;	/* to log in there; NULL: default user */
	char	   *sentinel_password;	/* NULL: no AUTH */
} MlcRedisOptions;

/*
 * Parses redis://host[:port][/db], unix:///path/to/socket[?db=n] and
 * rediss://.  Fills options (strings in the current context) with defaults
 * for what the URL leaves out.  Returns NULL, or what is wrong as a sentence
 * for errdetail.  A user name or password in the URL is refused: they belong
 * into the user mapping.
 */
extern const char *mlc_url_parse(const char *url, MlcRedisOptions *options);

/*
 * The same for a cluster: redis://host[:port][,host[:port]...]; fills seeds, and
 * host and port with the first of them.
 */
extern const char *mlc_url_parse_seeds(const char *url, MlcRedisOptions *options);

/*
 * The same for Sentinel: redis://host[:port][,host[:port]...][/db], port 26379
 * by default; fills sentinels and database.
 */
extern const char *mlc_url_parse_sentinels(const char *url,
										   MlcRedisOptions *options);

#endif							/* MLC_REDIS_URL_H */
