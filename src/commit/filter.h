/*-------------------------------------------------------------------------
 *
 * commit/filter.h
 *	  Decides whether a rule's filter spares a changed row its event.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_FILTER_H
#define MLC_COMMIT_FILTER_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "rule/rule.h"

typedef struct MlcFilter MlcFilter;

/* The rule's filter for its table or a partition, in this context.  Only a cancel is raised. */
extern MlcFilter *mlc_filter_prepare(MlcRule *rule, Relation relation, MemoryContext context);

/* Must it be evaluated as the table's owner, with pinned settings (rule/disguise.h)? */
extern bool mlc_filter_needs_owner(const MlcFilter *filter);

/* Is it certain that no entry depends on this row?  Only a cancel is raised. */
extern bool mlc_filter_excludes(MlcFilter *filter, TupleTableSlot *row);

#endif							/* MLC_COMMIT_FILTER_H */
