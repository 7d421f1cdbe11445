/*-------------------------------------------------------------------------
 *
 * rule/ended.h
 *	  Tells when DDL ends the deletions of a rule.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_ENDED_H
#define MLC_RULE_ENDED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

#define MLC_ENDED_BROKEN "Until then, a change whose keys cannot be found deletes all keys of the template."

/* The rule's table is dropped, or has a new name, or the view of its query has been dropped. */
extern void mlc_ended_table(const MlcRule *rule);
extern void mlc_ended_name(const MlcRule *rule);
extern void mlc_ended_query(const MlcRule *rule);

/* The templates of those queries, as rows of mlc_spi_run().  One that is attached is forgotten. */
extern List *mlc_ended_queries(void);
extern void mlc_ended_forget(const char *key);

#endif							/* MLC_RULE_ENDED_H */
