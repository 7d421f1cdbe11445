/*-------------------------------------------------------------------------
 *
 * audit/rows_state.h
 *	  What the files behind rows.h share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_ROWS_STATE_H
#define MLC_AUDIT_ROWS_STATE_H

#include "postgres.h"

#include "audit/copy.h"
#include "delivery/remote/lookup.h"
#include "delivery/remote/probe.h"
#include "executor/spi.h"
#include "rule/disguise.h"
#include "rule/rule.h"
#include "utils/rel.h"

/* A column of the key. */
typedef struct MlcKeyColumn
{
	Oid			type;
	int32		typmod;
	Oid			array_type;
	int16		len;
	bool		byval;
	char		align;
	Oid			ioparam;
	FmgrInfo	input;
	FmgrInfo	output;
} MlcKeyColumn;

struct MlcRows
{
	MlcRule    *rule;
	Relation	relation;
	MemoryContext context;		/* of all this */
	MemoryContext batch;		/* of one call */
	int			ncolumns;
	MlcKeyColumn columns[MLC_KEY_MAX_COLUMNS];
	bool		exact;			/* equal keys have equal texts */
	bool		unique;			/* an index gives a key one row at most */
	bool		comparable;
	bool		is_prefix;		/* its query need not run for a key */
	bool		has_failed;		/* the loader, and that has been said */
	bool		probes;			/* it only asks whether there are rows */
	bool		is_sample;		/* no audit: its keys may be anybody's */
	bool		as_caller;		/* not as the owner */
	bool		as_texts;		/* payloads have the columns' texts */
	bool		by_id;			/* its template is the primary key, and gives
								 * no keys */
	Bitmapset  *wanted;			/* as texts: the columns that are read in full */
	bool		hidden;			/* row security applies even to the owner */
	SPIPlanPtr	plan;			/* of the join; NULL: key by key */
	MlcRemoteProbe *remote;		/* takes the place of the join */
	MlcRemoteTable *primary;	/* of a foreign table that is compared */
	MlcRemoteLookup *lookup;	/* there, it takes the place of the join */
	SPITupleTable *table;		/* of the last join: payloads lie in it */
	Portal		portal;			/* of the walk */
};

/* What the join and the walk give before the key's columns. */
#define ATT_XMIN 1
#define ATT_TID 2
#define ATT_TABLEOID 3
#define ATT_PAYLOAD 4
#define JOIN_NUMBER 5

/* In a payload of texts, this stands for a long value of a column that is not wanted. */
#define MLC_ROWS_LARGE "(large)"

/* Takes on the role and the settings for a query, until mlc_disguise_take_off(). */
extern void mlc_rows_switch_role(MlcDisguise *disguise, struct MlcRows *rows);

/* May the current role read the column? */
extern bool mlc_rows_may_read(const struct MlcRows *rows, AttrNumber attnum);

/* An expression that gives the row r on the primary of a foreign table, as JSON with the local names of its columns. */
extern char *mlc_rows_payload_on_primary(const struct MlcRows *rows);

/* Returns the plan, and raises an error if there is none. */
extern SPIPlanPtr mlc_rows_check_plan(struct MlcRows *rows, SPIPlanPtr plan);

/* A query with the parameters of the join, which gives the number of each key and the count of its rows. */
extern char *mlc_rows_count_query(struct MlcRows *rows, int64 limit);

/* Sets rows->plan, unless a column of the key has no array type. */
extern void mlc_rows_prepare_join(struct MlcRows *rows);

/* Of a tuple that begins with the attributes above.  The payload may point into it. */
extern void mlc_rows_read_tuple(HeapTuple tuple, TupleDesc desc, MlcRow *row);

#endif							/* MLC_AUDIT_ROWS_STATE_H */
