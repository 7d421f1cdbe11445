/*-------------------------------------------------------------------------
 *
 * queries/audit/statements.c
 *	  Compares entries of the result cache with what their statements give now.
 *
 * An entry that is good before and after the run must have the rows of that run.  A statement
 * whose key comes out differently here, as with a setting that cannot be adopted, is skipped.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/compare/walk.h"
#include "base/compat.h"
#include "executor/executor.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "queries/audit/rerun.h"
#include "queries/audit/statements.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/results/checksum.h"
#include "queries/resultcache/results/sample.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/tuples.h"
#include "queries/shared/queries.h"
#include "tcop/tcopprot.h"
#include "utils/snapmgr.h"

typedef struct StatementAudit
{
	DestReceiver receiver;
	const MlcStatementSample *sample;
	MlcHash128	key;
	MlcChecksum rows;
	bool		skipped;
	MlcVerdict	verdict;
} StatementAudit;

static bool
add_row(TupleTableSlot *slot, DestReceiver *self)
{
	mlc_checksum_add(&((StatementAudit *) self)->rows, slot);
	return true;
}

static Query *
analyze(const MlcStatementSample *sample)
{
	int			nparams = sample->params->numParams;
	Oid		   *types = palloc(nparams * sizeof(Oid));
	RawStmt    *raw = linitial(pg_parse_query(sample->text));
	List	   *queries;

	if (IsA(raw->stmt, PrepareStmt))
		raw->stmt = ((PrepareStmt *) raw->stmt)->query;
	for (int i = 0; i < nparams; i++)
		types[i] = sample->params->params[i].ptype;
	queries = pg_analyze_and_rewrite_fixedparams(raw, sample->text, types, nparams, NULL);
	return linitial(queries);
}

static bool
gives_rows_of(StatementAudit *audit, Query *query, const MlcEntry *entry)
{
	const MlcStatementSample *sample = audit->sample;
	QueryDesc  *run = CreateQueryDesc(pg_plan_query(query, sample->text, 0, sample->params MLC_PLAN_NO_EXPLAIN), sample->text,
									  GetActiveSnapshot(), InvalidSnapshot, &audit->receiver, sample->params, NULL, 0);
	MlcChecksum cached;

	ExecutorStart(run, 0);
	ExecutorRun(run, ForwardScanDirection, 0 MLC_RUN_ONCE);
	cached = mlc_checksum_of_tuples(mlc_tuples_of(entry), run->tupDesc);
	ExecutorFinish(run);
	ExecutorEnd(run);

	/*
	 * A maintained result came from another plan, in which ties may fall
	 * otherwise.
	 */
	audit->skipped = mlc_tuples_of(entry)->account != 0 && !mlc_checksum_equal(cached, audit->rows) &&
		mlc_undetermined(run->plannedstmt, NULL);
	FreeQueryDesc(run);
	return mlc_checksum_equal(cached, audit->rows);
}

static void
compare(void *arg)
{
	StatementAudit *audit = arg;
	const MlcStatementSample *sample = audit->sample;
	uint32		generation = mlc_mode_generation();
	MlcEntry   *entry;
	Query	   *query;
	bool		same;

	audit->key = sample->key;
	audit->skipped = generation != 0 && mlc_entry_find(&audit->key, &entry) == MLC_ENTRY_GOOD;
	if (!audit->skipped)
		return;
	query = analyze(sample);
	mlc_key_settings_known = false;
	if (!mlc_hash128_equal(sample->key, mlc_key_of_call(mlc_key_fingerprint(query, mlc_text_of(sample->text, 0, 0)).hash,
														sample->params, sample->login)))
		return;
	mlc_copy_push_snapshot();
	same = gives_rows_of(audit, query, entry);
	PopActiveSnapshot();
	if (!audit->skipped && mlc_entry_judge(entry) == MLC_ENTRY_GOOD && generation == mlc_mode_generation())
		audit->verdict = same ? MLC_VERDICT_FRESH : MLC_VERDICT_STALE;
}

static void
report(MlcAudit *audit, const StatementAudit *found)
{
	char	   *key = psprintf("%016llx%016llx", (unsigned long long) found->key.high, (unsigned long long) found->key.low);
	MlcFinding	finding = {.server = "result cache",.key = key,.keylen = strlen(key),.verdict = found->verdict};
	char		text[200];

	mlc_text_mask(mlc_text_of(found->sample->text, 0, 0), text, sizeof(text));
	finding.detail = mlc_queries_may_see(found->sample->role) ? psprintf("The statement \"%s\" returns a result that differs from the cached one.", text) :
		"A statement of another role returns a result that differs from the cached one.";
	audit->report(audit->arg, &finding);
}

int64
mlc_audit_statements(MlcAudit *audit, Oid relid, bool repair)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache audit of a statement", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	const MlcStatementSample *sample;
	int64		skipped = 0;

	for (int cursor = 0; (sample = mlc_statement_sample_next(&cursor, relid)) != NULL; MemoryContextReset(context))
	{
		StatementAudit one = {.receiver = *None_Receiver,.sample = sample,.skipped = true,.verdict = MLC_VERDICT_NOTHING};

		CHECK_FOR_INTERRUPTS();
		if (!mlc_walk_in_sample(audit, (const char *) &sample->key, sizeof(sample->key)))
			continue;
		one.receiver.receiveSlot = add_row;
		skipped += !mlc_rerun_as(sample->role, sample->settings, compare, &one) || one.skipped;
		mlc_key_settings_known = false;
		if (one.verdict == MLC_VERDICT_NOTHING)
			continue;
		audit->compared++;
		audit->counts[one.verdict]++;
		if (one.verdict == MLC_VERDICT_STALE)
			report(audit, &one);
		if (one.verdict == MLC_VERDICT_STALE && repair)
			mlc_l1_drop_stamped(one.key);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	mlc_walk_publish(audit);
	return skipped;
}
