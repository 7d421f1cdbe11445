/*-------------------------------------------------------------------------
 *
 * invalidate/wal_tags.h
 *	  The note in WAL that tells standbys the tags of a commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_WAL_TAGS_H
#define MLC_INVALIDATE_WAL_TAGS_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "invalidate/stamps.h"

/* Requests shared memory.  From _PG_init only. */
extern void mlc_wal_tags_init(void);

/* Counts a physical WAL sender as a standby until it exits.  Call after the first transaction. */
extern void mlc_wal_tags_login(void);

/* Is a standby connected? */
extern bool mlc_wal_tags_have_standby(void);

/*
 * Might a standby keep more entries if this transaction had a note?  Leaving
 * the note out is safe for a transaction that has written rows.
 */
extern bool mlc_wal_tags_are_wanted(void);

/* Writes the transaction's note, even without tags.  The commit then waits for the disk. */
extern void mlc_wal_tags_write(const MlcWrittenTag *tags, int ntags);

/* Is the record a note in this release's format? */
extern bool mlc_wal_tags_is_note(XLogReaderState *record);

/* Stamps the tags of a note.  False if the note is malformed. */
extern bool mlc_wal_tags_stamp(XLogReaderState *record, MlcTick tick);

#endif							/* MLC_INVALIDATE_WAL_TAGS_H */
