/*-------------------------------------------------------------------------
 *
 * queries/audit/rerun.c
 *	  Runs a sampled call of mlcache.query() again, as its role and under its settings.
 *
 * The role's code runs restricted and read-only, so it cannot harm the auditor.  The
 * auditor sees neither its rows nor its errors and notices.  The role has not asked
 * for this run, so it runs no code of a role that lacks its rights.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/copy.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "queries/audit/rerun.h"
#include "queries/read/query.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope.h"
#include "queries/recording/judge/verdict.h"
#include "rule/disguise.h"
#include "rule/inval.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

typedef struct Rerun
{
	const MlcSampledCall *sample;
	MlcQuery   *query;
	text	   *value;
} Rerun;

/* Another role must not find the auditor's temporary views and run their code. */
static bool
may_become(Oid role)
{
	Oid			temp;
	Oid			toast;

	GetTempNamespaceState(&temp, &toast);
	return !OidIsValid(temp) || has_privs_of_role(GetUserId(), role);
}

/* Parsing may run the check of a domain already. */
static bool
trusts_authors(const MlcSampledCall *sample)
{
	ListCell   *lc;

	foreach(lc, sample->authors)
		if (!has_privs_of_role(lfirst_oid(lc), sample->role))
		return false;
	return true;
}

static bool
names_role(const MlcScopeItem *item)
{
	return strcmp(item->name, MLC_SCOPE_ROLE) == 0 || strcmp(item->name, MLC_SCOPE_LOGIN) == 0 ||
		strcmp(item->name, MLC_SCOPE_SET_ROLE) == 0;
}

static void
adopt(List *items)
{
	foreach_ptr(MlcScopeItem, item, MLC_FAULT_SKIP("rerun-settings") ? NIL : items)
	{
		const char *now = names_role(item) ? NULL : mlc_scope_setting(item->name);

		if (!names_role(item) && item->value && (now == NULL || strcmp(now, item->value) != 0))
			mlc_guc_pin(item->name, item->value);
	}
}

typedef struct RunAs
{
	Oid			role;
	List	   *settings;
	void		(*action) (void *);
	void	   *arg;
} RunAs;

static void
run_as(void *arg)
{
	const RunAs *as = arg;
	MlcDisguise disguise;

	XactReadOnly = true;
	mlc_disguise_become(&disguise, as->role);
	mlc_disguise_narrow(as->role, MLC_GUARD_FOREIGN | MLC_GUARD_VOLATILE);
	adopt(as->settings);
	mlc_inval_catch_up();
	as->action(as->arg);
	mlc_disguise_take_off(&disguise);
}

bool
mlc_rerun_as(Oid role, List *settings, void (*action) (void *), void *arg)
{
	RunAs		as = {role, settings, action, arg};
	CommandDest client = whereToSendOutput;
	ErrorData  *error;

	if (!may_become(role))
		return false;
	whereToSendOutput = DestNone;
	error = mlc_subxact_catch(run_as, &as);
	whereToSendOutput = client;

	/* The role's own code may have worded the error. */
	if (error && error->sqlerrcode == ERRCODE_QUERY_CANCELED)
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg("canceling the audit")));
	return error == NULL;
}

/* The recording refuses a run that depends on what adopt() cannot set, such as session_user. */
static void
run(void *arg)
{
	Rerun	   *rerun = arg;
	const MlcQueryCall *call = &rerun->sample->call;

	rerun->query = mlc_query_open_recorded(call->text, call->nparams, call->params);
	if (mlc_query_uses(rerun->query)->digest == rerun->sample->digest)
	{
		MlcRecording *recording = mlc_verdict_begin();
		text	   *value;

		/*
		 * Nothing will be cached, so the state of the transaction is no
		 * reason.
		 */
		recording->refusal = NULL;
		recording->scope = rerun->sample->scope;
		mlc_copy_push_snapshot();
		value = mlc_query_run(rerun->query, call->params);
		PopActiveSnapshot();
		rerun->value = mlc_verdict_finish(recording) ? NULL : value;
		mlc_recording_end(recording);
	}
}

text *
mlc_rerun(const MlcSampledCall *sample)
{
	Rerun	   *rerun = palloc0(sizeof(Rerun));

	rerun->sample = sample;
	PG_TRY();
	{
		if (!trusts_authors(sample) || !mlc_rerun_as(sample->role, list_concat_copy(sample->formats, sample->scope), run, rerun))
			rerun->value = NULL;
	}
	PG_FINALLY();
	{
		if (rerun->query)
			mlc_query_close(rerun->query);
	}
	PG_END_TRY();
	return rerun->value;
}
