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

/* From _PG_init only. */
extern void mlc_wal_tags_init(void);

/* After a process's first transaction.  If it sends WAL to a standby, it counts until it exits. */
extern void mlc_wal_tags_login(void);

/* Is a standby connected? */
extern bool mlc_wal_tags_have_standby(void);

/* Might a standby keep entries if this transaction had a note?  One without a note is safe if it has written rows. */
extern bool mlc_wal_tags_are_wanted(void);

/* Writes all tags of this transaction, even if there are none.  Its commit then waits for the disk. */
extern void mlc_wal_tags_write(const MlcWrittenTag *tags, int ntags);

extern bool mlc_wal_tags_is_note(XLogReaderState *record);

/* Stamps the tags of a note.  False if it is malformed. */
extern bool mlc_wal_tags_stamp(XLogReaderState *record, MlcTick tick);

#endif							/* MLC_INVALIDATE_WAL_TAGS_H */
