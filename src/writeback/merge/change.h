/*-------------------------------------------------------------------------
 *
 * writeback/merge/change.h
 *	  A change: columns of one row, each with an operand of its merge rule.
 *
 * Operands travel as text in the database's encoding, as the column's type reads
 * it under the pinned formats of rule/disguise.h.  An array may also be a JSON
 * array.  The operand of a sum is a decimal number of any size, or an interval.
 * A column may occur several times in a change, and a key in several changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_CHANGE_H
#define MLC_MERGE_CHANGE_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* A time of writing, in microseconds since 1970.  See mlc_flush_stamp(). */
typedef int64 MlcStamp;

typedef struct MlcOperand
{
	const char *column;
	const char *value;			/* NULL: SQL's NULL, which only "last" takes */
	MlcStamp	stamp;			/* for "last"; 0: it wins, and leaves no stamp */
	bool		remote;			/* it came through Redis */
	bool		saw_row;		/* if the row is missing, it has gone with it */
} MlcOperand;

typedef enum MlcOutcome
{
	MLC_CHANGE_WAITS,			/* not tried yet, or something was locked */
	MLC_CHANGE_APPLIED,
	MLC_CHANGE_REFUSED
} MlcOutcome;

typedef struct MlcChange
{
	const char *key;
	List	   *operands;		/* of MlcOperand */
	bool		may_insert;		/* a missing row; true unless it is cleared */
	MlcStamp	since;			/* when its oldest part was written; 0:
								 * unknown */
	List	   *parts;			/* the changes that it was gathered from */
	int			holders;		/* how many it has waited for, one after the
								 * other */
	const char *origin;			/* at its second try, the writer that brought
								 * it */

	/* set by merge/apply */
	MlcOutcome	outcome;
	int			sqlstate;		/* these two say why it was refused */
	const char *error;
	bool		outdated;		/* the reason is that its row was removed */
	int32		rule;			/* of one that gets a second try */
	TransactionId blocker;		/* it waits for this one's row, */
	bool		setback;		/* or after an error that may pass */
} MlcChange;

/* Does the error say that another row has one of the values? */
static inline bool
mlc_change_collides(int sqlstate)
{
	return sqlstate == ERRCODE_UNIQUE_VIOLATION || sqlstate == ERRCODE_EXCLUSION_VIOLATION;
}

/* Both allocate in the current context, and do not copy the strings. */
extern MlcChange *mlc_change_make(const char *key);
extern MlcOperand *mlc_change_add(MlcChange *change, const char *column, const char *value, MlcStamp stamp);

/* Returns new changes, one for each key, with the operands of all that have it. */
extern List *mlc_change_gather(List *changes);

/* The operands that saw the row, or else the others. */
extern List *mlc_change_select(const MlcChange *change, bool saw_row);

/*
 * The operands as three arrays (columns, values, stamps) for a table, and back.  A
 * negative stamp stands for saw_row.
 */
extern void mlc_change_pack(const MlcChange *change, Datum *arrays);
extern MlcChange *mlc_change_unpack(Datum key, const Datum *arrays);

#endif							/* MLC_MERGE_CHANGE_H */
