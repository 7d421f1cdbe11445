/*-------------------------------------------------------------------------
 *
 * commit/handover.c
 *	  Keys that pass from one row to another within a transaction.
 *
 * The last event of a key is the one that counts.  Under a deferrable unique
 * constraint that is not enough: a row may arrive at a key before the old holder
 * leaves it, and the removal would then wipe out the new value.
 *
 * At commit at most one row has the key.  So if the row that arrived last has
 * not left, its value is right, and the leaving of any other row is no event.
 * If it may have left, an earlier row may still be there, whose value is not at
 * hand; then the entry is removed, and a replica is loaded from the table.
 *
 * Decoding tells rows apart by a hash of their replica identity.  The trigger
 * knows that a version which is older than the transaction has not arrived in
 * it.  Either may take two rows for the same, which costs a reload, but neither
 * takes one row for two.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/hash.h"
#include "catalog/pg_index.h"
#include "commit/handover.h"
#include "commit/xact.h"
#include "common/hashfn.h"
#include "rule/payload.h"
#include "utils/datum.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#define ANY_ROW 0				/* an identity that is not known */
#define ARRIVAL_BYTES 48		/* with what the hash table adds */

typedef struct Arrival
{
	uint64		key;			/* a hash of rule and key */
	uint32		row;
} Arrival;

/* May two rows have the same key for a while? */
static bool
is_deferrable(MlcBinding *binding, Relation relation)
{
	ListCell   *lc;

	if (!mlc_event_has_value(binding->rule->action) || likely(binding->knows_deferrable))
		return binding->deferrable;
	foreach(lc, RelationGetIndexList(relation))
	{
		Form_pg_index index = mlc_catalog_cached_form(INDEXRELID, lfirst_oid(lc));

		for (int i = 0; index && i < binding->rule->template->ncolumns; i++)
			binding->deferrable |= index->indisunique && !index->indimmediate &&
				index->indkey.values[0] == binding->attnums[i];
	}
	binding->knows_deferrable = true;
	return binding->deferrable;
}

/* ---- WAL capture ---- */

static uint64
hash_key(MlcBinding *binding, StringInfo key)
{
	return hash_bytes_extended((const unsigned char *) key->data, key->len,
							   binding->rule->id);
}

static uint32
identify(Relation relation, HeapTuple tuple)
{
	TupleDesc	desc = RelationGetDescr(relation);
	uint32		hash = 0;

	for (AttrNumber attnum = 1; attnum <= desc->natts; attnum++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, attnum - 1);
		bool		isnull;
		Datum		value;

		if (att->attisdropped || !mlc_bind_identity_covers(relation, &attnum, 1))
			continue;
		if (mlc_payload_is_missing(tuple, desc, attnum))
			return ANY_ROW;
		value = heap_getattr(tuple, attnum, desc, &isnull);
		hash = hash_combine(hash, isnull ? 0 :
							datum_image_hash(value, att->attbyval, att->attlen));
	}
	return hash;
}

void
mlc_handover_arrive(MlcArrivals *arrivals, MlcBinding *binding,
					Relation relation, HeapTuple tuple, StringInfo key)
{
	uint64		hash;
	Arrival    *arrival;

	if (likely(!is_deferrable(binding, relation)))
		return;
	if (arrivals->table == NULL)
		arrivals->table = mlc_hash_create(arrivals->context, "mlcache arrivals", 16, sizeof(uint64), sizeof(Arrival));
	arrivals->incomplete = hash_get_num_entries(arrivals->table) >=
		(int64) mlc_relay_work_mem * 1024 / ARRIVAL_BYTES;
	hash = hash_key(binding, key);
	arrival = hash_search(arrivals->table, &hash,
						  arrivals->incomplete ? HASH_FIND : HASH_ENTER, NULL);
	if (arrival)
		arrival->row = arrivals->altered ? ANY_ROW : identify(relation, tuple);
}

bool
mlc_handover_leave(MlcArrivals *arrivals, MlcBinding *binding,
				   Relation relation, HeapTuple tuple, StringInfo key, MlcOp *op)
{
	uint64		hash;
	Arrival    *arrival;

	*op = mlc_rule_leave_op(binding->rule);
	if (likely(arrivals->table == NULL) || !is_deferrable(binding, relation))
		return true;
	hash = hash_key(binding, key);
	arrival = hash_search(arrivals->table, &hash, HASH_FIND, NULL);
	if (arrival && arrival->row != ANY_ROW)
	{
		uint32		row = identify(relation, tuple);

		if (row != ANY_ROW && row != arrival->row)
			return false;
	}
	if ((arrival || arrivals->incomplete) && binding->rule->action == MLC_OP_REPLICATE)
		*op = MLC_OP_REFRESH;
	return true;
}

/* ---- trigger capture ---- */

bool
mlc_handover_is_superseded(HeapTuple tuple)
{
	uint16		infomask = tuple->t_data->t_infomask;

	return (infomask & HEAP_XMAX_INVALID) == 0 &&
		!HEAP_XMAX_IS_LOCKED_ONLY(infomask) &&
		!MLC_FAULT_SKIP("capture-last-version");
}

bool
mlc_handover_trigger(MlcBinding *binding, Relation relation, HeapTuple tuple,
					 bool is_new, StringInfo key, MlcOp *op)
{
	MlcRule    *rule = binding->rule;
	MlcOp		last = MLC_OP_INVALIDATE;

	if (!mlc_event_has_value(rule->action))
		return true;
	if (!is_new)
	{
		if (!TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetRawXmin(tuple->t_data)))
			return !mlc_xact_last_op(rule, key->data, key->len, &last);
		if (is_deferrable(binding, relation))
			*op = MLC_OP_REFRESH;
		return true;
	}

	/*
	 * Statements in other triggers fire theirs before this one.  They may
	 * have taken this row away from the key, or led another one through it.
	 */
	if (mlc_handover_is_superseded(tuple))
	{
		if (!mlc_xact_last_op(rule, key->data, key->len, &last) || last != rule->action)
			*op = MLC_OP_REFRESH;
	}
	else if (is_deferrable(binding, relation) &&
			 mlc_xact_last_op(rule, key->data, key->len, &last) && last == MLC_OP_REFRESH &&
			 HeapTupleHeaderGetRawCommandId(tuple->t_data) != GetCurrentCommandId(false))
		*op = MLC_OP_REFRESH;
	return true;
}
