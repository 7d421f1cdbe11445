/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/privileges.h
 *	  The privileges that a load of mlcache.fetch() has used.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_PRIVILEGES_H
#define MLC_DEPEND_PRIVILEGES_H

#include "postgres.h"

#include "queries/recording/depend/recording.h"

/* Collects privileges until this recording ends.  Only one may do so at a time. */
extern void mlc_privileges_begin(const MlcRecording *recording);

/* These two do nothing unless privileges are being collected. */
extern void mlc_privileges_note_function(Oid function);

/* An invalid role stands for the current one. */
extern void mlc_privileges_note_relation(Oid relid, Oid role);

/* Returns the value to store: the collected privileges, and then the JSON. */
extern text * mlc_privileges_prepend(const text * json);

/*
 * Returns the JSON of a stored value, which need not have privileges.  Unless "lost" is NULL, it
 * is set to a text that names a privilege which is no longer held, or else to NULL.
 */
extern text * mlc_privileges_strip(text * value, char **lost);

#endif							/* MLC_DEPEND_PRIVILEGES_H */
