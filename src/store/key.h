/*-------------------------------------------------------------------------
 *
 * store/key.h
 *	  The key of a cached result: the statement, its parameters, the roles and the settings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_KEY_H
#define MLC_STORE_KEY_H

#include "postgres.h"

#include "nodes/params.h"
#include "nodes/parsenodes.h"
#include "store/query_text.h"

typedef struct MlcFingerprint
{
	MlcHash128	hash;
	bool		has_params;
} MlcFingerprint;

/* Whoever lets something run that may change a setting clears this. */
extern bool mlc_key_settings_known;

/* From _PG_init only. */
extern void mlc_key_init(void);

/* Lists the settings once all libraries are loaded, so that backends inherit the list. */
extern void mlc_key_prepare(void);

/* Of a query that is rewritten and not yet planned. */
extern MlcFingerprint mlc_key_fingerprint(Query *query, MlcText text);

/* Of the session's defined settings that can change a result. */
extern MlcHash128 mlc_key_settings(void);

extern MlcHash128 mlc_key_combine(MlcHash128 first, MlcHash128 second);

/* Of a run by the current role under these settings.  "params" may be NULL. */
extern MlcHash128 mlc_key_of_call(MlcHash128 statement, ParamListInfo params, Oid login);

/* Adds further bytes. */
extern MlcHash128 mlc_key_vary(MlcHash128 key, const char *bytes, int len);

#endif							/* MLC_STORE_KEY_H */
