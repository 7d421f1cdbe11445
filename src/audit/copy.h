/*-------------------------------------------------------------------------
 *
 * audit/copy.h
 *	  One key as Redis has it, its row as the table has it, and what to think
 *	  of the two.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_COPY_H
#define MLC_AUDIT_COPY_H

#include "postgres.h"

#include "l1/l1.h"
#include "model/version.h"
#include "rule/rule.h"
#include "storage/itemptr.h"
#include "utils/jsonb.h"

typedef enum MlcVerdict
{
	MLC_VERDICT_FRESH,
	MLC_VERDICT_STALE,			/* not what the row is */
	MLC_VERDICT_MISSING,		/* the rule keeps every row cached, not this */
	MLC_VERDICT_ORPHAN,			/* no row has this key */
	MLC_VERDICT_CORRUPT,		/* not even of the form that the rule gives */
	MLC_VERDICT_UNGUARDED,		/* written past the protocol */
	MLC_VERDICT_UNKNOWN,		/* nobody can say what it should be */
	MLC_VERDICT_NOTHING			/* nothing is cached */
} MlcVerdict;

#define MLC_VERDICTS (MLC_VERDICT_UNGUARDED + 1)	/* that are reported */

/* What the guard says. */
typedef enum MlcGuardKind
{
	MLC_GUARD_NONE,
	MLC_GUARD_GARBAGE,
	MLC_GUARD_ENTRY,			/* vouches for an entry; lo and hi */
	MLC_GUARD_ABSENT,			/* there is no such row; lo and hi */
	MLC_GUARD_LEASE,
	MLC_GUARD_MARKS
} MlcGuardKind;

typedef enum MlcRowState
{
	MLC_ROW_NONE,
	MLC_ROW_FOUND,
	MLC_ROW_MANY,				/* nobody can say what the key should hold */
	MLC_ROW_UNKNOWN,			/* its rows cannot be looked up */
	MLC_ROW_FOREIGN				/* a key that no row can ever have */
} MlcRowState;

typedef struct MlcRow
{
	MlcRowState state;
	bool		misspelled;		/* NONE: an equal value has a row, which gives
								 * another key */
	const char *payload;		/* FOUND; owned by the rows */
	uint32		len;
	Jsonb	   *parsed;			/* if set, payload is not text but this */
	bool		is_abridged;	/* a long column was left out: see
								 * mlc_rows_want() */
	Oid			tableoid;		/* of a rule without a loader: which tuple */
	ItemPointerData tid;
	TransactionId xmin;
} MlcRow;

static inline bool
mlc_row_is_absent(const MlcRow *row)
{
	return row->state == MLC_ROW_NONE || row->state == MLC_ROW_FOREIGN;
}

typedef struct MlcCopy
{
	const char *key;
	uint32		keylen;
	uint64		hash;			/* see mlc_seen_hash() */
	const char *guard_name;
	uint32		guard_namelen;

	size_t		expected_len;	/* of the entry before it is read; 0: unknown */

	/* as Redis has it */
	const char *entry;			/* NULL: none, or no string */
	size_t		entrylen;
	const char *guard;			/* likewise */
	size_t		guardlen;
	const char *type;			/* of an entry that is no string, or NULL */
	JsonbValue *decoded;		/* the entry as its application reads it */
	bool		kept;			/* the rule keeps its row cached */

	/* what the guard says */
	MlcGuardKind kind;
	MlcVersion	lo;
	MlcVersion	hi;

	MlcRow		row;
} MlcCopy;

/* The rule's key, if the name is that of an entry or a guard of the rule. */
extern bool mlc_copy_name(MlcCopy *copy, MlcRule *rule, const char *name,
						  size_t len, bool *is_guard);

/* Fills key and guard's name; the key is not copied. */
extern void mlc_copy_key(MlcCopy *copy, const char *key, uint32 keylen);

/*
 * Fills in what L1 has for the key: hit, or where that is NULL, what is found
 * there now.  A line of another rule counts as none.
 */
extern void mlc_copy_from_l1(MlcCopy *copy, MlcRule *rule, const MlcL1Hit *hit);

/* Parses the guards of copies that have just been read from Redis. */
extern void mlc_copy_parse_guards(MlcCopy *copies, int n);

/* Pushes a new snapshot without this transaction's own writes, which no cache can have. */
extern void mlc_copy_push_snapshot(void);

/* Does the verdict depend on the row?  For an entry without a guard, the row tells whether it is harmless. */
extern bool mlc_copy_needs_row(const MlcCopy *copy);

/*
 * What to think of it.  comparable: somebody can say what the key should hold.
 * JSON that says the same in other words is fresh.
 */
extern MlcVerdict mlc_copy_judge(const MlcCopy *copy, bool comparable);

/* The text must be in the database's encoding.  Raises an error if jsonb refuses it. */
extern Jsonb *mlc_copy_parse_json(const char *text, size_t len);

/* Tells two readings of the same key apart. */
extern uint64 mlc_copy_digest(const MlcCopy *copy);

/* Tells two versions of a row apart. */
extern uint64 mlc_row_digest(const MlcRow *row);

extern const char *mlc_verdict_name(MlcVerdict verdict);

#endif							/* MLC_AUDIT_COPY_H */
