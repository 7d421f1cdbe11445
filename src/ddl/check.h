/*-------------------------------------------------------------------------
 *
 * ddl/check.h
 *	  What attach() refuses, and which capture it picks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_CHECK_H
#define MLC_DDL_CHECK_H

#include "postgres.h"

#include "rule/bound.h"
#include "utils/jsonb.h"

/* What the caller of attach() said; NULL where it said nothing. */
typedef struct MlcAttach
{
	Oid			relid;
	const char *key;			/* NULL: a rule by tag */
	const char *tag;
	const char *consistency;
	const char *action;
	int64		ttl;			/* ms; 0: none */
	int64		negative_ttl;	/* ms; 0: none */
	int64		stale;			/* ms; 0: none */
	int			ncolumns;
	char	  **columns;
	const char *loader;
	const char *filter;
	const char *capture;
	const char *on_unreachable;
	int			nservers;
	char	  **servers;
	Jsonb	   *merge;
	const MlcRule *former;		/* the rule that is altered, or NULL */
	const MlcRule *kept;		/* the removed rule that returns with its id
								 * and its masked secret, or NULL */
	bool		is_preview;		/* {rest} need not be a column */
} MlcAttach;

/*
 * Raises ERROR for whatever cannot be right, and returns the capture,
 * with a NOTICE that says which and why.
 */
extern MlcCapture mlc_check_attach(const MlcAttach *attach, Relation relation);

/* Only the checks that need no other rule, without locking writers out.  Returns the rule as it would be stored. */
extern MlcRule *mlc_check_alone(const MlcAttach *attach);

/* Raises 22023 if a table's rule may give keys of the other rule, and their options do not go together. */
extern void mlc_check_beside(const MlcRule *rule, const MlcRule *other);

/* Raises 54000 for a loader or filter that is too long.  It must come before they are parsed. */
extern void mlc_check_sizes(const MlcAttach *attach);

/* Connects to each server of a new rule once.  It keeps no lock, and the caller should have none. */
extern void mlc_check_servers(const MlcAttach *attach);

/*
 * ERROR 42809 unless every change of the relation and its partitions is in
 * WAL, and nothing else inherits from it; 0A000 if it has row security, and
 * the rule stores rows.
 */
extern void mlc_check_table(Oid relid, bool stores_rows);

/* Is the loader or filter of an altered rule the same as before? */
extern bool mlc_check_keeps_text(const MlcAttach *attach, MlcBoundKind kind);

/* Does it bring a loader other than the stored one, which a deploy passes again? */
extern bool mlc_check_has_new_loader(const MlcAttach *attach);

extern const char *mlc_check_capture_name(MlcCapture capture);

/* Under the action "delete", refuses the options that do not go with it. */
extern void mlc_check_delete(const MlcAttach *attach);

/* Checks only the owner, table, action and key, and returns a rule that has no more than these. */
extern MlcRule *mlc_check_draft(const MlcAttach *attach);

/* The same without the checks of owner and table. */
extern MlcRule *mlc_check_key(const MlcAttach *attach);

/* The operation that an action stands for.  Raises 22023 for an unknown one. */
extern int	mlc_check_parse_action(const char *action);

#endif							/* MLC_DDL_CHECK_H */
