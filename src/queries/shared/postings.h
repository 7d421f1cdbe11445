/*-------------------------------------------------------------------------
 *
 * queries/shared/postings.h
 *	  An inverted index from tags to entries, in one fixed piece of memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_POSTINGS_H
#define MLC_QUERIES_SHARED_POSTINGS_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "model/readtag.h"

/* Cells are known by their numbers, and 0 is none. */
typedef struct MlcIndexEntry
{
	uint32		older;			/* among the entries of its database */
	uint32		newer;
	uint32		postings;
	uint32		key;
	uint32		next;			/* in the bucket of its key */
	uint16		query;
	uint8		database;
	uint8		page:1;
	uint8		document:1;		/* it has a text */
	uint8		doomed:1;		/* it is evicted even if there is room */
} MlcIndexEntry;

#define MLC_INDEX_TEXT 20

typedef union MlcIndexCell
{
	MlcIndexEntry entry;
	struct
	{
		uint8		bytes[MLC_READ_KEY_LEN];
		uint64		digest;		/* of the entry's tags */
	}			key;
	struct
	{
		uint32		next;
		char		bytes[MLC_INDEX_TEXT];	/* the last ones are NULs */
	}			text;
	struct
	{
		MlcReadTag	is;
		uint32		next;		/* in its bucket */
		uint32		postings;
	}			tag;
	struct
	{
		uint32		tag;
		uint32		entry;
		uint32		next;		/* of the same tag */
		uint32		previous;
		uint32		sibling;	/* of the same entry */
		uint32		text;		/* in the first of a document: its key */
	}			posting;
	uint32		next_free;
} MlcIndexCell;

/* The entries of one database, by age. */
typedef struct MlcIndexQueue
{
	uint32		oldest;
	uint32		newest;
	uint32		entries;
	uint32		cells;			/* without those of tags */
} MlcIndexQueue;

typedef struct MlcIndex
{
	uint32		ncells;
	uint32		nfree;
	uint32		untouched;		/* the first cell that was never used */
	uint32		freed;
	uint32		nbuckets;
	uint32	   *by_tag;
	uint32	   *by_key;
	MlcIndexCell *cells;
} MlcIndex;

/* The most cells that an entry with so many tags takes. */
#define MLC_INDEX_CELLS(ntags) (2 + 2 * (uint32) (ntags))

/* And the most that its text takes. */
#define MLC_INDEX_TEXT_CELLS(len) (((uint32) (len) + MLC_INDEX_TEXT - 1) / MLC_INDEX_TEXT)

/* The memory must be all zeros.  It is not touched before it is needed. */
extern void mlc_postings_init(MlcIndex *index, char *memory, Size size);

/* Adds the newest entry of a queue.  The caller has seen to it that there is room. */
extern uint32 mlc_postings_add(MlcIndex *index, MlcIndexQueue *queue, uint8 database, const uint8 *key,
							   const MlcReadTag *tags, int ntags);

extern void mlc_postings_remove(MlcIndex *index, MlcIndexQueue *queue, uint32 entry);

/* Gives a new entry, which must have a tag, the key of its document; and reads that. */
extern void mlc_postings_set_text(MlcIndex *index, MlcIndexQueue *queue, uint32 entry, const char *text, uint32 len);
extern void mlc_postings_append_text(const MlcIndex *index, uint32 entry, StringInfo out);

/* Makes the entry the newest of its queue, or the oldest. */
extern void mlc_postings_move(MlcIndex *index, MlcIndexQueue *queue, uint32 entry, bool newest);

/* Some entry that carries the name with one of the columns, or 0. */
extern uint32 mlc_postings_by_tag(const MlcIndex *index, uint64 name, uint64 columns);

/* The next entry of a key after the given one; the first after 0. */
extern uint32 mlc_postings_by_key(const MlcIndex *index, uint8 database, const uint8 *key, uint32 after);

/* The same for two sets of tags, whatever their order. */
extern uint64 mlc_postings_digest(const MlcReadTag *tags, int ntags);

#endif							/* MLC_QUERIES_SHARED_POSTINGS_H */
