/*-------------------------------------------------------------------------
 *
 * ddl/renamed.h
 *	  The names that the columns of a rule had when it was attached.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_RENAMED_H
#define MLC_DDL_RENAMED_H

#include "postgres.h"

#include "nodes/bitmapset.h"
#include "rule/rule.h"

/* A row of mlcache.rule_column. */
typedef struct MlcRenamed
{
	char	   *written;
	char	   *present;		/* NULL if the column was dropped */
} MlcRenamed;

/* The MlcRenamed of a rule. */
extern List *mlc_renamed_columns(const MlcRule *rule);

/* A column of the rule has got another name, or with NULL was dropped. */
extern void mlc_renamed_remember(const MlcRule *rule, const char *was, const char *present);
extern void mlc_renamed_forget(const MlcRule *rule, const char *written);

/* This key or tag of the rule, with another name for a column. */
extern char *mlc_renamed_in(const MlcRule *rule, const char *key, const char *from, const char *to);

/* The key or tag with the names that its columns had when the rule was attached. */
extern char *mlc_renamed_written_key(const MlcRule *rule);

/*
 * If a column of the key or tag was renamed, and a new one has its name, returns the key or tag that
 * names the new one.  Otherwise NULL.
 */
extern char *mlc_renamed_replaced_key(const MlcRule *rule);

/* Has the rule stay with its present columns, whichever get their former names. */
extern void mlc_renamed_forget_all(const MlcRule *rule);

/* The ids of the rules that have followed a renamed or dropped column. */
extern Bitmapset *mlc_renamed_rules(void);

#endif							/* MLC_DDL_RENAMED_H */
