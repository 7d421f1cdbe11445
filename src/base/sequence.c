/*-------------------------------------------------------------------------
 *
 * base/sequence.c
 *	  Draws from one of our sequences, and leaves the session and its transaction as they were.
 *
 * nextval() and setval() would assign an xid, and refuse a read-only transaction.  So the
 * sequence's page is changed here, and logged by a generic WAL record.
 *
 * Locks: that of the sequence's buffer, between reading and setting it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/generic_xlog.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "base/sequence.h"
#include "commands/sequence.h"
#include "storage/bufmgr.h"
#include "utils/fmgrprotos.h"
#include "utils/rel.h"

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

int64
mlc_sequence_advance(Oid seqid, int count)
{
	Relation	sequence = relation_open(seqid, RowExclusiveLock);
	Buffer		buffer = ReadBuffer(sequence, 0);
	GenericXLogState *change = GenericXLogStart(sequence);
	Page		page;
	HeapTupleData tuple;
	Form_pg_sequence_data state;
	int64		first;

	LockBuffer(buffer, BUFFER_LOCK_EXCLUSIVE);
	page = GenericXLogRegisterBuffer(change, buffer, GENERIC_XLOG_FULL_IMAGE);
	tuple.t_data = (HeapTupleHeader) PageGetItem(page, PageGetItemId(page, FirstOffsetNumber));
	state = (Form_pg_sequence_data) GETSTRUCT(&tuple);
	first = state->is_called ? state->last_value + 1 : state->last_value;
	state->last_value = first + count - 1;
	state->is_called = true;
	state->log_cnt = 0;
	(void) GenericXLogFinish(change);
	UnlockReleaseBuffer(buffer);
	relation_close(sequence, RowExclusiveLock);
	return first;
}
