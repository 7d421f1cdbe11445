/*-------------------------------------------------------------------------
 *
 * analysis/call_kind.c
 *	  What the call of one function means to a load, apart from what its body runs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "analysis/call_kind.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "model/glob.h"
#include "rule/opaque.h"
#include "rule/uses.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* Built-in functions that show the state of their session, beside those of mlc_opaque_sees(). */
#define SESSION_STATE \
	"pg_client_encoding pg_cursor pg_listening_channels pg_my_temp_schema pg_prepared_statement"

static MlcCallKind
judge_built_in(Form_pg_proc form)
{
	int			sees = mlc_opaque_sees(NameStr(form->proname));

	if (sees & (MLC_SEES_ROLE | MLC_SEES_LOGIN))
		return sees & MLC_SEES_ROLE ? MLC_CALLS_ROLE : MLC_CALLS_LOGIN;
	return mlc_uses_needs_today(form) ? MLC_CALLS_TODAY : MLC_CALLS_PURE;
}

/* *why takes the name of the function. */
static MlcCallKind
judge_opaque(HeapTuple row, MlcReasonCode *why)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	MlcOpaque	opaque = mlc_opaque_judge(row);
	bool		built_in = form->oid < FirstNormalObjectId;

	if (built_in && strcmp(NameStr(form->proname), "pg_has_role") == 0)
		return MLC_CALLS_MEMBERSHIP;
	if (form->oid == F_CURRENT_SCHEMA || form->oid == F_CURRENT_DATABASE)
		return form->oid == F_CURRENT_SCHEMA ? MLC_CALLS_SCHEMA : MLC_CALLS_DATABASE;
	if (form->oid == F_NOW || form->oid == F_TRANSACTION_TIMESTAMP)
		return MLC_CALLS_NOW;
	if (built_in && opaque == MLC_OPAQUE_GETS_SETTING)
		return MLC_CALLS_SETTING;
	if (opaque == MLC_OPAQUE_INPUT)
		return MLC_CALLS_INPUT;
	if (opaque == MLC_OPAQUE_CLOCK && form->prolang == SQLlanguageId)
		return MLC_CALLS_TODAY;
	if ((*why = mlc_uses_obstacle(opaque)) != MLC_WHY_NONE)
		return opaque == MLC_OPAQUE_CLOCK ? MLC_CALLS_CLOCK : MLC_CALLS_OBSTACLE;

	/* Nobody labels the parts of an aggregate, which SQL cannot call. */
	if (form->provolatile != PROVOLATILE_VOLATILE || (form->pronargs > 0 && form->proargtypes.values[0] == INTERNALOID))
		return built_in ? judge_built_in(form) : MLC_CALLS_PURE;
	*why = mlc_uses_obstacle(MLC_OPAQUE_VOLATILE);
	return MLC_CALLS_VOLATILE;
}

static MlcCallKind
judge(HeapTuple row, MlcReasonCode *why)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	const char *language;

	if (form->oid >= FirstNormalObjectId && form->prokind == PROKIND_AGGREGATE)
		return MLC_CALLS_AGGREGATE;
	if (form->oid < FirstNormalObjectId || form->prolang == ClanguageId || form->prolang == INTERNALlanguageId)
		return judge_opaque(row, why);
	if (form->prolang == SQLlanguageId)
		return MLC_CALLS_SQL;
	if ((language = get_language_name(form->prolang, true)) != NULL && strcmp(language, "plpgsql") == 0)
		return MLC_CALLS_PLPGSQL;
	*why = MLC_WHY_LANGUAGE;
	return MLC_CALLS_OBSTACLE;
}

MlcCallKind
mlc_call_kind(Oid function, const MlcReason **reason)
{
	/* The kinds that need no reason.  Every call in every plan comes here. */
	static uint8 built_in[FirstNormalObjectId];
	MlcReasonCode why = MLC_WHY_NONE;
	MlcCallKind kind;
	HeapTuple	row;

	if (function < FirstNormalObjectId && built_in[function] != 0)
		return (MlcCallKind) built_in[function];
	if ((row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) == NULL)
	{
		if (reason)
			*reason = mlc_reason(MLC_WHY_DROPPED_FUNCTION);
		return MLC_CALLS_OBSTACLE;
	}
	kind = judge(row, &why);
	Assert((why != MLC_WHY_NONE) == (kind >= MLC_CALLS_CLOCK));
	if (why && reason)
		*reason = mlc_reason(why, NameStr(((Form_pg_proc) GETSTRUCT(row))->proname));
	if (why == MLC_WHY_NONE && function < FirstNormalObjectId)
		built_in[function] = (uint8) kind;
	ReleaseSysCache(row);
	return kind;
}

bool
mlc_call_kind_need_zone(Oid function)
{
	/* Every call in every plan comes here, and few need it. */
	static bool is_zoneless[FirstNormalObjectId];
	HeapTuple	row;

	if (function >= FirstNormalObjectId || is_zoneless[function])
		return false;
	if ((row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) == NULL)
		return false;
	is_zoneless[function] = !mlc_uses_needs_zone((Form_pg_proc) GETSTRUCT(row));
	ReleaseSysCache(row);
	return !is_zoneless[function];
}

int
mlc_call_kind_see(Oid function)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;

	if (row == NULL)
		return MLC_SEES_UNKNOWN;
	form = (Form_pg_proc) GETSTRUCT(row);
	if (function >= FirstNormalObjectId)
	{
		bool		is_in_c = form->prolang == ClanguageId || form->prolang == INTERNALlanguageId;

		return is_in_c && form->provolatile == PROVOLATILE_IMMUTABLE ? 0 : MLC_SEES_UNKNOWN;
	}
	if (mlc_glob_match_any(SESSION_STATE, NameStr(form->proname)))
		return MLC_SEES_SESSION;
	return mlc_opaque_sees(NameStr(form->proname));
}
