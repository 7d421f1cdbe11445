/*-------------------------------------------------------------------------
 *
 * read/free.h
 *	  Keys that no rule gives: their names, who may read them, and what Redis
 *	  holds under them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_FREE_H
#define MLC_READ_FREE_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "model/version.h"
#include "redis/command.h"
#include "redis/index.h"
#include "session/link.h"

/*
 * ERROR 22023 for what cannot be the key of an entry, or is kept for fetch().
 */
extern void mlc_free_check_key(const char *key, uint32 keylen);

/* May the current role read free keys?  It must be in mlcache_reader. */
extern bool mlc_free_is_readable(void);

/* May the current role learn this key or name of a lock, whether it is free or a rule gives it? */
extern bool mlc_free_shows_key(const char *key);

/*
 * What this transaction has made of a free key: *value, NULL where it is gone;
 * false: nothing.  Set by commit/xact, which knows.
 */
extern bool (*mlc_free_pending) (const char *key, uint32 keylen, text * *value);

/* Has this transaction called anything of commit/write?	The same. */
extern bool (*mlc_free_is_writing) (void);

/*
 * The server that reads of a free key ask, the first by name; of a Redis Cluster
 * the key's master.  NULL: there is none, or nobody knows.
 */
extern MlcLink *mlc_free_link(const char *key, uint32 keylen);

/* The slot of a key where the link is to a cluster, else MLC_NO_HASH_SLOT. */
extern int	mlc_free_hash_slot(MlcLink *link, const char *key, uint32 keylen);

/* May the caller see lines of MLC_RULE_FREE in L1, and has it none of its own? */
extern bool mlc_free_from_l1(void);

/*
 * What Redis holds under a free key, in the current context; NULL: nothing,
 * or Redis is not to be asked.  With l1 a copy goes there.  *version: it is no
 * older.  *settled, unless NULL: Redis has answered, and no tag is about to remove what
 * it has.  Without settled, the holder of a lock waits for an answer, and gets ERROR 55000
 * if none comes.  Nobody else gets an error for trouble with Redis.
 */
extern text * mlc_free_get(const char *key, uint32 keylen, bool l1,
						   MlcVersion *version, bool *settled);

#endif							/* MLC_READ_FREE_H */
