/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_rows.c
 *	  How the changed rows of watched tables reach queries/watch/tags.c.
 *
 * PostgreSQL queues an event for each row of an AFTER trigger.  The queue has no bound, and
 * a table with pending events cannot be dropped, altered or truncated.  But a WHEN condition
 * is tested before that, so we give the trigger one, in this session's memory only.
 *
 * In a statement the condition names the row and is false.  No hook shows us the executor
 * of COPY, so there it goes into the relcache, where it cannot be given the row.  It is true
 * until the table's rows are too many to be told apart.
 *
 * Wherever a condition is missing, the trigger fires and names the row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/compat.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "commands/trigger.h"
#include "nodes/makefuncs.h"
#include "queries/shared/watched.h"
#include "queries/watch/tags.h"
#include "queries/watch/watch_rows.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/memutils.h"
#include "utils/rel.h"

PG_FUNCTION_INFO_V1(mlc_watch_rows);

static bool in_relcache = false;	/* some condition may be */

/* A condition is run with the rights of whoever writes next, unlike a trigger. */
static bool
anybody_may_call(Oid function)
{
	return OidIsValid(function) && mlc_function_aclcheck(function, ACL_ID_PUBLIC, ACL_EXECUTE) == ACLCHECK_OK;
}

static pg_attribute_hot void
forget_if_revoked(void)
{
	if (in_relcache && !anybody_may_call(mlc_watched_function()))
	{
		RelationCacheInvalidate(false);
		in_relcache = false;
	}
}

static Datum
name_row(ExprState *condition, ExprContext *context, bool *isnull)
{
	mlc_tags_name_row(condition->evalfunc_private, context->ecxt_innertuple, context->ecxt_outertuple);
	*isnull = false;
	return BoolGetDatum(false);
}

static bool
names_rows(Relation relation)
{
	/* Preloading takes a restart, after which all read sets are purged. */
	return mlc_shared != NULL && relation->rd_rel->relkind == RELKIND_RELATION && RelationIsPermanent(relation);
}

pg_attribute_hot void
mlc_watch_rows_at_once(ResultRelInfo *target, EState *estate)
{
	TriggerDesc *triggers = target->ri_TrigDesc;
	const Trigger *ours;

	forget_if_revoked();
	if (triggers == NULL || !names_rows(target->ri_RelationDesc) || (ours = mlc_watched_trigger(target->ri_RelationDesc)) == NULL)
		return;
	for (int i = 0; i < triggers->numtriggers; i++)
	{
		ExprState  *condition;

		if (triggers->triggers[i].tgoid != ours->tgoid)
			continue;
		condition = MemoryContextAllocZero(estate->es_query_cxt, sizeof(ExprState));
		NodeSetTag(condition, T_ExprState);
		condition->flags = EEO_FLAG_IS_QUAL;
		condition->evalfunc = name_row;
		condition->evalfunc_private = target->ri_RelationDesc;
		target->ri_TrigWhenExprs[i] = condition;
		triggers->triggers[i].tgqual = "";
	}
}

/* The condition calls the trigger's own function with the table, as no statement can. */
static void
limit_queue(Relation relation)
{
	Trigger    *trigger = unconstify(Trigger *, mlc_watched_trigger(relation));
	Const	   *relid;
	FuncExpr   *call;

	if (trigger == NULL || trigger->tgqual != NULL || !names_rows(relation))
		return;
	relid = makeConst(OIDOID, -1, InvalidOid, sizeof(Oid), ObjectIdGetDatum(RelationGetRelid(relation)), false, true);
	call = makeFuncExpr(trigger->tgfoid, BOOLOID, list_make1(relid), InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
	in_relcache = true;
	trigger->tgqual = MemoryContextStrdup(CacheMemoryContext, psprintf("%c%s", MLC_OWN_CONDITION, nodeToString(call)));
}

void
mlc_watch_rows_before_copy(const CopyStmt *copy)
{
	Oid			relid = copy->is_from ? RangeVarGetRelid(copy->relation, RowExclusiveLock, true) : InvalidOid;
	Relation	relation;
	bool		watched;
	ListCell   *lc;

	if (!OidIsValid(relid))
		return;
	forget_if_revoked();
	relation = relation_open(relid, NoLock);
	watched = mlc_watched_trigger(relation) != NULL && anybody_may_call(mlc_watched_function());
	relation_close(relation, NoLock);

	/* COPY itself locks only the partitions that get rows. */
	foreach(lc, watched ? find_all_inheritors(relid, NoLock, NULL) : NIL)
	{
		if (!ConditionalLockRelationOid(lfirst_oid(lc), AccessShareLock))
			continue;
		relation = try_relation_open(lfirst_oid(lc), NoLock);
		if (relation)
		{
			limit_queue(relation);
			relation_close(relation, NoLock);
		}
		UnlockRelationOid(lfirst_oid(lc), AccessShareLock);
	}
}

static bool
may_queue(Oid relid)
{
	Relation	relation = relation_open(relid, NoLock);
	bool		may = mlc_tags_expect_row(relation);

	relation_close(relation, NoLock);
	return may;
}

/* mlcache.watch_rows(): AFTER INSERT OR UPDATE OR DELETE FOR EACH ROW. */
Datum
mlc_watch_rows(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;

	if (PG_NARGS() == 1)
		PG_RETURN_BOOL(may_queue(PG_GETARG_OID(0)));

	/*
	 * On a foreign partition it fires for each statement
	 * (queries/watch/watch.c).
	 */
	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_AFTER(trigger->tg_event) ||
		!(TRIGGER_FIRED_FOR_ROW(trigger->tg_event) || trigger->tg_relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("mlcache.watch_rows() must be called as an AFTER ROW trigger"),
				 errhint("Let mlcache.watch() create the trigger.")));
	if (!names_rows(trigger->tg_relation))
		return PointerGetDatum(NULL);
	if (TRIGGER_FIRED_BY_INSERT(trigger->tg_event))
		mlc_tags_name_row(trigger->tg_relation, NULL, trigger->tg_trigslot);
	else
		mlc_tags_name_row(trigger->tg_relation, trigger->tg_trigslot,
						  TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newslot : NULL);
	return PointerGetDatum(NULL);
}
