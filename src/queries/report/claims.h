/*-------------------------------------------------------------------------
 *
 * queries/report/claims.h
 *	  What a client's key says of the session, and whether that is true and enough.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_REPORT_CLAIMS_H
#define MLC_QUERIES_REPORT_CLAIMS_H

#include "postgres.h"

#include "base/reason.h"
#include "nodes/pg_list.h"

/* Lists of MlcScopeItem. */
typedef struct MlcKeyClaims
{
	List	   *reported;		/* items of queries/report/state.h; "" for one
								 * that is absent */
	List	   *declared;		/* values that a function may set itself */
	List	   *custom;			/* of the reported ones: it must not set these */
} MlcKeyClaims;

/* Reads texts such as "name:digest" and "name=value".  False if one is malformed or missing. */
extern bool mlc_claims_read(MlcKeyClaims *claims, List *texts);

/* The names of the reported ones that do not hold now. */
extern List *mlc_claims_broken(const MlcKeyClaims *claims);

/*
 * Why a statement that has read these settings did not run as claimed, or NULL.  One that
 * reads no table may be setting up the session, so only what it has read must hold.
 */
extern const MlcReason *mlc_claims_why(const MlcKeyClaims *claims, List *broken, List *read, bool reads_table);

/* The names that are missing for such a statement, as the client is told them; or NULL. */
extern const char *mlc_claims_needs(const MlcKeyClaims *claims, List *read);

/* Is the key that of a role which the session has, or could take? */
extern bool mlc_claims_may_register(const MlcKeyClaims *claims);

#endif							/* MLC_QUERIES_REPORT_CLAIMS_H */
