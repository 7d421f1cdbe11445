/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/state.c
 *	  What sessions share of a maintained statement, and its format in L1.
 *
 * A value is a sequence of aligned chunks, each after its length: the head, the
 * snapshot, the relations, the result, and the partial aggregates of each part.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "l1/l1.h"
#include "queries/resultcache/incremental/state.h"
#include "queries/resultcache/store/key.h"

MlcHash128
mlc_state_key(MlcHash128 statement)
{
	static const char suffix[] = "state";

	return mlc_key_vary(statement, suffix, sizeof(suffix));
}

static void
write_chunk(StringInfo out, const void *data, uint64 len)
{
	appendBinaryStringInfo(out, (const char *) &len, sizeof(len));
	appendBinaryStringInfo(out, data, (int) len);
	appendStringInfoSpaces(out, (int) (MAXALIGN(len) - len));
}

/* Returns the chunk at *cursor, and moves past it. */
static void *
read_chunk(char **cursor)
{
	char	   *data = *cursor + sizeof(uint64);

	*cursor = data + MAXALIGN(*(uint64 *) *cursor);
	return data;
}

/* Should a result that can be computed again leave its room to the partial aggregates? */
static bool
is_crowded(const MlcMaintainedState *state)
{
	Size		size = state->result->end_of_rows;

	foreach_ptr(MlcTuples, partials, state->partials)
		size += partials->end_of_rows;
	return state->partials != NIL && size > mlc_l1_largest_stamped() / 2;
}

void
mlc_state_write(StringInfo out, const MlcMaintainedState *state)
{
	MlcStateHead head = state->head;

	if (is_crowded(state))
		head.has_result = false;
	initStringInfo(out);
	write_chunk(out, &head, sizeof(head));
	write_chunk(out, state->snapshot, MLC_STORED_SNAPSHOT_SIZE(state->snapshot->nrunning));
	write_chunk(out, state->relations.data, state->relations.len);
	if (head.has_result)
		write_chunk(out, state->result, state->result->end_of_rows);
	else
		write_chunk(out, state->result, state->result->first_row);
	foreach_ptr(MlcTuples, partials, state->partials)
		write_chunk(out, partials, partials->end_of_rows);
}

MlcMaintainedState
mlc_state_read(const MlcEntry *entry)
{
	char	   *cursor = mlc_entry_value(entry);
	MlcMaintainedState state = {.head = *(MlcStateHead *) read_chunk(&cursor)};

	state.snapshot = read_chunk(&cursor);
	state.relations.data = read_chunk(&cursor);
	state.relations.len = (int) (cursor - state.relations.data);
	state.result = read_chunk(&cursor);
	while (cursor < mlc_entry_end(entry))
		state.partials = lappend(state.partials, read_chunk(&cursor));
	return state;
}
