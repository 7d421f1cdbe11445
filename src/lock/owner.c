/*-------------------------------------------------------------------------
 *
 * lock/owner.c
 *	  The names by which Redis knows the sessions that hold locks.
 *
 * A name is "pg-PID-START." and two marks of eight hex digits.  The first stands for the
 * database, and is the same on all its physical copies.  The second stands for that database on
 * one server.  In Redis two sessions conflict only if the first marks agree and the second
 * differ (lua/lock.lua), as between an old primary and its successor.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "common/string.h"
#include "lock/owner.h"
#include "lock/registry.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "redis/claim.h"

#define MARK_LEN 8

static uint32
hash_of(const char *text)
{
	return hash_bytes((const unsigned char *) text, (int) strlen(text));
}

static char *
database_mark(void)
{
	return psprintf("%08x", hash_of(psprintf(UINT64_FORMAT " %u", GetSystemIdentifier(), MyDatabaseId)));
}

const char *
mlc_owner_name(void)
{
	static char name[MLC_LOCK_OWNER_LEN];
	char	   *server;

	if (name[0] != '\0')
		return name;
	server = psprintf(UINT64_FORMAT " %u %u %s %d %s", GetSystemIdentifier(),
					  GetWALInsertionTimeLine(), MyDatabaseId, mlc_claim_host(),
					  PostPortNumber, DataDir);
	snprintf(name, sizeof(name), "pg-%d-%llx.%s%08x", MyProcPid,
			 (unsigned long long) MyStartTimestamp, database_mark(), hash_of(server));
	return name;
}

bool
mlc_owner_is_local(const char *owner)
{
	const char *own = mlc_owner_name();

	return pg_str_endswith(owner, own + strlen(own) - MARK_LEN);
}

bool
mlc_owner_is_stranger(const char *owner)
{
	const char *dot = strchr(owner, '.');

	return dot != NULL && strncmp(dot + 1, database_mark(), MARK_LEN) != 0;
}
