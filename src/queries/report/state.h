/*-------------------------------------------------------------------------
 *
 * queries/report/state.h
 *	  The roles and settings of a session, as its client is told them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_REPORT_STATE_H
#define MLC_QUERIES_REPORT_STATE_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"

/* The item that stands for the database and for the built-in settings that can change a result. */
#define MLC_STATE_ID "id"

/*
 * MlcScopeItems with escaped names, and digests as values.  The roles have their Oids
 * instead.  Needs no transaction, and is good until the next call.
 */
extern List *mlc_state_items(void);

/* Moves when mlc_state_items() finds a change. */
extern uint64 mlc_state_serial;

/* The name of the item that would hold a setting; NULL if clients are not told of it. */
extern const char *mlc_state_item_of(const char *setting);

/* The transaction runs something that may bring a new custom setting, or has ended. */
extern void mlc_state_may_grow(void);
extern void mlc_state_idle(void);

/* Appends a text in percent-encoding. */
extern void mlc_state_escape(StringInfo out, const char *text);

#endif							/* MLC_QUERIES_REPORT_STATE_H */
