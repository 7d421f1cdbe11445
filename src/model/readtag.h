/*-------------------------------------------------------------------------
 *
 * model/readtag.h
 *	  The tags of read sets: what a load has read, and what a commit has changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_READTAG_H
#define MLC_MODEL_READTAG_H

#include "postgres.h"

#include "model/key.h"
#include "common/hashfn.h"

/* A commit concerns a load if they share a name and one of its columns. */
typedef struct MlcReadTag
{
	uint64		name;
	uint64		columns;
} MlcReadTag;

/* Beside one bit for each column: which rows there are, and where they lie. */
#define MLC_COLUMNS_ROWS (UINT64CONST(1) << 63)
#define MLC_COLUMNS_SYSTEM (UINT64CONST(1) << 62)
#define MLC_COLUMNS_ALL PG_UINT64_MAX

/* An entry's key is MLC_READ_PREFIX, the namespace, a colon, and these bytes in hex. */
#define MLC_READ_KEY_LEN 16

/* A page has two surrogate keys: this, and this with a colon and the same hex digits. */
#define MLC_PAGE_PREFIX "#p"

/* Of a column, by its number in the root of its partitions.  Wide tables share bits. */
static inline uint64
mlc_readtag_column(int attnum)
{
	return UINT64CONST(1) << (attnum - 1) % 62;
}

static inline uint64
mlc_readtag_mix(uint64 bits)
{
	bits = (bits ^ bits >> 30) * UINT64CONST(0xbf58476d1ce4e5b9);
	bits = (bits ^ bits >> 27) * UINT64CONST(0x94d049bb133111eb);
	return bits ^ bits >> 31;
}

/* All names of one relation begin with the same bits. */
#define MLC_READTAG_RELATION_BITS 12

/*
 * The name that every load carries for each relation in its plans.  DDL names it,
 * and for the relay so does a transaction that has changed too many rows.
 */
static inline uint64
mlc_readtag_relation(Oid dbid, Oid relid)
{
	return mlc_readtag_mix((uint64) dbid << 32 | relid);
}

/* The name of a value in a column of that relation. */
static inline uint64
mlc_readtag_value(uint64 relation, int attnum, uint32 hash)
{
	return relation ^ mlc_readtag_mix(relation + ((uint64) (attnum + 1) << 32 | hash)) >> MLC_READTAG_RELATION_BITS;
}

/* The name of all its rows, which every write names. */
static inline uint64
mlc_readtag_rows(uint64 relation)
{
	return mlc_readtag_value(relation, 0, 0);
}

/* For stamps, in place of that: the name of the rows that queries/recording/recheck/log.c has taken. */
static inline uint64
mlc_readtag_logged(uint64 relation)
{
	return mlc_readtag_value(relation, 0, 2);
}

/*
 * A name with all these bits has a hint (queries/resultcache/invalidate/column_hints.c).  One that has
 * them by chance does no harm.
 */
#define MLC_READTAG_HINTED (UINT64CONST(0xfffff) << 32)

/* For stamps: the name of the rows that were not followed one by one.  Every load of the table carries it. */
static inline uint64
mlc_readtag_unseen(uint64 relation)
{
	return mlc_readtag_value(relation, 0, 3) | MLC_READTAG_HINTED;
}

/*
 * For stamps, in place of that: such rows of one partition, which only its own scans depend on.
 * InvalidOid stands for any partition.
 */
static inline uint64
mlc_readtag_unseen_in(uint64 relation, Oid partition)
{
	return mlc_readtag_value(relation, -1, partition);
}

/*
 * For stamps: its mask has keys, which are the bits of columns and expressions.  A commit has those
 * that some row was not named by, and a load those whose values it carries.
 */
static inline uint64
mlc_readtag_unnamed(uint64 relation)
{
	return mlc_readtag_value(relation, 0, 5) | MLC_READTAG_HINTED;
}

/* For stamps, under row security: the name of the rows that were updated, or deleted from a partition. */
static inline uint64
mlc_readtag_revised(uint64 relation)
{
	return mlc_readtag_value(relation, 0, 4);
}

/* For stamps: a name of a relation that only DDL names.  With InvalidOid, the drop of any other object. */
static inline uint64
mlc_readtag_altered(Oid dbid, Oid relid)
{
	return mlc_readtag_value(mlc_readtag_relation(dbid, relid), 0, PG_UINT32_MAX);
}

/*
 * For stamps: the attributes of a role, and the roles that it inherits from directly.  InvalidOid
 * stands for any role.  These names are in the group of the server's own.
 */
static inline uint64
mlc_readtag_role(Oid role)
{
	return mlc_readtag_value(mlc_readtag_relation(InvalidOid, 1), 1, role);
}

/* The name that a load carries for another entry whose value it has used. */
static inline uint64
mlc_readtag_entry(Oid dbid, const uint8 *key)
{
	return hash_bytes_extended(key, MLC_READ_KEY_LEN, dbid);
}

/* Stands for the functions, types and relations of a name in a schema, or with InvalidOid in any. */
static inline uint64
mlc_readtag_object(Oid dbid, Oid schema, const char *name)
{
	return hash_bytes_extended((const unsigned char *) name, (int) strlen(name), (uint64) dbid << 32 | schema);
}

/* A schema that a load has searched, or has used an object of.  No object has an empty name. */
static inline uint64
mlc_readtag_schema(Oid dbid, Oid schema)
{
	return mlc_readtag_object(dbid, schema, "");
}

/* An entry of a search path that was skipped: the schema is missing, or the role lacks USAGE. */
static inline uint64
mlc_readtag_skipped(Oid dbid, const char *schema)
{
	return ~mlc_readtag_object(dbid, InvalidOid, schema);
}

/* Stands for all of these three, in a load that cannot tell which it needs. */
static inline uint64
mlc_readtag_any_object(Oid dbid)
{
	return mlc_readtag_schema(dbid, InvalidOid);
}

/* For qsort() and bsearch(). */
static inline int
mlc_readtag_compare(const void *a, const void *b)
{
	uint64		x = ((const MlcReadTag *) a)->name;
	uint64		y = ((const MlcReadTag *) b)->name;

	return (x > y) - (x < y);
}

/* ---- in WAL: a header, and then sections, each followed by its names ---- */

#define MLC_TAGS_PREFIX "mlcache-tags"

#define MLC_TAGS_PURGE 0x01		/* all read sets go */
#define MLC_TAGS_DDL 0x02		/* the transaction has changed catalogs */
#define MLC_TAGS_EXPRESSIONS 0x04	/* it names them and long texts, unless
									 * 1.2 prepared it */

typedef struct MlcTagsHeader
{
	int64		secret;			/* that of MLC_RULE_FREE */
	uint64		flags;
} MlcTagsHeader;

typedef struct MlcTagsSection
{
	Oid			relid;
	uint32		count;
	uint64		columns;
} MlcTagsSection;

#endif							/* MLC_MODEL_READTAG_H */
