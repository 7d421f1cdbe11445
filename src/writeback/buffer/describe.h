/*-------------------------------------------------------------------------
 *
 * writeback/buffer/describe.h
 *	  Describes the merging columns in the words of lua/merge_kinds.lua.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_DESCRIBE_H
#define MLC_BUFFER_DESCRIBE_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Returns six C strings for each merging column of the rules that go to this
 * server: rule, name, merge rule, kind, size and scale.  A rule that is to take no
 * more changes has one more column, without a name.  In a transaction.
 */
extern List *mlc_describe_columns(const char *server);

/* Has Redis refuse every new change, as at a site that was given up.  The flusher sets it. */
extern bool mlc_describe_all_closed;

#endif							/* MLC_BUFFER_DESCRIBE_H */
