/*-------------------------------------------------------------------------
 *
 * read/ask.h
 *	  Asking Redis for keys: a look, then leases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_ASK_H
#define MLC_READ_ASK_H

#include "postgres.h"

#include "read/read.h"


/* Redis takes strings up to 512 MB; this leaves room for the rest. */
#define MLC_FILL_MAX ((uint32) 511 * 1024 * 1024)

/* A name for the leases of one call, in the current context. */
extern const char *mlc_ask_token(bool of_rule);

/*
 * Asks for the reads whose state is MLC_READ_ASK, until each has an answer, or
 * mlc_lease_pause() ends the wait for those that somebody else loads.  Afterwards
 * none is in that state.  The caller's leases have the token's name, and need
 * mlc_lease_end().  A read without a rule must come alone.  Never throws for
 * trouble with Redis.
 */
extern void mlc_ask(MlcRead *reads, int n, const char *token,
					const MlcBound *bound);

#endif							/* MLC_READ_ASK_H */
