/*-------------------------------------------------------------------------
 *
 * queries/audit/sampler.h
 *	  History and alerts for databases that have the result cache and no relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SAMPLER_H
#define MLC_AUDIT_SAMPLER_H

#include "postgres.h"

/* For the launcher, at least once a second.  Needs no connection.  Leaves garbage in the current context. */
extern void mlc_sampler_tend(void);

extern PGDLLEXPORT void mlc_alerter_main(Datum arg);

#endif							/* MLC_AUDIT_SAMPLER_H */
