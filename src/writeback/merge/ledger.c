/*-------------------------------------------------------------------------
 *
 * writeback/merge/ledger.c
 *	  The tables mlcache.applied, merge_rejected and merge_conflict.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "base/compat.h"
#include "base/sequence.h"
#include "catalog/pg_type.h"
#include "writeback/merge/ledger.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#define APPLIED_WRITER 1
#define APPLIED_NUMBER 2

int64
mlc_ledger_applied(const char *writer)
{
	Relation	applied = table_open(mlc_merge_relid("applied"), AccessShareLock);
	int64		number = 0;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		isnull;

	ScanKeyInit(&key, APPLIED_WRITER, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(writer));
	scan = systable_beginscan(applied, mlc_merge_relid("applied_pkey"), true, GetActiveSnapshot(), 1, &key);
	if (HeapTupleIsValid(tuple = systable_getnext(scan)))
		number = DatumGetInt64(heap_getattr(tuple, APPLIED_NUMBER, RelationGetDescr(applied), &isnull));
	systable_endscan(scan);
	table_close(applied, AccessShareLock);
	return number;
}

bool
mlc_ledger_advance(const char *writer, int64 number)
{
	const char *sql =
	"INSERT INTO mlcache.applied AS a (writer, number, batches, applied_at)"
	" VALUES (%s, %lld, 1, clock_timestamp()) ON CONFLICT (writer) DO UPDATE"
	" SET number = excluded.number, batches = a.batches + 1, applied_at = excluded.applied_at"
	" WHERE a.number < excluded.number RETURNING 1";

	return mlc_spi_run(psprintf(sql, mlc_spi_text(writer), (long long) number)) != NIL;
}

void
mlc_ledger_count(const char *writer, int64 rows, int64 refused, int64 lost)
{
	const char *sql =
	"INSERT INTO mlcache.applied AS a (writer, rows, refused, lost)"
	" VALUES (%s, %lld, %lld, %lld) ON CONFLICT (writer) DO UPDATE"
	" SET rows = a.rows + excluded.rows, refused = a.refused + excluded.refused,"
	" lost = a.lost + excluded.lost";

	(void) mlc_spi_run(psprintf(sql, mlc_spi_text(writer),
								(long long) rows, (long long) refused, (long long) lost));
}

int64
mlc_ledger_next_id(void)
{
	return mlc_sequence_advance(mlc_merge_relid("merge_id_seq"), 1);
}

void
mlc_ledger_reject(const MlcMergeTable *table, const char *writer, const MlcChange *change)
{
	const char *sql =
	"INSERT INTO mlcache.merge_rejected (id, relation, key, writer, columns, operands, sqlstate, error)"
	" VALUES (%lld, nullif(%u::oid, 0), %s, %s, %s, %s, %s, %s)";
	List	   *columns = NIL;
	List	   *operands = NIL;
	ListCell   *lc;

	foreach(lc, change->operands)
	{
		MlcOperand *operand = lfirst(lc);

		columns = lappend(columns, unconstify(char *, operand->column));
		operands = lappend(operands, unconstify(char *, operand->value));
	}
	(void) mlc_spi_run(psprintf(sql, (long long) mlc_ledger_next_id(), table ? table->rule->relid : InvalidOid,
								mlc_spi_text(change->key), mlc_spi_text(writer),
								mlc_spi_texts(columns), mlc_spi_texts(operands),
								mlc_spi_text(unpack_sql_state(change->sqlstate)),
								mlc_spi_text(change->error)));
}

void
mlc_ledger_conflict(const MlcMergeTable *table, const char *key, const char *writer,
					const MlcOperand *loser, const MlcOperand *winner)
{
	const char *sql =
	"INSERT INTO mlcache.merge_conflict (id, relation, key, column_name, writer, lost, lost_at, won, won_at)"
	" VALUES (%lld, %u::oid, %s, %s, %s, %s, to_timestamp(%lld / 1e6::float8), %s, to_timestamp(%lld / 1e6::float8))";

	(void) mlc_spi_run(psprintf(sql, (long long) mlc_ledger_next_id(), table->rule->relid, mlc_spi_text(key),
								mlc_spi_text(loser->column), mlc_spi_text(writer),
								mlc_spi_text(loser->value), (long long) loser->stamp,
								mlc_spi_text(winner->value), (long long) winner->stamp));
}
