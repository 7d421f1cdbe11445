/*-------------------------------------------------------------------------
 *
 * refill/round.h
 *	  Puts some rows of a rule into one server, under leases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REFILL_ROUND_H
#define MLC_REFILL_ROUND_H

#include "postgres.h"

#include "session/link.h"

typedef enum MlcRowOutcome
{
	MLC_ROW_AGAIN,				/* try it in a later round */
	MLC_ROW_DONE,				/* it is cached, or is not to be */
	MLC_ROW_FAILED
} MlcRowOutcome;

typedef struct MlcRefillRow
{
	const char *key;			/* the caller's */
	MlcRowOutcome outcome;

	/* of round.c */
	MlcLink    *node;
	bool		leased;
	MlcVersion	lo;
	char	   *payload;		/* NULL: not loaded */
	uint32		payloadlen;
} MlcRefillRow;

/* The caller zeroes it, and sets the first five fields and the keys. */
typedef struct MlcRefillRound
{
	MlcRule    *rule;
	MlcLink    *link;
	int			nrows;
	MlcRefillRow *rows;
	int64	   *budget;			/* commands left for measuring what Redis can
								 * evict */

	bool		too_long;		/* fewer rows would have been better */
	bool		full;			/* Redis has no room for more */
	bool		refused;		/* it has answered OOM */
	const char *failure;		/* why a row has failed: sentences */

	/* of round.c */
	const char *token;
	MlcVersion	hi;
} MlcRefillRound;

/* Returns a token that no other process or call has, in the current context. */
extern char *mlc_refill_new_token(void);

/*
 * Takes leases and loads their rows.  In a transaction; allocates in the current
 * context.  An error of one row fails that row, but 55P03 and 40P01 are raised.
 */
extern void mlc_refill_load(MlcRefillRound *round);

/* Then fills, outside the transaction. */
extern void mlc_refill_store(MlcRefillRound *round);

/* Ends the leases that were not used.  Call it after an error, too. */
extern void mlc_refill_give_back(MlcRefillRound *round);

#endif							/* MLC_REFILL_ROUND_H */
