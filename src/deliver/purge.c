/*-------------------------------------------------------------------------
 *
 * deliver/purge.c
 *	  Removes entries by rule: SCAN, match the template, UNLINK.
 *
 * SCAN returns whatever was there from its start to its end.  An entry and its
 * guard go together, whichever is met: with its guard a lease dies, so nothing
 * that was loaded before can be filled afterwards; a lease that is given
 * meanwhile was given after the change that asked for the purge had become
 * visible.  Names are matched against the template letter by letter, since a
 * glob would take foreign keys along.
 *
 * One pass over the keyspace finds entries, guards and copies that are kept,
 * since nothing else is delivered meanwhile.  A single rule in a large keyspace is
 * left to void.c.
 *
 * A relay may know less than a server holds: a rule that was detached while the
 * slot was lost, or that a recovery to a point in history has undone.  So each
 * server remembers the templates whose keys it may have, beside its state.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "base/utf8.h"
#include "deliver/dialect.h"
#include "deliver/purge.h"
#include "deliver/shape.h"
#include "deliver/tenure.h"
#include "deliver/term.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/cluster.h"
#include "utils/memutils.h"

#define KEYS_A_CALL 500			/* of mlc_remove */

/* The key that a guard belongs to, in the current context; NULL: none. */
static char *
key_of_guard(const char *guard, size_t len, size_t *keylen)
{
	StringInfoData again;
	const char *candidates[2];
	size_t		lens[2];
	int			n = 0;

	if (len < 5 || memcmp(guard, "mlc:", 4) != 0)
		return NULL;
	if (guard[4] == '{' && guard[len - 1] == '}')
	{
		candidates[n] = guard + 5;
		lens[n++] = len - 6;
	}
	candidates[n] = guard + 4;
	lens[n++] = len - 4;

	initStringInfo(&again);
	for (int i = 0; i < n; i++)
	{
		resetStringInfo(&again);
		mlc_key_guard(candidates[i], lens[i], &again);
		if (again.len == (int) len && memcmp(again.data, guard, len) == 0)
		{
			*keylen = lens[i];
			return pnstrdup(candidates[i], lens[i]);
		}
	}
	return NULL;
}

bool
mlc_purge_is_kept(MlcReply *name)
{
	return name->len > 8 && memcmp(name->str, "mlc:mlc:", 8) == 0;
}

char *
mlc_purge_key_of(MlcReply *name, List *templates, size_t *keylen)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];
	char	   *key = name->str;

	*keylen = name->len;
	if (mlc_purge_is_kept(name))
		key = key_of_guard(name->str + 4, name->len - 4, keylen);
	else if (name->len > 4 && memcmp(name->str, "mlc:", 4) == 0)
		key = key_of_guard(name->str, name->len, keylen);
	for (int i = 0; key && i < list_length(templates); i++)
		if (mlc_key_match(list_nth(templates, i), key, *keylen, values))
			return key;
	return NULL;
}

/* Strong keys may carry marks, which must stay. */
static bool
any_strong(MlcRelayRule **rules, int nrules)
{
	for (int i = 0; i < nrules; i++)
		if (rules[i]->consistency == MLC_STRONG)
			return true;
	return false;
}

typedef struct KeyName
{
	const char *str;
	size_t		len;
} KeyName;

static int
compare_names(const void *a, const void *b)
{
	const KeyName *x = a;
	const KeyName *y = b;
	int			order = memcmp(x->str, y->str, Min(x->len, y->len));

	return order != 0 ? order : (x->len > y->len) - (x->len < y->len);
}

/* A key is met by its entry and by its guard.  How many are left. */
static int
without_duplicates(KeyName *keys, int n)
{
	int			last = 0;

	if (n < 2)
		return n;
	qsort(keys, n, sizeof(KeyName), compare_names);
	for (int i = 1; i < n; i++)
		if (compare_names(&keys[last], &keys[i]) != 0)
			keys[++last] = keys[i];
	return last + 1;
}

static void
add_names(MlcCommand *cmd, KeyName *names, int n)
{
	for (int i = 0; i < n; i++)
		mlc_command_add(cmd, names[i].str, names[i].len);
}

/* Entries and their guards. */
static bool
unlink_keys(MlcTarget *target, KeyName *keys, int n)
{
	StringInfoData guard;
	MlcCommand	cmd;

	mlc_command_init(&cmd);
	mlc_command_add_cstr(&cmd, "UNLINK");
	for (int i = 0; i < n; i++)
	{
		initStringInfo(&guard);
		mlc_key_guard(keys[i].str, keys[i].len, &guard);
		mlc_command_add(&cmd, keys[i].str, keys[i].len);
		mlc_command_add(&cmd, guard.data, guard.len);
	}
	return n == 0 || mlc_target_good(target, mlc_command_call(&cmd, target->conn),
									 "removal");
}

/* Can UNLINK take only one key, with its guard? */
static bool
unlinks_singly(MlcTarget *target)
{
	return target->dialect->limits[MLC_PARCEL_UNLINK] <= 1;
}

/* Entries and leases; marks stay. */
static bool
remove_keys(MlcTarget *target, KeyName *keys, int n)
{
	MlcCommand	cmd;

	mlc_command_init(&cmd);
	for (int from = 0; from < n; from += KEYS_A_CALL)
	{
		int			count = Min(KEYS_A_CALL, n - from);

		mlc_command_reset(&cmd);
		add_names(&cmd, keys + from, count);
		if (!target->dialect->remove(target, &cmd, ""))
			return false;
	}
	return true;
}

/*
 * Copies that are kept.  In a cluster they lie in many slots; one that has gone
 * with its slot is left to its time to live.
 */
static bool
remove_kept(MlcTarget *target, KeyName *names, int n)
{
	int			step = unlinks_singly(target) ? 1 : n;
	MlcCommand	cmd;

	mlc_command_init(&cmd);
	for (int from = 0; from < n; from += step)
	{
		MlcReply   *reply;

		mlc_command_reset(&cmd);
		mlc_command_add_cstr(&cmd, "UNLINK");
		add_names(&cmd, names + from, step);
		reply = mlc_command_call(&cmd, target->conn);
		if (reply && unlinks_singly(target) && mlc_cluster_is_redirect(reply))
			continue;
		if (!mlc_target_good(target, reply, "removal"))
			return false;
	}
	return true;
}

/* Removes what belongs to the rules. */
static bool
remove_names(MlcTarget *target, MlcReply *names, MlcRelayRule **rules, int nrules)
{
	KeyName    *keys = palloc(sizeof(KeyName) * Max(names->nelements, 1));
	KeyName    *kept = palloc(sizeof(KeyName) * Max(names->nelements, 1));
	int			nkeys = 0;
	int			nkept = 0;
	List	   *templates = NIL;

	for (int i = 0; i < nrules; i++)
		templates = lappend(templates, rules[i]->template);
	for (size_t i = 0; i < names->nelements; i++)
	{
		MlcReply   *name = names->elements[i];
		KeyName		key;

		key.str = mlc_purge_key_of(name, templates, &key.len);
		if (key.str == NULL)
			continue;
		if (!mlc_purge_is_kept(name))
			keys[nkeys++] = key;
		else
		{
			kept[nkept].str = name->str;
			kept[nkept++].len = name->len;
		}
	}
	nkeys = without_duplicates(keys, nkeys);
	return (unlinks_singly(target) || (any_strong(rules, nrules) && !target->tenure->leaving) ?
			remove_keys(target, keys, nkeys) :
			unlink_keys(target, keys, nkeys)) &&
		remove_kept(target, kept, nkept);
}

/* One step of a scan.  The next cursor is copied; false: the target is down. */
static bool
step(MlcTarget *target, char *cursor, size_t size, const char *glob,
	 MlcRelayRule **rules, int nrules)
{
	MlcReply   *reply = mlc_target_call(target, mlc_call_scan(cursor, glob, MLC_SCAN_COUNT));

	if (reply == NULL)
		return false;
	strlcpy(cursor, reply->elements[0]->str, size);
	return remove_names(target, reply->elements[1], rules, nrules);
}

/* One step of mlc_leave.  NULL: the target is down. */
static MlcReply *
leave(MlcTarget *target, const char *what)
{
	return mlc_target_call(target,
						   mlc_call_leave(target->server->ns, mlc_claim_visit(target->tenure->visit), what));
}

/* A scan may take minutes, in which neither claim nor terms must run out. */
static bool
stay(MlcTarget *target)
{
	mlc_term_prolong();
	if (target->tenure->leaving)
	{
		MlcReply   *reply = leave(target, "purge");

		if (reply == NULL || reply->integer == 1)
			return reply != NULL;
	}
	else if (mlc_claim_is_ours(target->conn, target->server->place) ||
			 mlc_claim_ask(target->conn, target->server->place,
						   target->server->ns) != MLC_HELD_BY_OTHER)
		return true;
	mlc_target_put_off(target, 0, "It was claimed anew during a purge.");
	return false;
}

static bool
scan(MlcTarget *target, const char *glob, MlcRelayRule **rules, int nrules)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache purge",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	char		cursor[32] = "0";
	bool		done;

	do
	{
		CHECK_FOR_INTERRUPTS();
		MemoryContextReset(context);
		done = stay(target) && step(target, cursor, sizeof(cursor), glob, rules, nrules);
	} while (done && strcmp(cursor, "0") != 0);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return done;
}

/* ---- what a server may hold ---- */

/*
 * Has the server remember the rules' templates, and these only if asked to;
 * *known: those that it knew, as texts.
 */
static bool
remember(MlcTarget *target, MlcRelayRule **rules, int nrules, bool only,
		 MlcReply **known)
{
	List	   *templates = NIL;
	MlcReply   *reply;

	for (int i = 0; i < nrules; i++)
		templates = lappend(templates, unconstify(char *, rules[i]->key));
	reply = mlc_target_call(target, mlc_call_templates(target->server->ns, only, known != NULL, templates));
	if (known)
		*known = reply;
	return reply != NULL;
}

/* The rules that give keys; with room for some more. */
static MlcRelayRule **
with_keys(int more, int *nrules)
{
	MlcRelayRule **all = palloc(sizeof(MlcRelayRule *) * (list_length(mlc_rulebook_all()) + more));

	*nrules = 0;
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (rule->template)
			all[(*nrules)++] = rule;
	}
	return all;
}

bool
mlc_purge_remember(MlcTarget *target)
{
	int			nrules;
	MlcRelayRule **all = with_keys(0, &nrules);

	return remember(target, all, nrules, false, NULL);
}

/* Adds a rule of which only the template is known, if it is one. */
static void
add_forgotten(MlcRelayRule **rules, int *nrules, const char *key)
{
	MlcKeyError error;
	MlcTemplate *template = mlc_key_parse_any(key, &error);

	if (template == NULL)
		return;
	rules[*nrules] = palloc0(sizeof(MlcRelayRule));
	rules[*nrules]->template = template;
	rules[*nrules]->key = key;
	rules[(*nrules)++]->consistency = MLC_EVENTUAL;
}

/* ---- what others hold ---- */

/* The claims of other namespaces in the same keyspace.  False: it is down. */
static bool
list_neighbors(MlcTarget *target, List **neighbors)
{
	char	   *error;
	MlcClaims  *claims = mlc_claim_list(target->conn, target->server, &error);
	ListCell   *lc;

	*neighbors = NIL;
	if (claims == NULL)
	{
		mlc_target_fail(target, error);
		return false;
	}
	foreach(lc, claims->all)
	{
		MlcClaim   *claim = lfirst(lc);

		/* two servers of this database may feed the same keys */
		if (strcmp(claim->ns, target->server->ns) != 0 &&
			(target->tenure->leaving || strcmp(claim->holder, mlc_claim_holder()) != 0))
			*neighbors = lappend(*neighbors, claim);
	}
	return true;
}

/* The stream is shared, so the last one to leave removes it. */
static bool
remove_stream(MlcTarget *target)
{
	KeyName		stream = {"mlc:events", strlen("mlc:events")};
	List	   *neighbors;

	return list_neighbors(target, &neighbors) &&
		(neighbors != NIL || remove_kept(target, &stream, 1));
}

/* ---- purges ---- */

bool
mlc_purge_rule(MlcTarget *target, MlcRelayRule *rule)
{
	if (rule->tag_glob)
		return target->dialect->purge_tags(target, rule->tag_glob);
	if (!mlc_shape_tell(target, rule->id))
		return false;
	return scan(target, rule->names_glob, &rule, 1) &&
		(rule->template == NULL || remember(target, &rule, 1, false, NULL));
}

/* Format 1.0 wrote names in the database's encoding.  This finds those. */
static bool
purge_unconverted(MlcTarget *target, MlcRelayRule **rules, int nrules)
{
	bool		done;

	if (!mlc_utf8_converts)
		return true;
	mlc_utf8_converts = false;
	done = target->dialect->purge_tags(target, NULL) && scan(target, "*", rules, nrules);
	mlc_utf8_converts = true;
	return done;
}

/*
 * Removes the keys of the rules.  Those of a rule that is gone, or that is for
 * other servers, may be a neighbor's here, and then stay.
 */
static bool
scan_own(MlcTarget *target, MlcRelayRule **rules, int nrules)
{
	MlcRelayRule **own = palloc(sizeof(MlcRelayRule *) * (nrules + 1));
	int			nown = 0;
	List	   *neighbors;
	ListCell   *lc;

	if (!list_neighbors(target, &neighbors))
		return false;
	for (int i = 0; i < nrules; i++)
	{
		bool		theirs = false;

		foreach(lc, neighbors)
			theirs |= mlc_claim_overlap(lfirst(lc), rules[i]->key) != NULL;
		if (!theirs)
			own[nown++] = rules[i];
	}
	return scan(target, "*", own, nown) && purge_unconverted(target, own, nown);
}

bool
mlc_purge_all(MlcTarget *target)
{
	int			nknown;
	int			nrules;
	MlcReply   *known;
	MlcRelayRule **all;

	if (!remember(target, NULL, 0, false, &known))
		return false;
	all = with_keys((int) known->nelements, &nknown);
	nrules = nknown;
	for (size_t i = 0; i < known->nelements; i++)
		if (strlen(known->elements[i]->str) == known->elements[i]->len &&
			!MLC_FAULT_SKIP("relay-templates"))
			add_forgotten(all, &nrules, pstrdup(known->elements[i]->str));
	return target->dialect->purge_tags(target, NULL) &&
		scan_own(target, all, nrules) &&
		remember(target, all, nknown, true, NULL);
}

bool
mlc_purge_depart(MlcTarget *target)
{
	MlcReply   *reply = leave(target, "purge");

	if (reply == NULL || reply->integer != 1)
		return reply != NULL;
	target->tenure->leaving = true;
	return mlc_purge_all(target) && remove_stream(target) &&
		leave(target, "finish") != NULL;
}
