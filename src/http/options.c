/*-------------------------------------------------------------------------
 *
 * http/options.c
 *	  Reads the options of HTTP caches.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "base/utf8.h"
#include "commands/defrem.h"
#include "http/options.h"
#include "http/owner.h"
#include "miscadmin.h"
#include "redis/server.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

#define HOUR 3600000			/* ms */

/* The value is not shown, since a secret may have been put into it. */
static void
require(bool good, const char *option, const char *detail)
{
	if (!good)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
				 errmsg("invalid value for option \"%s\"", option),
				 errdetail("%s", detail)));
}

static const char *
parse_url(const char *option, const char *text)
{
	size_t		len = strlen(text);

	while (len > 0 && text[len - 1] == '/')
		len--;
	text = pnstrdup(text, len);
	require((strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0) &&
			strpbrk(text, "@?# \t\r\n") == NULL && len <= 2000, option,
			"Write http://host:port/path or https://host:port/path; secrets belong into a user mapping.");
	return text;
}

static const char *
parse_key(const char *text)
{
	char	   *key = palloc(MLC_SURROGATE_LEN + 1);

	require(text[0] != '\0', "all_key", "It must not be empty.");
	mlc_provider_spell(text, strlen(text), key);
	return key;
}

static MlcHttpServer *
parse(List *options)
{
	MlcHttpServer *server = palloc0(sizeof(MlcHttpServer));
	const MlcProvider *provider = mlc_provider_find(mlc_server_option(options, "kind"));
	ListCell   *lc;

	mlc_utf8_prepare();
	server->provider = provider;
	server->proxy = "";
	server->timeout = 10000;
	server->rate = provider->rate;
	server->backlog = provider->backlog;
	server->repeat_after = provider->repeat_after;
	foreach(lc, options)
	{
		DefElem    *def = lfirst(lc);
		const char *name = def->defname;
		const char *value = defGetString(def);

		if (strcmp(name, "url") == 0)
			server->url = parse_url(name, value);
		else if (strcmp(name, "proxy") == 0)
			server->proxy = strcmp(value, "environment") == 0 ? NULL : parse_url(name, value);
		else if (strcmp(name, "tls_ca_file") == 0 && strlen(value) < MAXPGPATH)
			server->ca_file = value;
		else if (strcmp(name, "all_key") == 0)
			server->all_key = parse_key(value);
		else if (strcmp(name, "soft") == 0)
			server->soft = defGetBoolean(def);
		else if (strcmp(name, "timeout") == 0)
			server->timeout = mlc_server_number(name, value, 1, HOUR);
		else if (strcmp(name, "repeat_after") == 0)
			server->repeat_after = mlc_server_number(name, value, 0, HOUR);
		else if (strcmp(name, "rate") == 0)
			server->rate = mlc_server_number(name, value, 1, PG_INT32_MAX);
		else if (strcmp(name, "backlog") == 0)
			server->backlog = mlc_server_number(name, value, 1, 1000000);
		else if (strcmp(name, "kind") != 0)
			ereport(ERROR,
					(errcode(ERRCODE_FDW_INVALID_OPTION_NAME),
					 errmsg("invalid option \"%s\"", name),
					 errhint("Valid options of an HTTP cache are: url, kind, soft, all_key, repeat_after, rate, backlog, timeout, proxy, tls_ca_file.")));
	}
	require(server->url != NULL, "url", "It is required.");
	require(provider->has_soft || !server->soft, "soft", "Only Varnish and Fastly purge softly.");
	return server;
}

void
mlc_http_validate(List *options)
{
	(void) parse(options);
}

/* It goes into a header, so it ends with its first line. */
static const char *
secret(List *mapping, const char *name)
{
	const char *value = mlc_server_option(mapping, name);

	return value ? pnstrdup(value, Min(strcspn(value, "\r\n"), 8000)) : "";
}

/* Whose mapping it is, as mlc_server_mapping() chooses. */
static const char *
mapped_role(ForeignServer *foreign, List *mapping)
{
	if (mapping == NIL)
		return NULL;
	if (SearchSysCacheExists2(USERMAPPINGUSERSERVER, ObjectIdGetDatum(foreign->owner),
							  ObjectIdGetDatum(foreign->serverid)))
		return quote_identifier(GetUserNameFromId(foreign->owner, false));
	return "PUBLIC";
}

List *
mlc_http_servers(void)
{
	List	   *servers = NIL;
	ListCell   *lc;

	foreach(lc, mlc_server_all_http())
	{
		ForeignServer *foreign = GetForeignServerExtended(lfirst_oid(lc), FSV_MISSING_OK);
		MlcHttpServer *server;
		List	   *mapping;

		/* It may have been dropped or altered just now. */
		if (foreign == NULL || mlc_server_option(foreign->options, "kind") == NULL)
			continue;
		server = parse(foreign->options);
		mapping = mlc_server_mapping(foreign);
		server->serverid = foreign->serverid;
		server->name = foreign->servername;
		server->username = secret(mapping, "username");
		server->password = secret(mapping, "password");
		server->session_token = secret(mapping, "session_token");
		server->mapped_role = mapped_role(foreign, mapping);
		server->is_foreign = mlc_owner_is_other(server->url);
		server->paused = mlc_server_is_paused(server->name);
		servers = lappend(servers, server);
	}
	return servers;
}

MlcHttpServer *
mlc_http_server(const char *name)
{
	foreach_ptr(MlcHttpServer, server, mlc_http_servers())
	{
		if (strcmp(server->name, name) == 0)
			return server;
	}
	return NULL;
}
