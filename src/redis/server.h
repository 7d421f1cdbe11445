/*-------------------------------------------------------------------------
 *
 * redis/server.h
 *	  Foreign servers and user mappings of the wrapper "mlcache": validation
 *	  of their options, and what a connection needs of them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_SERVER_H
#define MLC_REDIS_SERVER_H

#include "postgres.h"

#include "foreign/foreign.h"
#include "nodes/pg_list.h"
#include "redis/open.h"
#include "rule/rule.h"

typedef struct MlcServer
{
	Oid			serverid;
	char	   *name;
	MlcRedisOptions options;
	char	   *ns;				/* namespace of the state key */
	int64		stream;			/* cap of mlc:events; 0: none */
	bool		has_locks;		/* the option "locks" */
	bool		paused;			/* mlcache.pause() */
	char	   *fingerprint;	/* of all options, to see changes */
	uint64		place;			/* a hash of where its keys are: of url and
								 * namespace, and of this database */
	int			term;			/* ms after which an arming runs out; 0:
								 * never.  See mlc_term_choose(). */
	bool		has_strong;		/* in the relay: a strong rule goes there */
	List	   *settings;		/* of DefElem: its options and the mapping's */
} MlcServer;

/* ERROR HV00D / 22023 unless the options are good for this catalog. */
extern void mlc_server_validate(List *options, Oid catalog);

/*
 * Loads a server with the credentials of its owner's mapping, or else of
 * PUBLIC's, in the current context.  In a transaction.
 */
extern MlcServer *mlc_server_load(Oid serverid);

/* The same; NULL: it has been dropped, or is barred. */
extern MlcServer *mlc_server_find(Oid serverid);

/* Makes a server of the database dbid from its settings, without catalogs. */
extern MlcServer *mlc_server_make(Oid dbid, Oid serverid, char *name,
								  List *settings);

/* A hash that tells the Redis processes of the server at a place apart. */
extern uint64 mlc_server_node(uint64 place, MlcConn *conn);

/* Oids of the barred servers (rule/trust.h), HTTP caches included. */
extern List *mlc_server_all_barred(void);

/* Raises 42501 if a new rule would bar a server. */
extern void mlc_server_check_rule(const MlcRule *rule);

/* Oids of all Redis servers that are not barred, in order of their names. */
extern List *mlc_server_all(void);

/* Is there any server, of whatever kind?  Without one, watched tables need no relay. */
extern bool mlc_server_any(void);

/* Oids of the HTTP caches that are not barred, which are those with the option "kind". */
extern List *mlc_server_all_http(void);

/* The value of an option in a list of DefElem; NULL where it is not given. */
extern char *mlc_server_option(List *options, const char *name);

/* Raises HV024 unless the text of an option is a whole number in the range. */
extern int	mlc_server_number(const char *name, const char *text, int min, int max);

/* The options of the owner's mapping, or else of PUBLIC's. */
extern List *mlc_server_mapping(ForeignServer *foreign);

/* Does mlcache.paused_server hold the name? */
extern bool mlc_server_is_paused(const char *name);

#endif							/* MLC_REDIS_SERVER_H */
