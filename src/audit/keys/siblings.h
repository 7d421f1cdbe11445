/*-------------------------------------------------------------------------
 *
 * audit/keys/siblings.h
 *	  Tells the other cached keys of a table from logins, where a template matches both.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SIBLINGS_H
#define MLC_AUDIT_SIBLINGS_H

#include "postgres.h"

#include "audit/keys/preview.h"

/*
 * Counts the keys without a row in a sample that seem to be cached values all the same.  May read
 * the rule's table for the sample's lookup_timeout, and keeps no lock.
 */
extern int	mlc_siblings_count(const MlcPreview *preview);

#endif							/* MLC_AUDIT_SIBLINGS_H */
