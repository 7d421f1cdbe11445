/*-------------------------------------------------------------------------
 *
 * http/setup.c
 *	  Tries the HTTP caches for check_setup(), without purging any page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/list.h"
#include "http/complaint.h"
#include "http/edges.h"
#include "http/options.h"
#include "http/owner.h"
#include "http/setup.h"
#include "lib/stringinfo.h"
#include "rule/rule.h"
#include "utils/builtins.h"

static MlcHttpCheck *
make_check(const char *what, const MlcHttpServer *server, bool ok, const char *detail,
		   const char *fix)
{
	MlcHttpCheck *check = palloc(sizeof(MlcHttpCheck));

	check->item = psprintf("%s %s", what, server->name);
	check->ok = ok;
	check->detail = detail;
	check->fix = fix;
	return check;
}

static const MlcHttpAnswer *
await(MlcHttpCall *call)
{
	const MlcHttpAnswer *answer;

	while ((answer = mlc_call_poll(call)) == NULL)
		mlc_call_nap();
	return answer;
}

static const MlcHttpAnswer *
probe(const MlcHttpServer *server, MlcHttpCall *call)
{
	mlc_provider_purge(server, call, list_make1(pstrdup(MLC_PROBE_KEY)));
	return await(call);
}

/* The relay's complaint, if it is stuck at a purge of all pages; else NULL. */
static const char *
refusal_of_all(const MlcHttpServer *server)
{
	MlcTargetStat *stats = palloc(sizeof(MlcTargetStat) * MLC_MAX_EDGES);
	int			n = mlc_shared ? mlc_edges_read(stats) : 0;

	for (int i = 0; i < n; i++)
		if (stats[i].serverid == server->serverid && stats[i].state == MLC_TARGET_DOWN &&
			strncmp(stats[i].error, MLC_COMPLAINT_ALL, strlen(MLC_COMPLAINT_ALL)) == 0)
			return stats[i].error;
	return NULL;
}

/* Why a cache that purges keys will not purge all pages, or NULL. */
static const char *
doubt_about_all(const MlcHttpServer *server, MlcHttpCall *call)
{
	if (!server->provider->is_cdn || server->all_key)
		return NULL;
	if (mlc_provider_ask_scope(server, call))
	{
		const MlcHttpAnswer *answer = await(call);

		if (answer->status == 200)
			return mlc_provider_lacks_scope(answer) ?
				"The token may purge keys, but not all pages: it lacks the scope purge_all." : NULL;
	}
	return refusal_of_all(server);
}

static MlcHttpCheck *
check_server(const MlcHttpServer *server, MlcHttpCall *call)
{
	const MlcHttpAnswer *answer;
	const char *doubt;

	if (server->is_foreign)
		return make_check("server", server, false, mlc_owner_detail, mlc_owner_advice(server));
	if (mlc_owner_directory_is_copy() && !RecoveryInProgress())
		return make_check("server", server, false,
						  "This data directory is a copy, and purges nothing until a Redis has accepted it.",
						  "SELECT * FROM mlcache.health();");
	answer = probe(server, call);
	if (mlc_provider_judge(server, answer) != MLC_HTTP_PURGED)
		return make_check("server", server, false, mlc_complaint_detail(server, answer, false),
						  mlc_complaint_advice(server, answer));
	if ((doubt = doubt_about_all(server, call)) != NULL)
		return make_check("server", server, false, doubt,
						  psprintf("%s Or put one key on all pages: ALTER SERVER %s OPTIONS (ADD all_key 'page');",
								   mlc_complaint_set_password(server), quote_identifier(server->name)));
	return make_check("server", server, true, "It has confirmed a purge.", NULL);
}

static MlcHttpCheck *
check_secret(const MlcHttpServer *server, MlcHttpCall *call)
{
	MlcHttpServer stranger = *server;

	if (server->password[0] == '\0')
		return make_check("secret of", server, true,
						  "It has none, so it trusts whoever connects from an address that may purge.", NULL);
	stranger.password = "";
	if (mlc_provider_judge(&stranger, probe(&stranger, call)) != MLC_HTTP_PURGED)
		return make_check("secret of", server, true, "It refuses a purge without the secret.", NULL);
	return make_check("secret of", server, false, "It purges without the secret, too.",
					  strcmp(server->provider->kind, "nginx") == 0 ?
					  "content_by_lua_block { require(\"mlcache_nginx\").purge(\"the password\") }" :
					  "sub vcl_init { var.global_set(\"mlcache_secret\", \"the password\"); }");
}

/* NULL if every rule says where it goes. */
static MlcHttpCheck *
check_rules(const MlcHttpServer *server)
{
	StringInfoData rules;

	initStringInfo(&rules);
	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (rule->nservers == 0 && !mlc_rule_is_source(rule))
			appendStringInfo(&rules, "%s%s", rules.len > 0 ? ", " : "", quote_literal_cstr(rule->key));
	}
	if (rules.len == 0)
		return NULL;
	return make_check("rules of", server, !server->provider->bills_keys,
					  psprintf("Each purge %s, and these rules go there only because they name no servers: %s.",
							   server->provider->bills_keys ? "is billed" : "counts against the account's limit",
							   rules.data),
					  psprintf("Detach each, and attach it again in the same transaction, with the argument \"servers\". Name %s there only if pages have the rule's keys.",
							   quote_literal_cstr(server->name)));
}

List *
mlc_setup_check_http(void)
{
	List	   *checks = NIL;

	foreach_ptr(MlcHttpServer, server, mlc_http_servers())
	{
		MlcHttpCall *call = mlc_call_create();
		MlcHttpCheck *check = check_server(server, call);

		checks = lappend(checks, check);
		if (server->provider->is_cdn)
			check = check_rules(server);
		else
			check = check->ok ? check_secret(server, call) : NULL;
		if (check)
			checks = lappend(checks, check);

		/*
		 * We cannot see the CDN's settings, so this is a caution and no
		 * failure.
		 */
		if (server->provider->vary_fix)
			checks = lappend(checks,
							 make_check("Vary at", server, true,
										psprintf("It ignores the header Vary by default, so tenants that share a url can get each other's pages. %s",
												 server->provider->vary_fix), NULL));
	}
	return checks;
}
