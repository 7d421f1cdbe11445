/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/checksum.c
 *	  A checksum of rows that does not depend on their order.
 *
 * Without ORDER BY, a change of a column that was not read may move a row.  So
 * the hashes of the rows are added up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tupmacs.h"
#include "base/compat.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "queries/resultcache/results/checksum.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#define ROW_SEPARATOR ",\n "

static uint64
hash_memory(const void *data, Size len)
{
	return hash_bytes_extended(data, (int) len, 0);
}

/*
 * Other types may store one value in several ways: a row can have compressed
 * fields, and padding need not be zero.
 */
static bool
is_hashed_as_stored(Oid type)
{
	return type == TEXTOID || type == VARCHAROID || type == BPCHAROID || type == BYTEAOID ||
		type == JSONOID || type == JSONBOID || type == NUMERICOID || type == UUIDOID;
}

static uint64
hash_value(Form_pg_attribute column, Datum value)
{
	Oid			output;
	bool		is_varlena;
	const char *printed;

	if (column->attbyval)
	{
		Datum		word = 0;

		/* The unused bits of a datum depend on where it comes from. */
		store_att_byval(&word, value, column->attlen);
		return word;
	}
	if (is_hashed_as_stored(column->atttypid))
		return datum_image_hash(value, false, column->attlen);
	getTypeOutputInfo(column->atttypid, &output, &is_varlena);
	printed = OidOutputFunctionCall(output, value);
	return hash_memory(printed, strlen(printed));
}

void
mlc_checksum_add(MlcChecksum *checksum, TupleTableSlot *slot)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;
	uint64		hash = 0;

	slot_getallattrs(slot);
	for (int i = 0; i < desc->natts; i++)
	{
		/* Each column leaves a mark, so the position of a NULL counts. */
		if (slot->tts_isnull[i])
		{
			hash = mlc_readtag_mix(hash + 2);
			continue;
		}
		hash = mlc_readtag_mix(hash + 1);
		hash = mlc_readtag_mix(hash + hash_value(TupleDescAttr(desc, i), slot->tts_values[i]));
	}
	checksum->rows++;
	checksum->sum += hash;
}

MlcChecksum
mlc_checksum_of_tuples(const MlcTuples *tuples, TupleDesc desc)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(desc, &TTSOpsVirtual);
	MlcChecksum checksum = {0};
	int			offset = 0;

	while (mlc_tuples_next(tuples, &offset, slot))
	{
		CHECK_FOR_INTERRUPTS();
		mlc_checksum_add(&checksum, slot);
	}
	ExecDropSingleTupleTableSlot(slot);
	return checksum;
}

MlcChecksum
mlc_checksum_of_json(const char *array, Size len)
{
	const char *row = array + strlen("[");
	const char *end = array + len - strlen("]");
	MlcChecksum checksum = {0};

	while (row < end)
	{
		const char *separator = memmem(row, end - row, ROW_SEPARATOR, strlen(ROW_SEPARATOR));

		CHECK_FOR_INTERRUPTS();
		checksum.rows++;
		if (separator == NULL)
		{
			checksum.sum += hash_memory(row, end - row);
			break;
		}
		checksum.sum += hash_memory(row, separator - row);
		row = separator + strlen(ROW_SEPARATOR);
	}
	return checksum;
}
