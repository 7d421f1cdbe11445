/*-------------------------------------------------------------------------
 *
 * lock/members.c
 *	  The names that an escalated lock of the session stands for.
 *
 * The application does not know of an escalation, and releases the names that it has
 * acquired.  Together they count as one acquisition of the path.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "lock/members.h"

void
mlc_members_add(MlcHeld *path, const char *name, int count)
{
	HASHCTL		ctl = {.keysize = MLC_LOCK_NAME_LEN,.entrysize = sizeof(MlcLockMember)};
	MlcLockMember *member;
	bool		found;

	if (path->members == NULL)
		path->members = hash_create("mlcache escalated locks", 16, &ctl, HASH_ELEM | HASH_STRINGS);
	member = hash_search(path->members, name, HASH_ENTER, &found);
	member->count = (found ? member->count : 0) + count;
}

List *
mlc_members_list(MlcHeld *path)
{
	HASH_SEQ_STATUS status;
	MlcLockMember *member;
	List	   *members = NIL;

	hash_seq_init(&status, path->members);
	while ((member = hash_seq_search(&status)) != NULL)
		members = lappend(members, member);
	return members;
}

void
mlc_members_take_over(MlcHeld *path, MlcHeld *below)
{
	int			by_name = below->sessions;

	if (below->members)
	{
		foreach_ptr(MlcLockMember, member, mlc_members_list(below))
			mlc_members_add(path, member->name, member->count);
		by_name--;
	}
	if (by_name > 0)
		mlc_members_add(path, below->name, by_name);
}

MlcHeld *
mlc_members_find(const char *name)
{
	for (const char *colon = strchr(name, ':'); colon; colon = strchr(colon + 1, ':'))
	{
		MlcHeld    *path = mlc_held_find(pnstrdup(name, colon - name));

		if (path && path->members && hash_search(path->members, name, HASH_FIND, NULL))
			return path;
	}
	return NULL;
}

bool
mlc_members_remove(MlcHeld *path, const char *name)
{
	MlcLockMember *member = hash_search(path->members, name, HASH_FIND, NULL);

	path->released++;
	if (--member->count == 0)
		(void) hash_search(path->members, name, HASH_REMOVE, NULL);
	if (hash_get_num_entries(path->members) > 0)
		return false;
	hash_destroy(path->members);
	path->members = NULL;
	return true;
}
