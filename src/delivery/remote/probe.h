/*-------------------------------------------------------------------------
 *
 * delivery/remote/probe.h
 *	  Asks a primary which keys of a rule have rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_PROBE_H
#define MLC_REMOTE_PROBE_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

typedef struct MlcRemoteProbe MlcRemoteProbe;

/*
 * For a rule of a foreign table, which must be locked.  is_exact says that equal values have equal
 * texts.  Returns NULL if the table's owner may not follow its server.  The probe connects when it
 * is first asked, and ends with the current memory context.
 */
extern MlcRemoteProbe *mlc_remote_probe_open(const MlcRule *rule, bool is_exact);

/*
 * Each key is an array with the texts of its columns.  Returns the places in that list, as
 * integers, of those that have a row.  It waits until it is cancelled, and raises the primary's errors.
 */
extern List *mlc_remote_probe_ask(MlcRemoteProbe *probe, const List *keys);

#endif							/* MLC_REMOTE_PROBE_H */
