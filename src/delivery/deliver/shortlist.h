/*-------------------------------------------------------------------------
 *
 * delivery/deliver/shortlist.h
 *	  The keys that a purge tries ahead of its scan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SHORTLIST_H
#define MLC_DELIVER_SHORTLIST_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcShortlist MlcShortlist;

extern MlcShortlist *mlc_shortlist_create(MemoryContext context);

/* Adds the keys of a roster (rule/roster.h), or those of a rule's table. */
extern void mlc_shortlist_add_keys(MlcShortlist *shortlist, const char *keys, int len);
extern void mlc_shortlist_add_rule(MlcShortlist *shortlist, int32 rule);

/*
 * Returns up to count keys, which are good until the next call of any of these.
 * More may follow after none.  Not while a transaction is being decoded.
 */
extern List *mlc_shortlist_next(MlcShortlist *shortlist, int count);

#endif							/* MLC_DELIVER_SHORTLIST_H */
