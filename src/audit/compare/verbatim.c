/*-------------------------------------------------------------------------
 *
 * audit/compare/verbatim.c
 *	  The walk over the keys of a rule with the action "delete".
 *
 * They have no guards, and their values are the application's.  A key is reported if it
 * has no row, or if a plain field differs (fields.c), and if both are still the same
 * once the relay has caught up.  mlcache has not written these values, so they are no
 * violations for health().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/fields.h"
#include "audit/compare/walk.h"
#include "audit/keys/preview.h"
#include "base/list.h"
#include "base/wal.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "shm/progress.h"
#include "utils/json.h"
#include "utils/snapmgr.h"

#define PAGE 128				/* names */
#define OTHER_RULE_TIMEOUT 2000 /* ms for the rows of a page */

static MlcCommand *
command(const char *name, const MlcCopy *copy)
{
	MlcCommand *cmd = mlc_call_args(name, strlen(name));

	mlc_command_add(cmd, copy->key, copy->keylen);
	return cmd;
}

/* The command that reads what can be compared of a key, or NULL. */
static MlcCommand *
read_command(const MlcCopy *copy, List *fields)
{
	MlcCommand *cmd = NULL;

	if (fields != NIL && strcmp(copy->type, "string") == 0)
		cmd = command("GET", copy);
	else if (fields != NIL && strcmp(copy->type, "hash") == 0)
	{
		cmd = command("HMGET", copy);
		foreach_ptr(MlcField, field, fields)
			mlc_command_add_cstr(cmd, field->name);
	}
	return cmd;
}

static char *
hash_as_json(const MlcReply *values, List *fields)
{
	StringInfo	json = makeStringInfo();

	for (size_t i = 0; i < values->nelements; i++)
	{
		const MlcReply *value = values->elements[i];

		if (value->type != MLC_REPLY_STRING || strlen(value->str) != value->len)
			continue;
		if (json->len > 0)
			appendStringInfoChar(json, ',');
		escape_json(json, ((MlcField *) list_nth(fields, (int) i))->name);
		appendStringInfoChar(json, ':');
		escape_json(json, value->str);
	}
	return psprintf("{%s}", json->data);
}

/* Sets the type of each copy, and its entry if Redis lets us read one. */
static void
read_values(MlcRemote *remote, List *fields, MlcCopy *copies, int n)
{
	MlcCopy   **asked = palloc(sizeof(MlcCopy *) * n);
	const char **types = palloc(sizeof(char *) * n);
	List	   *commands = NIL;

	for (int i = 0; i < n; i++)
		asked[i] = &copies[i];
	mlc_remote_types(remote, asked, n, types);
	for (int i = 0; i < n; i++)
	{
		MlcCommand *cmd;

		copies[i].type = types[i];
		copies[i].entry = NULL;
		cmd = read_command(&copies[i], fields);
		if (cmd == NULL)
			continue;
		asked[list_length(commands)] = &copies[i];
		commands = lappend(commands, cmd);
	}
	foreach_ptr(MlcReply, reply, mlc_remote_commands(remote, commands))
	{
		MlcCopy    *copy = *asked++;

		if (reply->type == MLC_REPLY_STRING)
		{
			copy->entry = reply->str;
			copy->entrylen = reply->len;
		}
		else if (reply->type == MLC_REPLY_ARRAY && (int) reply->nelements == list_length(fields))
		{
			copy->entry = hash_as_json(reply, fields);
			copy->entrylen = strlen(copy->entry);
		}
	}
}

static MlcFinding
judge(MlcWalk *walk, List *fields, const MlcCopy *copy)
{
	MlcFinding	finding = {.rule = walk->rule,.server = walk->remote->server};
	const char *differs = NULL;

	finding.key = copy->key;
	finding.keylen = copy->keylen;
	finding.verdict = MLC_VERDICT_NOTHING;
	if (mlc_row_is_absent(&copy->row))
	{
		finding.verdict = MLC_VERDICT_ORPHAN;
		finding.detail = "There is no such row.";
	}
	else if (copy->row.state == MLC_ROW_FOUND)
		finding.verdict = mlc_fields_compare(fields, copy, &differs);
	if (differs)
	{
		finding.detail = psprintf("Its field \"%s\" differs from the column.", differs);
		finding.xmin = copy->row.xmin;
	}
	return finding;
}

/* Counts a verdict as one that the view "consistency" need not hear of. */
static void
count(MlcAudit *audit, MlcVerdict verdict)
{
	audit->compared++;
	if (verdict == MLC_VERDICT_NOTHING)
	{
		audit->incomparable++;
		return;
	}
	audit->counts[verdict]++;
	audit->told_checked++;
	audit->told_violations += verdict != MLC_VERDICT_FRESH;
}

/*
 * Reads values and rows, and counts those that give no finding.  Moves the others to the
 * front and returns their number.  The second look reports those that have not changed.
 */
static int
look(MlcWalk *walk, List *fields, MlcCopy *copies, int n, bool is_second)
{
	MlcCopy    *before = memcpy(palloc(sizeof(MlcCopy) * n), copies, sizeof(MlcCopy) * n);
	int			suspects = 0;

	read_values(walk->remote, fields, copies, n);
	mlc_copy_push_snapshot();
	mlc_rows_load(walk->rows, copies, n);
	PopActiveSnapshot();
	for (int i = 0; i < n; i++)
	{
		MlcFinding	finding = judge(walk, fields, &copies[i]);

		if (strcmp(copies[i].type, "none") == 0)
			continue;
		if (finding.detail == NULL)
			count(walk->audit, finding.verdict);
		else if (!is_second)
			copies[suspects++] = copies[i];
		else if (mlc_copy_digest(&before[i]) == mlc_copy_digest(&copies[i]) &&
				 before[i].row.state == copies[i].row.state && before[i].row.xmin == copies[i].row.xmin)
		{
			count(walk->audit, finding.verdict);
			walk->audit->report(walk->audit->arg, &finding);
		}
	}
	return suspects;
}

/* Fills in the copies for the names that are to be compared, and returns how many. */
static int
pick_keys(MlcWalk *walk, MlcReply **names, size_t nnames, MlcCopy *copies)
{
	int			n = 0;

	for (size_t i = 0; i < nnames; i++)
	{
		MlcCopy    *copy = &copies[n];
		bool		is_guard;

		if (!mlc_copy_name(copy, walk->rule, names[i]->str, names[i]->len, &is_guard) ||
			is_guard || mlc_seen_has(&walk->seen, copy->hash) || !mlc_walk_is_ours(walk, copy) ||
			!mlc_walk_in_sample(walk->audit, copy->key, copy->keylen))
			continue;
		mlc_seen_add(&walk->seen, copy->hash);
		n++;
	}
	return n;
}

/* Takes out the suspects without a row that a row gives under this other rule.  Returns how many are left. */
static int
leave_to_rule(MlcWalk *walk, MlcRule *other, MlcCopy *copies, int n)
{
	MlcPreview	preview = {.rule = other,.lookup_timeout = OTHER_RULE_TIMEOUT};
	char	  **names = palloc0(sizeof(char *) * n);
	ErrorData  *error;
	int			left = 0;

	for (int i = 0; i < n; i++)
	{
		if (!mlc_row_is_absent(&copies[i].row) || !mlc_key_gives(other->template, copies[i].key, copies[i].keylen))
			continue;
		names[i] = pnstrdup(copies[i].key, copies[i].keylen);
		preview.matches = lappend(preview.matches, names[i]);
	}
	error = preview.matches != NIL ? mlc_preview_look_up(&preview) : NULL;
	if (error)
		FreeErrorData(error);	/* its keys count as not comparable */
	for (int i = 0; i < n; i++)
	{
		if (names[i] == NULL || list_member_ptr(preview.without_row, names[i]))
			copies[left++] = copies[i];
		else
			count(walk->audit, MLC_VERDICT_NOTHING);
	}
	return left;
}

/* Returns false if the relay has not caught up within patience ms. */
static bool
compare_names(MlcWalk *walk, List *fields, MlcReply **names, size_t nnames, int patience)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * nnames);
	int			n = pick_keys(walk, names, nnames, copies);

	if (n > 0)
		n = look(walk, fields, copies, n, false);
	foreach_ptr(MlcRule, other, n > 0 ? mlc_rule_all() : NIL)
	{
		/* The keys of older rules have not been picked. */
		if (other->id > walk->rule->id)
			n = leave_to_rule(walk, other, copies, n);
	}
	if (n == 0)
		return true;
	if (!mlc_recheck_wait(walk->remote->serverid, mlc_wal_insert_end(), patience))
	{
		walk->audit->unsettled += n;
		return false;
	}
	(void) look(walk, fields, copies, n, true);
	return true;
}

void
mlc_verbatim_names(MlcWalk *walk, MlcReply **names, size_t n)
{
	/* Lists and documents have no fields, and may cost a scan of the table. */
	if (walk->rule->loader != NULL || !mlc_rows_are_comparable(walk->rows))
		return;
	mlc_seen_begin(&walk->seen);
	(void) compare_names(walk, mlc_fields_of(walk->rule), names, n, walk->audit->timeout);
}

void
mlc_verbatim_walk(MlcWalk *walk)
{
	List	   *fields = mlc_fields_of(walk->rule);
	int			patience = walk->audit->timeout;
	MlcScan		scan = {0};

	if (mlc_access_hides_rows(walk->rule, GetUserId()))
	{
		ereport(WARNING,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("cache rule '%s' is not audited", walk->rule->key),
				 errdetail("Its keys could show rows that a policy hides from this role.")));
		return;
	}
	while (mlc_cursor_loop(&scan, true))
	{
		MlcRemotePage page;

		mlc_remote_ask_page(walk->remote, &scan.cursor, walk->pattern, PAGE);
		mlc_remote_page(walk->remote, &scan.cursor, &page);
		mlc_progress_add(Min(PAGE, Max(walk->total - walk->looked_at, 0)));
		walk->looked_at += PAGE;

		/* A relay that is stuck is waited for only once. */
		if (!compare_names(walk, fields, page.names, page.n, patience))
			patience = 0;
	}
}
