/*-------------------------------------------------------------------------
 *
 * audit/health/takeover.c
 *	  Checks the keys that a rule would take, when it first meets a Redis.
 *
 * A template may also match logins and queues.  Such a key may be a secret, so no message
 * names one.  Where most keys have no row, any action warns, and "delete" is held (rule/unconfirmed.c).
 * A new rule with that action and a text column is refused, since a text matches anything.
 *
 * Locks: our calls sample before they lock a table.  Where the transaction has locked writers
 * out earlier, the sample is cut short, and the monitor repeats it if that has left a doubt.
 * It is not left out, since only the call can refuse a template, and programs wait for its purge.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/health/rules.h"
#include "audit/health/takeover.h"
#include "audit/keys/preview.h"
#include "audit/keys/siblings.h"
#include "audit/keys/unmatched.h"
#include "base/compat.h"
#include "base/delays.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/subxact.h"
#include "ddl/carrier.h"
#include "ddl/document.h"
#include "ddl/locks.h"
#include "ddl/purge.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/lineage.h"
#include "redis/server.h"
#include "rule/ended.h"
#include "rule/objects.h"
#include "rule/unconfirmed.h"
#include "rule/spi.h"
#include "rule/template.h"
#include "shm/segment.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#define SAMPLE_KEYS 200
#define FAIR_SAMPLE 3			/* keys */
#define SCAN_TIMEOUT 500		/* ms */
#define LONG_SCAN_TIMEOUT 2000	/* ms, where that has left a doubt */
#define LOOKUP_TIMEOUT 2000		/* ms */
#define NEW_SERVER_TIMEOUT 3000 /* ms for which its DDL waits for a silent
								 * server */
#define GLANCE 10				/* times shorter, where little depends on it */
#define HASTE 5					/* times shorter, while writers wait */

/* The reason of a hold that the monitor is to look at. */
#define CUT_SHORT "The check was cut short, since writers were locked out. A background worker repeats it."

/* The reason of a hold that ends with the rule's others. */
#define PASSED "The check has passed here, but not on another server, which a purge would reach too."

/* The reason of a hold that outlasts a confirmation. */
#define LEFT "The rule was confirmed while it did not go to this server."

/* Matches the reasons that judge() finds in the keys themselves.  It also fits those of older releases. */
#define OF_THE_KEYS "^Of [0-9]+ |has too many keys"

/* What a sample says of one rule on one server. */
typedef struct TakeoverSample
{
	const MlcAttach *attach;
	const MlcDeclaration *declaration;	/* as in MlcPreview */
	MlcRule    *rule;			/* NULL until it is made from these two */
	ForeignServer *server;
	int			patience;		/* as in MlcPreview */
	int			timeout;		/* ms for the scan and for the lookup; 0: the
								 * usual */
	ErrorData  *error;
	const char *message;		/* NULL: there is no doubt */
	const char *reason;
	bool		lacks_rows;		/* the doubt is a verdict, and no lack of one */
	bool		is_plain;		/* enough to refuse a template with a text */
	int			foreign;		/* keys that mlcache has not stored */
	List	   *unmatched;		/* of MlcUnmatched; such a sample has no
								 * server */
} TakeoverSample;

struct MlcMeetings
{
	List	   *servers;		/* of MlcServer */
	List	   *rules;			/* by id */
	const char *new_login;		/* the server whose user mapping changes */
	bool		restores;		/* rules come from a dump of the schema */
};

/* ---- samples ---- */

static bool
has_text(const TakeoverSample *sample)
{
	return sample->rule && mlc_keytype_has_text(sample->rule->template);
}

static bool
can_hold(const MlcRule *rule)
{
	return rule->template->verbatim;
}

static bool
is_thin(const MlcPreview *preview)
{
	return preview->rule->template->verbatim && !preview->complete && list_length(preview->matches) < FAIR_SAMPLE;
}

static bool
has_seen_nothing(const MlcPreview *preview)
{
	return is_thin(preview) && preview->seen == 0;
}

/* The hash slots that a cluster's scan has not come to may be full of logins. */
static bool
has_missed_slots(const MlcPreview *preview)
{
	return preview->rule->template->verbatim && preview->is_biased;
}

/* May the keys without a row be other cached values?  Only a rule that will be held gets the benefit of that doubt. */
static bool
has_siblings(const TakeoverSample *sample, const MlcPreview *preview)
{
	if (!has_text(sample) || !can_hold(sample->rule) || sample->attach->former || sample->rule->document || sample->declaration)
		return false;
	return 2 * (list_length(preview->without_row) - mlc_siblings_count(preview)) <= list_length(preview->matches);
}

static void
judge(TakeoverSample *sample, const MlcPreview *preview)
{
	const char *key = sample->attach->key;
	const char *server = sample->server->servername;
	int			matching = list_length(preview->matches);
	int			without_row = list_length(preview->without_row);

	/* This doubt stands unless the keys that were seen give a stronger one. */
	if (has_missed_slots(preview) || has_seen_nothing(preview))
	{
		sample->message = psprintf("could not scan all keys for those that match '%s'", key);
		sample->reason = psprintf("Server \"%s\" has too many keys to scan now, and %s.", server,
								  preview->is_biased ? "the hash slots that were scanned may not be typical of the cluster" : "none of the first ones matches");
	}

	/* A few keys may stand for many that the scan has not come to. */
	if (matching < (has_text(sample) || is_thin(preview) ? 1 : FAIR_SAMPLE))
		return;
	if (2 * without_row > matching)
	{
		sample->message = psprintf("most keys that match '%s' have no row", key);
		sample->reason = psprintf("Of %d keys on server \"%s\" that should have a row, %d have none.", matching, server, without_row);
		sample->lacks_rows = true;
		if (preview->takes_any_text && 2 * preview->doubtful > matching)
		{
			sample->message = psprintf("most keys that match '%s' cannot be traced to a row", key);
			sample->reason = psprintf("Of %d keys on server \"%s\", none has a part that comes from a column of a table.", matching, server);
		}

		/* Applications also cache that a query has found nothing. */
		if ((!sample->rule->document && !sample->declaration) || matching >= FAIR_SAMPLE)
			sample->is_plain = 2 * (without_row - preview->doubtful) > matching;
		if (sample->is_plain && has_siblings(sample, preview))
		{
			sample->is_plain = false;
			sample->reason = psprintf("%s They look like other cached values of the table, such as its lists.", sample->reason);
		}
	}
	else if (preview->with_row == NIL && (has_text(sample) || sample->rule->template->verbatim))
	{
		sample->message = psprintf("could not look up the rows of the keys that match '%s'", key);
		sample->reason = psprintf("Row security hides the rows of the keys on server \"%s\", or they take too long to find.",
								  server);
	}
}

static void
scan(const TakeoverSample *sample, MlcPreview *preview)
{
	MLC_FAULT("takeover-sample");
	if (MLC_FAULT_SKIP("takeover-scan-time"))
		preview->timeout = 0;
	preview->matches = preview->with_row = preview->without_row = NIL;
	preview->doubtful = 0;
	mlc_preview_sample(preview, sample->server->serverid);
}

/* A transaction that has written may keep other writers of its rows waiting. */
static bool
has_time(void)
{
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return false;
	return StatementTimeout == 0 || StatementTimeout >= 5 * LONG_SCAN_TIMEOUT;
}

static MlcRule *
draft_rule(const TakeoverSample *sample)
{
	return sample->declaration ? mlc_document_draft_rule(sample->declaration) : mlc_check_draft(sample->attach);
}

/* Can the rule be held until the monitor has taken the full sample? */
static bool
can_repeat(const TakeoverSample *sample)
{
	return can_hold(sample->rule) && sample->attach->former == NULL && mlc_monitor_enabled;
}

/* Writers wait for a short sample only, unless that would cost a refusal or a hold. */
static bool
is_in_haste(const TakeoverSample *sample)
{
	bool		only_warns = !sample->rule->template->verbatim || (sample->attach->former && !has_text(sample));

	return (only_warns || can_repeat(sample)) && mlc_locks_block_writers();
}

/* Might more time change the verdict? */
static bool
is_undecided(const TakeoverSample *sample, const MlcPreview *preview)
{
	if (is_thin(preview) && preview->without_row != NIL)
		return true;
	return !preview->complete && sample->reason && !sample->lacks_rows;
}

static void
take_sample(void *arg)
{
	TakeoverSample *sample = arg;
	MlcPreview	preview = {.timeout = SCAN_TIMEOUT,.lookup_timeout = LOOKUP_TIMEOUT,.most = SAMPLE_KEYS,.foreign_only = true};
	bool		in_haste;
	int			shorter = 1;

	if (sample->rule == NULL)
		sample->rule = draft_rule(sample);
	if (sample->rule->template->ncolumns == 0)
		return;
	in_haste = is_in_haste(sample);
	if (in_haste)
	{
		MLC_FAULT("takeover-haste");
		shorter = HASTE;
	}
	if (!has_text(sample) && !sample->rule->template->verbatim)
		shorter = GLANCE;
	preview.timeout /= shorter;
	preview.lookup_timeout /= shorter;
	if (sample->timeout > 0)
		preview.timeout = preview.lookup_timeout = sample->timeout;
	preview.declaration = sample->declaration;
	preview.patience = sample->patience;
	preview.rule = sample->rule;
	scan(sample, &preview);
	if (!in_haste && sample->timeout == 0 &&
		((is_thin(&preview) && preview.without_row != NIL) || ((has_seen_nothing(&preview) || has_missed_slots(&preview)) && has_time())))
	{
		preview.timeout = LONG_SCAN_TIMEOUT;
		scan(sample, &preview);
	}
	judge(sample, &preview);
	sample->foreign = list_length(preview.matches) + preview.unescaped;
	if (in_haste && can_repeat(sample) && is_undecided(sample, &preview))
	{
		sample->message = psprintf("could not finish the check of the keys that match '%s'", sample->attach->key);
		sample->reason = CUT_SHORT;
		sample->lacks_rows = sample->is_plain = false;
	}
}

/* outage is the error with which this server has just failed, or NULL. */
static TakeoverSample *
sample_server(TakeoverSample question, ErrorData *outage)
{
	TakeoverSample *sample = palloc(sizeof(TakeoverSample));
	const MlcAttach *attach = question.attach;
	ForeignServer *server = question.server;

	*sample = question;
	if (strcmp(attach->key, mlc_confirm_template) == 0)
		return sample;
	sample->error = outage ? outage : mlc_subxact_try(take_sample, sample);
	if (sample->error)
	{
		sample->message = psprintf("could not check the keys that match '%s'", attach->key);
		sample->reason = psprintf("The check on server \"%s\" has failed with SQLSTATE %s.", server->servername,
								  unpack_sql_state(sample->error->sqlerrcode));
		sample->is_plain = true;
	}
	return sample;
}

/* ---- what follows from a doubt ---- */

static void
report(int elevel, const TakeoverSample *sample)
{
	const char *advice = "mlcache.preview() shows which keys a template matches.";

	if (elevel == ERROR)
		advice = psprintf("%s To allow deleting all matching keys: SET mlcache.confirm_template = %s;",
						  advice, quote_literal_cstr(sample->attach->key));
	if (sample->error)
		ereport(elevel,
				(errcode(sample->error->sqlerrcode),
				 errmsg("%s: %s", sample->message, sample->error->message),
				 errhint("%s", advice)));
	else
		ereport(elevel,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("%s", sample->message),
				 errdetail("%s A purge of the rule deletes all matching keys.", sample->reason),
				 errhint("%s", advice)));
}

/* Has the user left the action out, although an application fills these keys? */
static bool
may_mean_delete(const TakeoverSample *sample)
{
	return sample->foreign > 0 && strcmp(sample->attach->action, "invalidate") == 0;
}

static void
suggest_delete(const TakeoverSample *sample)
{
	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("server \"%s\" has keys like '%s' that mlcache has not stored",
					sample->server->servername, sample->attach->key),
			 errdetail("Under the action \"invalidate\", such keys can stay stale. That action escapes special characters in a key, so it can miss your application's spelling. It also deletes each key only once, so a slow reader can store an old row afterwards."),
			 errhint("If your application stores them, use action => 'delete'.")));
}

static void
hold(const MlcRule *rule, const TakeoverSample *sample)
{
	char	   *detail = mlc_unconfirmed_detail(sample->reason);

	mlc_lineage_load();
	if (mlc_lineage_is_for_tests() && has_text(sample))
		detail = psprintf("%s In a test database all purges of this rule are held back, so its keys stay after TRUNCATE.", sample->reason);
	mlc_unconfirmed_set(rule->id, sample->server->servername, sample->reason);
	ereport(WARNING,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("%s", sample->message),
			 errdetail("%s", detail),
			 errhint("%s", mlc_unconfirmed_advice(rule->key))));
}

/* A held rule has passed on this server.  Its purge reaches all its servers, so it waits for the last. */
static void
release(const MlcRule *rule, const char *server)
{
	List	   *passed = NIL;

	mlc_unconfirmed_set(rule->id, server, PASSED);
	foreach_ptr(void, each, mlc_spi_run(psprintf("SELECT server, reason FROM mlcache.held_rule"
												 " JOIN pg_foreign_server ON srvname = server WHERE rule = %d", rule->id)))
	{
		char	  **row = each;

		if (strcmp(row[1], PASSED) == 0)
			passed = lappend(passed, row[0]);
		else if (mlc_rule_names(rule->servers, rule->nservers, row[0]))
			return;
	}
	foreach_ptr(char, name, passed)
		mlc_unconfirmed_set(rule->id, name, NULL);
	mlc_ddl_purge(rule);
}

int
mlc_takeover_confirm(const char *key)
{
	int			count = 0;
	bool		owns_any = false;
	Oid			foreign = InvalidOid;

	foreach_ptr(MlcRule, rule, mlc_rule_all())
	{
		bool		is_own = strcmp(rule->key, key) == 0 && mlc_is_table_owner(rule->relid, GetUserId());

		owns_any |= is_own;
		if (strcmp(rule->key, key) != 0 || !mlc_unconfirmed_is_held(rule))
			continue;
		if (!is_own)
		{
			foreign = rule->relid;
			continue;
		}

		/* A server that the rule has left still keeps its keys. */
		foreach_ptr(char, server, mlc_unconfirmed_servers(rule->id))
			mlc_unconfirmed_set(rule->id, server, mlc_rule_names(rule->servers, rule->nservers, server) ? NULL : LEFT);
		mlc_ddl_purge(rule);
		count++;
	}
	if (!owns_any && OidIsValid(foreign))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(foreign));
	return count;
}

MlcSampleVerdict
mlc_takeover_repeat(MlcRule *rule, const char *server, int timeout)
{
	MlcAttach	attach = {.key = rule->key};
	TakeoverSample sample = {.attach = &attach,.rule = rule,.server = GetForeignServerByName(server, false),.timeout = timeout};

	take_sample(&sample);
	if (sample.message == NULL)
	{
		release(rule, server);
		return MLC_SAMPLE_PASSED;
	}
	if (has_text(&sample) && sample.is_plain)
		report(ERROR, &sample);
	mlc_unconfirmed_set(rule->id, server, sample.reason);
	return sample.lacks_rows ? MLC_SAMPLE_FAILED : MLC_SAMPLE_OPEN;
}

/* ---- a rule comes ---- */

static int
unmatched_timeout(void)
{
	return mlc_locks_block_writers() ? SCAN_TIMEOUT / HASTE / HASTE : SCAN_TIMEOUT / 2;
}

static void
find_unmatched(void *arg)
{
	TakeoverSample *sample = arg;
	MlcRule    *rule = draft_rule(sample);

	rule->servers = sample->attach->servers;
	rule->nservers = sample->attach->nservers;
	sample->unmatched = mlc_unmatched_check(list_make1(rule), sample->declaration, unmatched_timeout());
}

/* An error in the template is left for the rule's own checks to raise. */
static List *
add_unmatched(List *doubts, const MlcAttach *attach, const MlcDeclaration *declaration)
{
	TakeoverSample *sample = palloc0(sizeof(TakeoverSample));

	sample->attach = attach;
	sample->declaration = declaration;
	foreach_ptr(TakeoverSample, doubt, doubts)
	{
		if (doubt->error)
			return doubts;
	}
	return mlc_subxact_try(find_unmatched, sample) == NULL && sample->unmatched != NIL ? lappend(doubts, sample) : doubts;
}

List *
mlc_takeover_sample(const MlcAttach *attach, const MlcDeclaration *declaration)
{
	List	   *doubts = NIL;

	if (mlc_shared == NULL || attach->key == NULL)
		return NIL;

	/* An altered rule takes more keys only if it stops escaping its values. */
	if (attach->former &&
		(attach->former->template->verbatim || !mlc_template_is_verbatim(attach->action)))
		return NIL;
	foreach_ptr(ForeignServer, server, mlc_preview_servers(attach))
	{
		TakeoverSample question = {.attach = attach,.declaration = declaration,.server = server};
		TakeoverSample *sample = sample_server(question, NULL);

		if (sample->message || may_mean_delete(sample))
			doubts = lappend(doubts, sample);
	}
	return mlc_template_is_verbatim(attach->action) ? add_unmatched(doubts, attach, declaration) : doubts;
}

bool
mlc_takeover_is_unconfirmed(const MlcAttach *attach, List *doubts)
{
	if (!mlc_template_is_verbatim(attach->action))
		return false;
	foreach_ptr(TakeoverSample, sample, doubts)
	{
		if (sample->message)
			return true;
	}
	return attach->former && mlc_unconfirmed_is_held(attach->former);
}

static MlcRule *
stored_rule(const MlcAttach *attach)
{
	foreach_ptr(MlcRule, rule, mlc_rule_of_table(attach->relid))
	{
		if (rule->tag == NULL && !mlc_rule_is_source(rule) && strcmp(rule->key, attach->key) == 0)
			return rule;
	}
	return mlc_document_rule(attach->key, false);
}

static bool
is_refused(const MlcRule *rule, const TakeoverSample *sample)
{
	if (!rule->template->verbatim || !has_text(sample) || !sample->is_plain)
		return false;
	if (!can_hold(rule) || sample->attach->former)
		return true;

	/*
	 * The empty tables of a test database say nothing about the keys that
	 * another has cached.
	 */
	mlc_lineage_load();
	return !mlc_lineage_is_for_tests();
}

void
mlc_takeover_check(const MlcAttach *attach, List *doubts)
{
	MlcRule    *rule = attach->key ? stored_rule(attach) : NULL;

	if (rule == NULL)
		return;
	mlc_ended_attached(rule);
	mlc_lineage_attached(rule, attach->former == NULL);
	if (mlc_rules_lacks_any_server(rule))
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cache rule '%s' deletes nothing, since no Redis server is defined", rule->key),
				 errhint(MLC_PREVIEW_CREATE_SERVER)));
	if (attach->former == NULL && !rule->template->verbatim)
		mlc_unmatched_warn_stored(rule);
	foreach_ptr(TakeoverSample, sample, doubts)
	{
		if (sample->unmatched != NIL)
			mlc_unmatched_warn(sample->unmatched);
		else if (sample->message == NULL)
			suggest_delete(sample);
		else if (is_refused(rule, sample))
			report(ERROR, sample);
		else if (can_hold(rule) && attach->former == NULL)
			hold(rule, sample);
		else
			report(WARNING, sample);
	}
}

/* ---- a Redis comes ---- */

MlcMeetings *
mlc_takeover_before(void)
{
	MlcMeetings *meetings = palloc0(sizeof(MlcMeetings));
	ListCell   *lc;

	meetings->rules = mlc_rule_all();
	mlc_rule_sort(meetings->rules);
	foreach(lc, meetings->rules != NIL ? mlc_server_all() : NIL)
	{
		MlcServer  *server = mlc_server_find(lfirst_oid(lc));

		if (server)
			meetings->servers = lappend(meetings->servers, server);
	}
	return meetings;
}

MlcMeetings *
mlc_takeover_before_restore(void)
{
	MlcMeetings *meetings;

	if (mlc_shared == NULL || IsBinaryUpgrade || !mlc_carrier_any_waits())
		return NULL;
	meetings = mlc_takeover_before();
	meetings->restores = true;
	return meetings;
}

MlcMeetings *
mlc_takeover_before_ddl(const Node *statement)
{
	const char *new_login = NULL;
	MlcMeetings *meetings;

	switch (nodeTag(statement))
	{
		case T_CreateEventTrigStmt:
			return mlc_takeover_before_restore();
		case T_CreateUserMappingStmt:
			new_login = ((const CreateUserMappingStmt *) statement)->servername;
			break;
		case T_AlterUserMappingStmt:
			new_login = ((const AlterUserMappingStmt *) statement)->servername;
			break;
		case T_RenameStmt:
			if (((const RenameStmt *) statement)->renameType != OBJECT_FOREIGN_SERVER)
				return NULL;
			break;
		case T_CreateForeignServerStmt:
		case T_AlterForeignServerStmt:
			break;
		default:
			return NULL;
	}
	if (IsBinaryUpgrade || !mlc_objects_are_current())
		return NULL;
	meetings = mlc_takeover_before();
	meetings->new_login = new_login;
	return meetings;
}

static TakeoverSample *
sample_stored(MlcRule *rule, Oid serverid, ErrorData *outage)
{
	MlcAttach  *attach = palloc0(sizeof(MlcAttach));
	TakeoverSample question = {.attach = attach,.rule = rule,.server = GetForeignServer(serverid),.patience = NEW_SERVER_TIMEOUT};

	attach->key = rule->key;
	return sample_server(question, outage);
}

/* The ids of the rules that went to this Redis before.  Their holds follow a new name. */
static Bitmapset *
carry_over(const MlcMeetings *before, const MlcServer *server)
{
	Bitmapset  *ids = NULL;

	foreach_ptr(MlcServer, was, before->servers)
	{
		if (was->serverid != server->serverid || was->place != server->place)
			continue;
		if (strcmp(was->name, server->name) != 0)
			(void) mlc_spi_run(psprintf("UPDATE mlcache.held_rule SET server = %s WHERE server = %s",
										mlc_spi_text(server->name), mlc_spi_text(was->name)));
		foreach_ptr(MlcRule, rule, before->rules)
		{
			if (mlc_rule_names(rule->servers, rule->nservers, was->name))
				ids = bms_add_member(ids, rule->id);
		}
	}
	return ids;
}

/* Why a sample of its keys has made the rule unconfirmed on any server, or NULL.  One Redis may be a copy of another. */
static char *
sampled_reason(const MlcRule *rule)
{
	List	   *rows;

	if (mlc_unconfirmed_servers(rule->id) == NIL)
		return NULL;
	rows = mlc_spi_run(psprintf("SELECT reason FROM mlcache.held_rule WHERE rule = %d AND reason ~ '" OF_THE_KEYS "' ORDER BY 1", rule->id));
	return rows != NIL ? ((char **) linitial(rows))[0] : NULL;
}

/*
 * The error of a sample is not shown, since it may come from another role's rows.  A server
 * that wants a password can be sampled only when it gets its user mapping.  But a new login
 * leads to the same keys, so it ends no hold that they have caused.  Returns the rules that
 * are new to the server, if it has answered.
 */
static List *
meet_server(const MlcMeetings *before, const MlcServer *server, List *rules)
{
	Bitmapset  *known = carry_over(before, server);
	bool		has_new_login = before->new_login && strcmp(before->new_login, server->name) == 0;
	ErrorData  *outage = NULL;
	List	   *met = NIL;

	foreach_ptr(MlcRule, rule, rules)
	{
		bool		is_known = bms_is_member(rule->id, known);
		TakeoverSample *sample;
		char	   *earlier;

		if (!mlc_rule_names(rule->servers, rule->nservers, server->name))
			continue;
		if (!is_known || has_new_login)
			met = lappend(met, rule);
		if (rule->template->ncolumns == 0)
			continue;

		/* Its tables are empty, so other actions would warn at each restore. */
		if (before->restores && !can_hold(rule))
			continue;
		if (is_known && !(has_new_login && mlc_unconfirmed_on(rule->id, server->name)))
			continue;
		earlier = sampled_reason(rule);
		if (is_known && earlier)
			continue;
		sample = sample_stored(rule, server->serverid, outage);
		if (sample->error && ERRCODE_TO_CATEGORY(sample->error->sqlerrcode) == ERRCODE_CONNECTION_EXCEPTION)
			outage = sample->error;
		if (sample->message == NULL && is_known)
			release(rule, server->name);
		else if (sample->message && can_hold(rule))
			hold(rule, sample);
		else if (sample->message && sample->error == NULL)
			report(WARNING, sample);

		/*
		 * A new url confirms nothing.  It may lead to a copy in which cached
		 * rows have come to outnumber the logins.
		 */
		if (earlier && !sample->lacks_rows)
			mlc_unconfirmed_set(rule->id, server->name, earlier);
		if (sample->message == NULL && !is_known && can_hold(rule) && mlc_unconfirmed_on(rule->id, server->name))
			ereport(WARNING,
					(errmsg("cache rule '%s' stays unconfirmed on server \"%s\"", rule->key, server->name),
					 errhint("%s", mlc_unconfirmed_advice(rule->key))));
	}
	return outage ? NIL : met;
}

void
mlc_takeover_after(const MlcMeetings *before)
{
	MlcMeetings *now;
	List	   *met = NIL;

	CommandCounterIncrement();
	now = mlc_takeover_before();
	foreach_ptr(MlcServer, server, now->servers)
		met = list_concat_unique_ptr(met, meet_server(before, server, now->rules));
	if (!before->restores)
		mlc_unmatched_warn(mlc_unmatched_check(met, NULL, unmatched_timeout()));
}

/* ---- in the monitor ---- */

/* The rule and the server of the first hold whose sample was cut short, or NULL. */
static char **
find_cut_short(void)
{
	List	   *rows = mlc_spi_run("SELECT r.id, s.oid FROM mlcache.held_rule h JOIN mlcache.rule r ON r.id = h.rule"
								   " JOIN pg_foreign_server s ON s.srvname = h.server"
								   " WHERE h.reason = '" CUT_SHORT "' ORDER BY 1, 2 LIMIT 1");

	return rows != NIL ? linitial(rows) : NULL;
}

void
mlc_takeover_catch_up(void)
{
	static uint64 done_at = PG_UINT64_MAX;
	uint64		changes = mlc_rule_changes;
	TakeoverSample *sample;
	MlcRule    *rule;
	char	  **row;
	char	  **again;

	if (done_at == changes || XactReadOnly || !mlc_objects_are_current())
		return;
	row = find_cut_short();
	rule = row ? mlc_rule_read(pg_strtoint32(row[0])) : NULL;
	if (rule == NULL)
	{
		done_at = changes;
		return;
	}
	sample = sample_stored(rule, atooid(row[1]), NULL);

	/* Its owner may have confirmed or detached it meanwhile. */
	again = find_cut_short();
	if (again == NULL || strcmp(again[0], row[0]) != 0 || strcmp(again[1], row[1]) != 0)
		return;
	if (sample->reason)
		mlc_unconfirmed_set(rule->id, sample->server->servername, sample->reason);
	else
		release(rule, sample->server->servername);
}
