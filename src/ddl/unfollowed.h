/*-------------------------------------------------------------------------
 *
 * ddl/unfollowed.h
 *	  Which tables an unfollowed document may read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_UNFOLLOWED_H
#define MLC_DDL_UNFOLLOWED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

/* The Oids of the tables and views that the document reads now, or names in "reads". */
extern List *mlc_unfollowed_relations(const MlcRule *document);

/* As RangeVars, the other relations that have the name of one that it reads or has read. */
extern List *mlc_unfollowed_namesakes(const MlcRule *document);

/*
 * For a document that could not be analyzed because of a lock.  Adds a stopgap on each table that
 * it has read or reads now, and on those behind these relations and functions, which its text may
 * have come to name.  by_user is as MLC_FOLLOW_BY_USER.
 */
extern void mlc_unfollowed_add_stopgaps(const MlcRule *document, List *relations, List *functions, bool by_user);

/* Is this rule a source that the monitor has yet to remove, since its table is no longer read? */
extern bool mlc_unfollowed_is_obsolete(const MlcRule *rule);

#endif							/* MLC_DDL_UNFOLLOWED_H */
