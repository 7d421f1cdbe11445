/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/wal_tags.h
 *	  The note in WAL that tells standbys the tags of a commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_WAL_TAGS_H
#define MLC_INVALIDATE_WAL_TAGS_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "queries/resultcache/invalidate/wal_rows.h"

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

/* Begins a note in the current context, with the tags that are not local.  There may be none. */
extern void mlc_wal_tags_begin(StringInfo note, const MlcWrittenTag *tags, int ntags);

/* Adds that rows have changed these columns of the table with this tag. */
extern void mlc_wal_tags_add_section(StringInfo note, uint64 relation, uint64 columns,
									 const MlcSentRows *sent);

/* Writes the note and frees it.  The commit then waits for the disk. */
extern void mlc_wal_tags_write(StringInfo note);

/* Is the record a note, of any release? */
extern bool mlc_wal_tags_is_note(XLogReaderState *record);

/* Stamps a note's tags, and logs its rows.  False if it has another format.  Never throws. */
extern bool mlc_wal_tags_stamp(XLogReaderState *record, MlcTick tick);

#endif							/* MLC_INVALIDATE_WAL_TAGS_H */
