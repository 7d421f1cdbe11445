/*-------------------------------------------------------------------------
 *
 * commit/strong.h
 *	  What a commit under strong rules does beside WAL: quarantine before,
 *	  release after.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_STRONG_H
#define MLC_COMMIT_STRONG_H

#include "postgres.h"

#include "commit/marks.h"

/*
 * At PRE_COMMIT or PRE_PREPARE: puts this transaction's mark on every key, on
 * every server of its rule, and closes their lines in L1; a rule as a whole
 * is closed by its prefix.  One round trip a server, which lasts until
 * mlc_strong_await(): the message is written meanwhile.  What rules refers to
 * must live as long as the transaction.
 *
 * Both raise 08xxx when a server cannot be reached, or refuses; a WARNING
 * instead where every rule of that server says so (degrade).  Interruptible.
 */
extern void mlc_strong_quarantine(MlcStrongRule *rules, int nrules,
								  bool prepare);
extern void mlc_strong_await(void);

/*
 * In the callback of COMMIT (version: this commit's) or ABORT (NULL): ends the
 * marks and opens L1.  Never throws, waits or allocates with palloc; what could
 * not be sent is left to the relay's sweep.  False: there was no quarantine, or
 * it could not be ended everywhere.
 */
extern bool mlc_strong_release(const MlcVersion *version);

/* In the callback of PREPARE: the marks stay. */
extern void mlc_strong_prepared(void);

#endif							/* MLC_COMMIT_STRONG_H */
