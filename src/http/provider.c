/*-------------------------------------------------------------------------
 *
 * http/provider.c
 *	  What each kind of HTTP cache is sent, and what its answer means.
 *
 * Varnish and nginx speak the protocol of the files in contrib/http.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/utf8.h"
#include "http/provider.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "utils/json.h"
#include "utils/timestamp.h"
#include "utils/xml.h"

static void
add_header(MlcHttpRequest *request, const char *name, const char *value)
{
	request->headers = lappend(request->headers, psprintf("%s: %s", name, value));
}

static void
add_bearer(MlcHttpRequest *request, const char *token)
{
	if (token[0] != '\0')
		add_header(request, "Authorization", psprintf("Bearer %s", token));
}

static char *
json_list(const char *field, List *keys)
{
	StringInfoData json;
	ListCell   *lc;

	initStringInfo(&json);
	foreach(lc, keys)
	{
		appendStringInfoChar(&json, json.len > 0 ? ',' : '[');
		escape_json(&json, lfirst(lc));
	}
	return psprintf("{\"%s\":%s]}", field, json.data);
}

static void
for_gateway(const MlcHttpServer *server, List *keys, MlcHttpRequest *request)
{
	StringInfoData words;
	ListCell   *lc;

	initStringInfo(&words);
	foreach(lc, keys)
		appendStringInfo(&words, " %s", (char *) lfirst(lc));
	request->method = "PURGE";
	add_header(request, "Connection", "mlcache-direct");
	add_bearer(request, server->password);
	if (keys == NIL)
		add_header(request, "xkey-purge-all", "1");
	else
		add_header(request, server->soft ? "xkey-softpurge" : "xkey-purge", words.data + 1);
}

static void
for_fastly(const MlcHttpServer *server, List *keys, MlcHttpRequest *request)
{
	request->url = psprintf("%s/%s", server->url, keys ? "purge" : "purge_all");
	add_header(request, "Fastly-Key", server->password);
	add_header(request, "Accept", "application/json");
	add_header(request, "Content-Type", "application/json");
	if (keys)
		request->body = json_list("surrogate_keys", keys);
	if (keys && server->soft)
		add_header(request, "Fastly-Soft-Purge", "1");
}

static void
for_cloudflare(const MlcHttpServer *server, List *keys, MlcHttpRequest *request)
{
	request->url = psprintf("%s/purge_cache", server->url);
	add_bearer(request, server->password);
	add_header(request, "Content-Type", "application/json");
	request->body = keys ? json_list("tags", keys) : "{\"purge_everything\":true}";
}

/* CloudFront does nothing for a caller's reference that it has seen before. */
static void
for_cloudfront(const MlcHttpServer *server, List *keys, MlcHttpRequest *request)
{
	StringInfoData paths;
	ListCell   *lc;

	initStringInfo(&paths);
	foreach(lc, keys)
		appendStringInfo(&paths, "<Path>#%s</Path>", escape_xml(lfirst(lc)));
	request->url = psprintf("%s/invalidation", server->url);
	add_header(request, "Content-Type", "application/xml");
	request->body =
		psprintf("<InvalidationBatch xmlns=\"http://cloudfront.amazonaws.com/doc/2020-05-31/\">"
				 "<Paths><Quantity>%d</Quantity><Items>%s</Items></Paths>"
				 "<CallerReference>mlcache-%d-%lld</CallerReference></InvalidationBatch>",
				 Max(list_length(keys), 1), keys ? paths.data : "<Path>/*</Path>",
				 MyProcPid, (long long) GetCurrentTimestamp());
	if (server->session_token[0] != '\0')
		add_header(request, "X-Amz-Security-Token", server->session_token);
	request->aws_scope = "aws:amz:us-east-1:cloudfront";
	request->aws_key = server->username;
	request->aws_secret = server->password;
}

/* A header of Varnish or nginx may have 8 kB unless they are told otherwise. */
static const MlcProvider providers[] = {
	{
		.kind = "varnish",.keys = 1000,.bytes = 7000,.burst = 100,
		.has_soft = true,.rate = 30000,.backlog = 100000,.repeat_after = 1000,
		.proof = "mlcache:purged",.lay_out = for_gateway
	},
	{
		.kind = "nginx",.keys = 1000,.bytes = 7000,.burst = 100,
		.rate = 30000,.backlog = 100000,.repeat_after = 1000,
		.proof = "mlcache:purged",.lay_out = for_gateway
	},
	{
		.kind = "fastly",.keys = 256,.bytes = PG_INT32_MAX,.burst = 3000,
		.is_cdn = true,.counts_keys = true,.has_soft = true,
		.rate = 1600,.backlog = 10000,.repeat_after = 5000,
		.proof = "{\"",.lay_out = for_fastly
	},
	{
		.kind = "cloudflare",.keys = 100,.bytes = PG_INT32_MAX,.burst = 25,
		.is_cdn = true,.rate = 5,.backlog = 2500,.repeat_after = 5000,
		.vary_fix = "Put each header that pages vary by into the cache key, with a Cache Rule.",
		.proof = "\"success\":true",.lay_out = for_cloudflare
	},
	{
		.kind = "cloudfront",.keys = 150,.bytes = PG_INT32_MAX,.burst = 1,
		.is_cdn = true,.bills_keys = true,
		.rate = 60,.backlog = 3000,.repeat_after = 5000,
		.vary_fix = "Put each header and cookie that pages vary by into the distribution's cache policy.",
		.proof = "<Invalidation",.lay_out = for_cloudfront
	}
};

const MlcProvider *
mlc_provider_find(const char *kind)
{
	for (size_t i = 0; i < lengthof(providers); i++)
		if (strcmp(providers[i].kind, kind) == 0)
			return &providers[i];
	ereport(ERROR,
			(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
			 errmsg("invalid value for option \"kind\": \"%s\"", kind),
			 errhint("The kinds are varnish, nginx, fastly, cloudflare and cloudfront. A Redis has none.")));
}

void
mlc_provider_spell(const char *text, size_t len, char *surrogate)
{
	char		spelled[MLC_SURROGATE_LEN + sizeof("%XX")];
	char		utf8[20 * MLC_SURROGATE_LEN];
	int			n = 0;

	/* No character shrinks to less than a quarter, or grows past fourfold. */
	len = mlc_utf8_encode(text, Min(len, 5 * MLC_SURROGATE_LEN), utf8);
	for (size_t i = 0; i < len && n < MLC_SURROGATE_LEN; i++)
	{
		unsigned char byte = utf8[i];

		if (byte > ' ' && byte <= '~' && byte != ',')
			spelled[n++] = byte;
		else
			n += sprintf(spelled + n, "%%%02X", byte);
	}
	spelled[n] = '\0';
	strlcpy(surrogate, spelled, MLC_SURROGATE_LEN + 1);
}

static MlcHttpRequest
request_to(const MlcHttpServer *server)
{
	return (MlcHttpRequest)
	{
		.method = "POST",.url = server->url,.body = "",
			.proxy = server->proxy,.ca_file = server->ca_file,.timeout = server->timeout
	};
}

void
mlc_provider_purge(const MlcHttpServer *server, MlcHttpCall *call, List *keys)
{
	MlcHttpRequest request = request_to(server);

	if (keys == NIL && server->all_key)
		keys = list_make1(pstrdup(server->all_key));
	server->provider->lay_out(server, keys, &request);
	mlc_call_start(call, &request);
}

static char *
without_blanks(const char *text)
{
	char	   *squeezed = palloc(strlen(text) + 1);
	int			n = 0;

	for (const char *c = text; *c; c++)
		if (*c != ' ')
			squeezed[n++] = *c;
	squeezed[n] = '\0';
	return squeezed;
}

MlcHttpVerdict
mlc_provider_judge(const MlcHttpServer *server, const MlcHttpAnswer *answer)
{
	char	   *text = without_blanks(answer->text);
	long		status = answer->status;

	if (status / 100 == 2 && strstr(text, server->provider->proof))
		return MLC_HTTP_PURGED;

	/* CloudFront says it under the status 400. */
	if (status == 429 || strstr(text, "<Code>TooMany") || strstr(text, "<Code>Throttling"))
		return MLC_HTTP_THROTTLED;

	/* These name the token under the status 400. */
	if (strstr(text, "<Code>ExpiredToken") || strstr(text, "<Code>InvalidClientTokenId") ||
		strstr(text, "\"code\":6003,"))
		return MLC_HTTP_FAILED;
	if (status == 400 || status == 413 || status == 422 || status == 431)
		return MLC_HTTP_REFUSED;
	return MLC_HTTP_FAILED;
}

/* Only Fastly has a right to purge keys apart from that to purge all. */
bool
mlc_provider_ask_scope(const MlcHttpServer *server, MlcHttpCall *call)
{
	MlcHttpRequest request = request_to(server);
	const char *service = strstr(server->url + strlen("https://"), "/service/");

	if (server->provider->lay_out != for_fastly || server->all_key || service == NULL)
		return false;
	request.method = "GET";
	request.url = psprintf("%.*s/tokens/self", (int) (service - server->url), server->url);
	request.body = NULL;
	add_header(&request, "Fastly-Key", server->password);
	add_header(&request, "Accept", "application/json");
	mlc_call_start(call, &request);
	return true;
}

bool
mlc_provider_lacks_scope(const MlcHttpAnswer *answer)
{
	static const char field[] = "\"scope\":\"";
	char	   *scope = strstr(without_blanks(answer->text), field);

	if (answer->status != 200 || scope == NULL)
		return false;
	scope += strlen(field);
	scope[strcspn(scope, "\"")] = '\0';
	for (const char *c = scope; (c = strstr(c, "global")) != NULL; c++)
		if (c[strlen("global")] != ':')
			return false;
	return strstr(scope, "purge_all") == NULL;
}
