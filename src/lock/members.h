/*-------------------------------------------------------------------------
 *
 * lock/members.h
 *	  The names that an escalated lock of the session stands for.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_MEMBERS_H
#define MLC_LOCK_MEMBERS_H

#include "postgres.h"

#include "lock/held.h"

typedef struct MlcLockMember
{
	char		name[MLC_LOCK_NAME_LEN];	/* hash key */
	int			count;			/* how often the session has acquired it */
} MlcLockMember;

/* The path takes over all that the session holds by a lock below it. */
extern void mlc_members_take_over(MlcHeld *path, MlcHeld *below);

/* The session has acquired the name so many times more. */
extern void mlc_members_add(MlcHeld *path, const char *name, int count);

/* The escalated lock that stands for the name, or NULL. */
extern MlcHeld *mlc_members_find(const char *name);

/* The session releases the name once.  True: that was the last of all, so the path is to be released. */
extern bool mlc_members_remove(MlcHeld *path, const char *name);

/* Its members, of MlcLockMember. */
extern List *mlc_members_list(MlcHeld *path);

#endif							/* MLC_LOCK_MEMBERS_H */
