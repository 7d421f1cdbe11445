/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/account.h
 *	  Whether maintaining a result pays, by what it has cost and saved.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ACCOUNT_H
#define MLC_INCREMENTAL_ACCOUNT_H

#include "postgres.h"

#include "base/reason.h"
#include "datatype/timestamp.h"

/*
 * The account of one key.  Times are ns of CPU.  A shape has one too, which spares its other
 * keys an attempt that has been in vain, and another for advice.
 */
typedef struct MlcKeyAccount
{
	uint32		id;

	/* While the result is not maintained: */
	uint32		reads;			/* recent ones that came after a write */
	uint32		misses;			/* those of them that found it outdated */
	uint32		pause;			/* so many further misses do not begin */
	uint64		written_at;		/* the tables' stamp at the latest read */
	uint64		loaded_at;		/* tick of the latest outdated entry */
	uint32		rows_hash;		/* and a hash of its rows */
	bool		has_repeated;	/* the entry before had the same rows */
	bool		is_list;		/* partial aggregates are ruled out */
	bool		would_help;		/* for advice, where the setting is off */
	uint8		failures;		/* each doubles the next pause */
	MlcReasonCode obstacle;		/* why it is not maintained, if known */

	/* While it is: */
	int64		balance;
	TimestampTz loading_until;	/* the deadline of a load under way, or 0 */
	TimestampTz busy_until;		/* that of a large delta under way, or 0 */
} MlcKeyAccount;

/* Requests shared memory.  From _PG_init only. */
extern void mlc_account_init(void);

/* Returns the account with this id, which is not 0, or NULL. */
extern MlcKeyAccount *mlc_account_find(uint32 id);

/* The same, but makes a missing account, which may replace another. */
extern MlcKeyAccount *mlc_account_open(uint32 id);

/* Counts a miss, and returns whether it fell into a pause. */
extern bool mlc_account_is_paused(MlcKeyAccount *account);

/* Counts a read of a result that is not maintained, whose tables have this stamp. */
extern void mlc_account_read(MlcKeyAccount *account, uint64 written_at, bool has_missed);

/* Do enough reads miss for maintenance to begin?  "plain" is the time of a run. */
extern bool mlc_account_wants(const MlcKeyAccount *account, int64 plain);

/* Do loads often give the rows that were cached, so that keeping a list may pay? */
extern bool mlc_account_wants_list(const MlcKeyAccount *account);

/* Can the account pay for a load, after a failed delta that has cost so much? */
extern bool mlc_account_affords_load(const MlcKeyAccount *account, int64 plain, int64 spent);

/* Books a refresh, and returns false if maintenance has ceased to pay. */
extern bool mlc_account_book(MlcKeyAccount *account, int64 plain, int64 cost, bool has_changed);

/* The same for one that has given no result. */
extern bool mlc_account_book_loss(MlcKeyAccount *account, int64 plain, int64 cost);

/* Makes this session the one that computes a large delta.  False if another is, or is loading. */
extern bool mlc_account_claim(MlcKeyAccount *account, TimestampTz until);

/* Ends this session's claim, if it has one.  Never throws. */
extern void mlc_account_release(void);

/* Waits for another session's claim to end.  False at the deadline, or if its delta has failed. */
extern bool mlc_account_await(const MlcKeyAccount *account, TimestampTz deadline);

/* Ends maintenance for long enough to make up for the time that it has lost. */
extern void mlc_account_pause(MlcKeyAccount *account, int64 plain, int64 lost, MlcReasonCode why);

#endif							/* MLC_INCREMENTAL_ACCOUNT_H */
