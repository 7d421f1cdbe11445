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

/* While a guard checks a token that its row had already: mlc_guards_label() of it.  Else NULL. */
extern const char *mlc_guards_carrier;

/* What a guard's low-water mark is stored under.  No lock has such a name. */
extern char *mlc_guards_label(Oid relid, const char *template, const char *token_column);

/*
 * The guards whose rows can be found by a lock's name.  Adds to *pinned the label of every
 * guard, and the prefix of names of each other one.  Never waits.
 */
extern List *mlc_guards_find(List **pinned);

/* May a row of those guards carry a token that this checked one fences off? */
extern bool mlc_guards_need(List *guards, const char *name, int64 token);

#endif							/* MLC_LOCK_GUARDS_H */
