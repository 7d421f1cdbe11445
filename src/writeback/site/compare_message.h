/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_message.h
 *	  The questions and answers by which sites compare a table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_COMPARE_MESSAGE_H
#define MLC_SITE_COMPARE_MESSAGE_H

#include "postgres.h"

#include "writeback/site/wire.h"

/* The numbers are sent, so they never change. */
typedef enum MlcQuestionKind
{
	MLC_QUESTION_SUMS,			/* a checksum for each part of the buckets */
	MLC_QUESTION_ROWS,			/* keys and hashes of the buckets' rows */
	MLC_QUESTION_MENDED			/* rows were restated; the answer is empty */
} MlcQuestionKind;

/* A bucket holds the rows whose keys' hashes begin with the same bits. */
typedef struct MlcBuckets
{
	int			bits;
	int			count;
	uint64	   *prefixes;		/* ascending */
} MlcBuckets;

typedef struct MlcQuestion
{
	const char *origin;			/* these two name its batch */
	int64		number;
	const char *cut;			/* a vector as JSON: the state that is meant */
	int64		patience;		/* ms for which the origin waits */
	MlcQuestionKind kind;
	uint64		seed;			/* of all hashes */
	MlcBuckets	buckets;
	int			split;			/* SUMS: each bucket has 2^split parts */
	StringInfo	directory;		/* these two name the table and its columns */
	StringInfo	sample;
} MlcQuestion;

/* The subject of a question at this site; good until the transaction ends. */
typedef struct MlcSubject
{
	MlcSiteTable *table;
	List	   *columns;		/* MlcSiteStep; the verb ADD marks a sum */
	bool		after_migration;
} MlcSubject;

/* Begins a worker that compares. */
extern void mlc_message_connect(Oid dbid);

/* Sleeps, or with 0 does not.  Ends the worker if its database is being dropped. */
extern void mlc_message_pause(long ms);

/*
 * Runs work in a transaction with SPI.  For patience ms it tries again where another
 * transaction is in the way, and then raises that error, mostly 55P03.
 */
extern void mlc_message_run(void (*work) (void *), void *argument, int64 patience);

/* Makes a question be about this table. */
extern void mlc_message_set_subject(MlcQuestion *question, MlcSiteTable *table, bool after_migration);

/* Locks the table and its partitions, or raises 55000.  Needs SPI. */
extern MlcSubject mlc_message_subject(const MlcQuestion *question);

/* The rest run transactions of their own. */

/* Sends to a JSON array of ids.  Sets origin, number and cut. */
extern void mlc_message_ask(MlcQuestion *question, const char *sites);

/* Takes the next question for this site.  False: there is none. */
extern bool mlc_message_take(MlcQuestion *question, StringInfo *body);
extern void mlc_message_parse(MlcQuestion *question, StringInfo body);

/* Sends the answer, or else the reason why there is none. */
extern void mlc_message_answer(const MlcQuestion *question, StringInfo answer, const char *reason);

/* Returns the answer of a site.  Without one, *reason is NULL if it may still come. */
extern StringInfo mlc_message_collect(const MlcQuestion *question, const char *site, char **reason);

/* Bytes with their length.  What is read points into the input. */
extern void mlc_message_put_bytes(StringInfo out, const StringInfoData *bytes);
extern StringInfo mlc_message_bytes(StringInfo in);

#endif							/* MLC_SITE_COMPARE_MESSAGE_H */
