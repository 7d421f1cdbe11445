/*-------------------------------------------------------------------------
 *
 * audit/takeover.h
 *	  The look at Redis with which a rule is attached.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_TAKEOVER_H
#define MLC_AUDIT_TAKEOVER_H

#include "postgres.h"

#include "ddl/check.h"

typedef struct MlcTakeover MlcTakeover;

/*
 * Samples the keys that a new template with a text column would take.  A table is looked
 * at before it is locked, and a document once it is stored.  Errors are put off.
 */
extern MlcTakeover *mlc_takeover_sample(const MlcAttach *attach, bool is_document);

/* Where most of those keys have no row, warns, or under the action "delete" raises 55000. */
extern void mlc_takeover_check(const MlcTakeover *takeover);

#endif							/* MLC_AUDIT_TAKEOVER_H */
