/*-------------------------------------------------------------------------
 *
 * base/sequence.c
 *	  Draws from one of our sequences without changing the session's lastval().
 *
 * Locks: one on the sequence as an object, between reading and setting it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/sequence.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/fmgrprotos.h"
#include "utils/snapmgr.h"

int64
mlc_sequence_last(Oid seqid)
{
	LOCAL_FCINFO(fcinfo, 1);
	Datum		value;

	InitFunctionCallInfoData(*fcinfo, NULL, 1, InvalidOid, NULL, NULL);
	fcinfo->args[0].value = ObjectIdGetDatum(seqid);
	fcinfo->args[0].isnull = false;
	value = pg_sequence_last_value(fcinfo);
	return fcinfo->isnull ? 0 : DatumGetInt64(value);
}

/* Where an unused sequence begins, as after ALTER SEQUENCE RESTART. */
static int64
first_value(Oid seqid)
{
	return *(int64 *) linitial(mlc_catalog_forms(mlc_catalog_begin(seqid, InvalidOid, SnapshotAny, 0, InvalidOid)));
}

int64
mlc_sequence_advance(Oid seqid, int count)
{
	Oid			user;
	int			security;
	int64		last;

	GetUserIdAndSecContext(&user, &security);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, security | SECURITY_LOCAL_USERID_CHANGE);
	LockDatabaseObject(RelationRelationId, seqid, 0, ExclusiveLock);
	last = mlc_sequence_last(seqid);
	if (last == 0)
		last = first_value(seqid) - 1;
	(void) DirectFunctionCall2(setval_oid, ObjectIdGetDatum(seqid), Int64GetDatum(last + count));
	UnlockDatabaseObject(RelationRelationId, seqid, 0, ExclusiveLock);
	SetUserIdAndSecContext(user, security);
	return last + 1;
}
