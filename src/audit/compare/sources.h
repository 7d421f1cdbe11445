/*-------------------------------------------------------------------------
 *
 * audit/compare/sources.h
 *	  Gives a comparison the keys of a template: those in Redis, or those that a caller has handed over.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SOURCES_H
#define MLC_AUDIT_SOURCES_H

#include "postgres.h"

#include "audit/compare/comparison.h"
#include "audit/compare/walk.h"

/* Each takes the first look.  Of the walk they use only audit, rule, older and seen. */

/* At all masters of a server.  Begins the progress of this activity, which the caller ends. */
extern void mlc_sources_scan(MlcComparison *comparison, MlcWalk *walk, MlcLink *server, const char *activity);

/* At some names of one Redis.  Unlike the others, it leaves ending the look to the caller. */
extern void mlc_sources_names(MlcComparison *comparison, MlcWalk *walk, MlcRemote *remote, MlcReply **names, size_t n);

/* At comparison->given, with progress likewise.  Returns how many keys do not match the template. */
extern int64 mlc_sources_given(MlcComparison *comparison, MlcWalk *walk);

#endif							/* MLC_AUDIT_SOURCES_H */
