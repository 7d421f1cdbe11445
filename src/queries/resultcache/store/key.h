/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/key.h
 *	  The key of a cached result: the statement, its parameters, the roles and the settings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_KEY_H
#define MLC_STORE_KEY_H

#include "postgres.h"

#include "nodes/params.h"
#include "nodes/parsenodes.h"
#include "queries/shared/query_text.h"

/* The part of a key that is the same for every run of a statement. */
typedef struct MlcFingerprint
{
	MlcHash128	hash;			/* of the text and the analyzed tree */
	bool		has_params;		/* the tree has parameters of the client */
} MlcFingerprint;

/*
 * True while the last hash of the settings is known to be current.  Whoever
 * lets something run that may change a setting clears this flag.
 */
extern bool mlc_key_settings_known;

/* Draws the secret that all keys are hashed with.  From _PG_init only. */
extern void mlc_key_init(void);

/* Lists the settings once all libraries are loaded, so that backends inherit the list. */
extern void mlc_key_prepare(void);

/* Returns the fingerprint of a query that is rewritten and not yet planned. */
extern MlcFingerprint mlc_key_fingerprint(Query *query, MlcText text);

/* Returns a hash of the session's defined settings that can change a result. */
extern MlcHash128 mlc_key_settings(void);

/* Returns a hash of two hashes, whose order matters. */
extern MlcHash128 mlc_key_combine(MlcHash128 first, MlcHash128 second);

/*
 * Returns the key for a run of the statement in this database, by the current
 * role and under the current settings.  "login" is the session's user.
 * "params" may be NULL.
 */
extern MlcHash128 mlc_key_of_call(MlcHash128 statement, ParamListInfo params, Oid login);

/* Returns a key that is derived from "key" and further bytes. */
extern MlcHash128 mlc_key_vary(MlcHash128 key, const char *bytes, int len);

#endif							/* MLC_STORE_KEY_H */
