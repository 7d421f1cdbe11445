/*-------------------------------------------------------------------------
 *
 * rule/payload.h
 *	  The payload of a changed row: the row as JSON.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_PAYLOAD_H
#define MLC_RULE_PAYLOAD_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "rule/rule.h"

/* Is this column's value left out of the WAL record (unchanged TOAST)? */
extern bool mlc_payload_is_missing(HeapTuple tuple, TupleDesc desc,
								   AttrNumber attnum);

/* The same for any column of the key. */
extern bool mlc_payload_lacks_key(MlcBinding *binding, HeapTuple tuple, TupleDesc desc);

/*
 * Returns the new row of an update with the missing values of key and payload taken from the old
 * row, as far as that has them and they fit into room bytes uncompressed.  The result is in the
 * current context, and points into the old row.  It is newtuple itself if nothing was taken.
 */
extern HeapTuple mlc_payload_complete(MlcBinding *binding, HeapTuple newtuple, HeapTuple oldtuple,
									  TupleDesc desc, Size room);

/* Does its text depend on settings of the session, as far as types tell? */
extern bool mlc_payload_wants_pin(MlcBinding *binding);

/*
 * Are functions run for it that are not written in C, the cast of some type to
 * JSON?  Under a historic snapshot that would crash the server.
 */
extern bool mlc_payload_runs_functions(MlcBinding *binding);

/*
 * The row as JSON into out, letter by letter what a loader's row_to_json()
 * gives.  False when the tuple lacks a value (an unchanged one in TOAST, or that of
 * a virtual column), or when the JSON would take more
 * bytes than room, unless that is 0.  Allocates in the current context;
 * wants the formats pinned, no snapshot but that of the change.  ERROR 54000 for
 * a row that is plainly too large; rule/render.h catches errors.
 */
extern bool mlc_payload_render(MlcBinding *binding, HeapTuple tuple,
							   TupleDesc desc, Size room, StringInfo out);

#endif							/* MLC_RULE_PAYLOAD_H */
