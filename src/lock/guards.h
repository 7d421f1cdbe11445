/*-------------------------------------------------------------------------
 *
 * lock/guards.h
 *	  Which checked tokens the rows under fence_guard() still need.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_GUARDS_H
#define MLC_LOCK_GUARDS_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcGuardCheck
{
	Oid			relid;
	const char *template;
	const char *token_column;
	bool		is_carried;		/* the written row had the name and the token
								 * before */
	bool		is_unwritten;	/* it fires before the row is in the table */
} MlcGuardCheck;

/* What a guard is checking, or NULL. */
extern const MlcGuardCheck *mlc_guards_checking;

/* If a row of that guard has the name and the token already: what the guard's low-water mark is stored under.  Else NULL. */
extern char *mlc_guards_carrier(const char *name, int64 token);

/*
 * The guards whose rows can be found by a lock's name.  Adds to *pinned the label of every
 * guard, and the prefix of names of each other one.  Never waits.
 */
extern List *mlc_guards_find(List **pinned);

/* May a row of those guards carry a token that this checked one fences off? */
extern bool mlc_guards_need(List *guards, const char *name, int64 token);

#endif							/* MLC_LOCK_GUARDS_H */
