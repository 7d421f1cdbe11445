/*-------------------------------------------------------------------------
 *
 * queries/read/readset.h
 *	  Records the load of a document whose tables have no way back.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_READSET_H
#define MLC_QUERIES_READ_READSET_H

#include "postgres.h"

#include "base/extras.h"
#include "model/rule.h"
#include "queries/recording/depend/recording.h"

/* Called with the lease, and before the snapshot is taken. */
extern void mlc_readset_intend(MlcFillIntent *intent);

/* The Oids of the document's tables with the reach "read set", in the current context. */
extern List *mlc_readset_tables(const MlcRule *rule);

/* Opens a recording of those tables, which must not be NIL. */
extern MlcRecording *mlc_readset_begin(List *tables, const MlcFillIntent *intent);

/* Closes it, and registers the key.  False: the document must not be cached. */
extern bool mlc_readset_end(MlcRecording *recording, List *tables, const MlcRule *rule, const char *key, uint32 keylen,
							MlcFillIntent *intent);

#endif							/* MLC_QUERIES_READ_READSET_H */
