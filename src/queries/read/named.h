/*-------------------------------------------------------------------------
 *
 * queries/read/named.h
 *	  Registers a load that the application has named, and whose fill it makes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_NAMED_H
#define MLC_QUERIES_READ_NAMED_H

#include "postgres.h"

#include "model/version.h"
#include "queries/recording/depend/recording.h"
#include "queries/shared/queries.h"

typedef struct MlcNamedLoad
{
	uint8		key[MLC_READ_KEY_LEN];
	bool		page;
	MlcQueryName label;			/* its text is NULL if there is none */
} MlcNamedLoad;

/* Returns the namespace of a key and sets its bytes, or NULL for any other text. */
extern char *mlc_named_parse_key(const char *key, uint8 *bytes);

/*
 * Counts the load, and registers it unless the caller has a reason why not.  used are the keys
 * of its hits.  Returns why the value must not be cached, or NULL.
 */
extern const MlcReason *mlc_named_register(const MlcNamedLoad *load, MlcRecording *recording, const MlcReason *why,
										   const char *ns, List *used, MlcVersion applied);

/* The version for its fill, as a text. */
extern char *mlc_named_flushed_version(void);

#endif							/* MLC_QUERIES_READ_NAMED_H */
