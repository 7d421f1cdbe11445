/*-------------------------------------------------------------------------
 *
 * sql/shows_all.c
 *	  Tells mlcache.shows_all() as which role a view of rules is read, and which columns.
 *
 * Below a user's view, the privileges of that view's owner count.  SQL knows only the current
 * user, so the planner fills in the arguments.  The privileges are still checked at each run.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/pathnodes.h"
#include "nodes/supportnodes.h"
#include "utils/array.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(mlc_sql_shows_all_support);

static FuncExpr *
call_with(const FuncExpr *call, const MlcRights * rights)
{
	ArrayBuildState *numbers = initArrayResult(INT4OID, CurrentMemoryContext, false);
	Const	   *reader = makeConst(OIDOID, -1, InvalidOid, sizeof(Oid), ObjectIdGetDatum(rights->checkAsUser), false, true);
	Const	   *columns;

	for (int bit = -1; (bit = bms_next_member(rights->selectedCols, bit)) >= 0;)
		(void) accumArrayResult(numbers, Int32GetDatum(bit + FirstLowInvalidHeapAttributeNumber), false, INT4OID, CurrentMemoryContext);
	columns = makeConst(INT4ARRAYOID, -1, InvalidOid, -1, makeArrayResult(numbers, CurrentMemoryContext), false, false);
	return makeFuncExpr(call->funcid, BOOLOID, list_make3(linitial(call->args), reader, columns),
						InvalidOid, call->inputcollid, COERCE_EXPLICIT_CALL);
}

/* The nearest query that names the view may do so twice.  Then both must be allowed to see all. */
static Expr *
calls_for_readers(const PlannerInfo *root, const FuncExpr *call, Oid view)
{
	List	   *calls = NIL;

	for (; root && root->parse && calls == NIL; root = root->parent_root)
	{
		foreach_ptr(RangeTblEntry, rte, root->parse->rtable)
		{
			MlcRights  *rights = rte->relid == view ? MLC_QUERY_RIGHTS(root->parse, rte) : NULL;

			if (rights)
				calls = lappend(calls, call_with(call, rights));
		}
	}
	return calls ? make_ands_explicit(calls) : NULL;
}

/* The planner's support function.  It replaces a call whose reader is NULL. */
Datum
mlc_sql_shows_all_support(PG_FUNCTION_ARGS)
{
	SupportRequestSimplify *request = (SupportRequestSimplify *) PG_GETARG_POINTER(0);
	Const	   *name;
	Const	   *reader;
	Oid			view;

	if (!IsA(request, SupportRequestSimplify))
		PG_RETURN_POINTER(NULL);
	name = linitial(request->fcall->args);
	reader = lsecond(request->fcall->args);
	if (!IsA(name, Const) || name->constisnull || !IsA(reader, Const) || !reader->constisnull)
		PG_RETURN_POINTER(NULL);
	view = get_relname_relid(NameStr(*DatumGetName(name->constvalue)), get_func_namespace(request->fcall->funcid));
	PG_RETURN_POINTER(calls_for_readers(request->root, request->fcall, view));
}
