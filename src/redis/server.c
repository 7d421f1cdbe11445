/*-------------------------------------------------------------------------
 *
 * redis/server.c
 *	  A Redis is named by a foreign server of the wrapper "mlcache".
 *
 * The URL says where; who one is there stands in a user mapping, which
 * PostgreSQL shows to nobody but its owner.  The relay uses the mapping of the
 * server's owner, or else that of PUBLIC.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/reloptions.h"
#include "access/table.h"
#include "base/catalog.h"
#include "base/utf8.h"
#include "catalog/namespace.h"
#include "catalog/pg_foreign_server.h"
#include "catalog/pg_user_mapping.h"
#include "commands/defrem.h"
#include "common/hashfn.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/members.h"
#include "redis/server.h"
#include "rule/trust.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#define DEFAULT_TERM 3000		/* ms */
#define MIN_TERM 1000			/* ms; an idle relay wakes five times in that */

typedef struct Option
{
	const char *name;
	Oid			catalog;
	bool		is_number;
	int			min;
	int			max;
} Option;

static const Option known[] = {
	{"url", ForeignServerRelationId, false, 0, 0},
	{"connect_timeout", ForeignServerRelationId, true, 1, 3600000},
	{"timeout", ForeignServerRelationId, true, 1, 3600000},
	{"namespace", ForeignServerRelationId, false, 0, 0},
	{"stream", ForeignServerRelationId, true, 0, PG_INT32_MAX},
	{"cluster", ForeignServerRelationId, false, 0, 0},
	{"locks", ForeignServerRelationId, false, 0, 0},
	{"sentinel", ForeignServerRelationId, false, 0, 0},
	{"tls_ca_file", ForeignServerRelationId, false, 0, 0},
	{"tls_server_name", ForeignServerRelationId, false, 0, 0},
	{"tls_verify", ForeignServerRelationId, false, 0, 0},
	{"arming_timeout", ForeignServerRelationId, true, 0, 3600000},
	{"username", UserMappingRelationId, false, 0, 0},
	{"password", UserMappingRelationId, false, 0, 0},
	{"session_token", UserMappingRelationId, false, 0, 0},
	{"sentinel_username", UserMappingRelationId, false, 0, 0},
	{"sentinel_password", UserMappingRelationId, false, 0, 0},
	{"tls_cert_file", UserMappingRelationId, false, 0, 0},
	{"tls_key_file", UserMappingRelationId, false, 0, 0},
};

int
mlc_server_number(const char *name, const char *text, int min, int max)
{
	char	   *end;
	long		value;

	errno = 0;
	value = strtol(text, &end, 10);
	if (errno != 0 || end == text || *end != '\0' ||
		value < min || value > max)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
				 errmsg("invalid value for option \"%s\": \"%s\"",
						name, text),
				 errdetail("It must be a whole number from %d to %d.",
						   min, max),
				 strstr(name, "timeout") ?
				 errhint("Timeouts are in milliseconds.") : 0));
	return (int) value;
}

/* Does the option say that the server is a Redis Cluster? */
static bool
is_cluster(List *options)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *def = lfirst(lc);

		if (strcmp(def->defname, "cluster") == 0)
			return defGetBoolean(def);
	}
	return false;
}

char *
mlc_server_option(List *options, const char *name)
{
	ListCell   *lc;

	foreach(lc, options)
		if (strcmp(((DefElem *) lfirst(lc))->defname, name) == 0)
		return defGetString(lfirst(lc));
	return NULL;
}

/* What the url means depends on other options of the server. */
static const char *
parse_place(const char *url, List *others, MlcRedisOptions *options)
{
	bool		cluster = is_cluster(others);

	if (mlc_server_option(others, "sentinel"))
		return cluster ? "A cluster has no sentinels: drop one of the two options." :
			mlc_url_parse_sentinels(url, options);
	return cluster ? mlc_url_parse_seeds(url, options) :
		mlc_url_parse(url, options);
}

static void
validate_url(const char *url, List *others)
{
	MlcRedisOptions options;
	const char *wrong = parse_place(url, others, &options);

	/* the text is not shown: a password may have been put into it */
	if (wrong)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
				 errmsg("invalid value for option \"url\""),
				 errdetail("%s", wrong),
				 errhint("Write redis://host:port/db, rediss://host:port/db or unix:///path/to/socket; user name and password belong into a user mapping.")));
}

static void
validate_namespace(const char *ns)
{
	size_t		len = strlen(ns);

	if (len == 0 || len > 64 ||
		strspn(ns, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-") != len)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
				 errmsg("invalid value for option \"namespace\": \"%s\"", ns),
				 errdetail("It must have 1 to 64 letters, digits, '_', '.' or '-'.")));
}

static void
validate_term(int term)
{
	if (term > 0 && term < MIN_TERM)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
				 errmsg("invalid value for option \"arming_timeout\": \"%d\"", term),
				 errdetail("It must be 0, or at least %d.", MIN_TERM),
				 errhint("Timeouts are in milliseconds.")));
}

/* Files are read with the server's rights, so not everybody may name them. */
static void
validate_tls_files(bool have_cert, bool have_key)
{
	if ((have_cert || have_key) && !superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only superusers may set tls_cert_file and tls_key_file")));
	if (have_cert != have_key)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_DYNAMIC_PARAMETER_VALUE_NEEDED),
				 errmsg("tls_cert_file and tls_key_file must be set together"),
				 errhint("Both may name the same file.")));
}

void
mlc_server_validate(List *options, Oid catalog)
{
	bool		have_url = false;
	bool		have_tls = false;
	const char *tls_option = NULL;
	bool		have_cert = false;
	bool		have_key = false;
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *def = lfirst(lc);
		const Option *option = NULL;

		for (int i = 0; i < (int) lengthof(known); i++)
			if (known[i].catalog == catalog &&
				strcmp(known[i].name, def->defname) == 0)
				option = &known[i];
		if (option == NULL)
		{
			StringInfoData names;
			bool		of_mapping = false;

			initStringInfo(&names);
			for (int i = 0; i < (int) lengthof(known); i++)
			{
				if (known[i].catalog == catalog)
					appendStringInfo(&names, "%s%s", names.len ? ", " : "",
									 known[i].name);
				of_mapping |= known[i].catalog == UserMappingRelationId && strcmp(known[i].name, def->defname) == 0;
			}
			ereport(ERROR,
					(errcode(ERRCODE_FDW_INVALID_OPTION_NAME),
					 errmsg("invalid option \"%s\"", def->defname),
					 of_mapping ? errdetail("It is an option of the user mapping.") : 0,
					 names.len ?
					 errhint("Valid options here are: %s.", names.data) :
					 errhint("There are no valid options here.")));
		}
		if (strcmp(option->name, "arming_timeout") == 0)
			validate_term(mlc_server_number(option->name, defGetString(def), option->min, option->max));
		else if (option->is_number)
			(void) mlc_server_number(option->name, defGetString(def), option->min, option->max);
		else if (strcmp(option->name, "url") == 0)
		{
			validate_url(defGetString(def), options);
			have_url = true;
			have_tls = strncmp(defGetString(def), "rediss", 6) == 0;
		}
		else if (strcmp(option->name, "namespace") == 0)
			validate_namespace(defGetString(def));
		else if (strcmp(option->name, "tls_verify") == 0)
			(void) defGetBoolean(def);
		else if (strcmp(option->name, "locks") == 0 && !defGetBoolean(def))
			ereport(ERROR,
					(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
					 errmsg("option \"locks\" can only be true"),
					 errhint("Drop the option, and add it to the server that is to keep the locks.")));
		have_cert |= strcmp(option->name, "tls_cert_file") == 0;
		have_key |= strcmp(option->name, "tls_key_file") == 0;
		if (catalog == ForeignServerRelationId &&
			strncmp(option->name, "tls_", 4) == 0)
			tls_option = option->name;
	}
	validate_tls_files(have_cert, have_key);
	if (tls_option && have_url && !have_tls)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_INVALID_OPTION_NAME),
				 errmsg("option \"%s\" needs a url that begins with rediss://",
						tls_option),
				 errdetail("With redis:// the connection is plain text.")));
	if (catalog == ForeignServerRelationId && !have_url)
		ereport(ERROR,
				(errcode(ERRCODE_FDW_DYNAMIC_PARAMETER_VALUE_NEEDED),
				 errmsg("option \"url\" is required"),
				 errdetail("It says where Redis listens."),
				 errhint("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'redis://127.0.0.1:6379/0');")));
}

/* The options of a user's mapping; NIL if there is none. */
static List *
mapping_options(Oid userid, Oid serverid)
{
	HeapTuple	tuple;
	Datum		value;
	bool		isnull;
	List	   *options = NIL;

	tuple = SearchSysCache2(USERMAPPINGUSERSERVER, ObjectIdGetDatum(userid),
							ObjectIdGetDatum(serverid));
	if (!HeapTupleIsValid(tuple))
		return NIL;
	value = SysCacheGetAttr(USERMAPPINGUSERSERVER, tuple,
							Anum_pg_user_mapping_umoptions, &isnull);
	if (!isnull)
		options = untransformRelOptions(value);
	ReleaseSysCache(tuple);
	return options;
}

List *
mlc_server_mapping(ForeignServer *foreign)
{
	List	   *mapping = mapping_options(foreign->owner, foreign->serverid);

	return mapping != NIL ? mapping : mapping_options(InvalidOid, foreign->serverid);
}

bool
mlc_server_is_paused(const char *name)
{
	Oid			nsp = get_namespace_oid("mlcache", true);
	Oid			relid = OidIsValid(nsp) ?
	get_relname_relid("paused_server", nsp) : InvalidOid;
	Relation	table = OidIsValid(relid) ? try_table_open(relid, AccessShareLock) : NULL;
	ScanKeyData key;
	NameData	server;
	bool		paused;

	/* The lock may have waited for DROP EXTENSION. */
	if (table == NULL)
		return false;
	namestrcpy(&server, name);
	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_NAMEEQ, NameGetDatum(&server));
	paused = mlc_catalog_rows(mlc_catalog_begin_keys(relid, InvalidOid, NULL, 1, &key)) != NIL;
	table_close(table, AccessShareLock);
	return paused;
}

static uint64
hash_text(const char *text, uint64 seed)
{
	return hash_bytes_extended((const unsigned char *) text, strlen(text), seed);
}

uint64
mlc_server_node(uint64 place, MlcConn *conn)
{
	const char *host = mlc_conn_host(conn);

	return host ? hash_text(host, mlc_conn_port(conn)) : place;
}

MlcServer *
mlc_server_make(Oid dbid, Oid serverid, char *name, List *settings)
{
	MlcServer  *server = palloc0(sizeof(MlcServer));
	StringInfoData fingerprint;
	ListCell   *lc;

	server->serverid = serverid;
	server->name = name;
	server->settings = settings;
	server->term = DEFAULT_TERM;
	initStringInfo(&fingerprint);
	foreach(lc, settings)
	{
		DefElem    *def = lfirst(lc);
		char	   *value = defGetString(def);

		if (strcmp(def->defname, "url") == 0)
		{
			const char *wrong = parse_place(value, settings,
											&server->options);

			if (wrong)
				ereport(ERROR,
						(errcode(ERRCODE_FDW_INVALID_ATTRIBUTE_VALUE),
						 errmsg("server \"%s\" has an invalid url", server->name),
						 errdetail("%s", wrong)));
			server->place = hash_text(value, dbid);
		}

		/* It changes nothing for connections or entries. */
		if (strcmp(def->defname, "locks") == 0)
			server->has_locks = true;
		else
			appendStringInfo(&fingerprint, "%s=%s\n", def->defname, value);
	}
	foreach(lc, settings)
	{
		DefElem    *def = lfirst(lc);
		char	   *value = defGetString(def);

		if (strcmp(def->defname, "connect_timeout") == 0)
			server->options.connect_timeout = atoi(value);
		else if (strcmp(def->defname, "timeout") == 0)
			server->options.timeout = atoi(value);
		else if (strcmp(def->defname, "stream") == 0)
			server->stream = atoi(value);
		else if (strcmp(def->defname, "tls_verify") == 0)
			server->options.no_verify = !defGetBoolean(def);
		else if (strcmp(def->defname, "arming_timeout") == 0)
			server->term = atoi(value);
	}
	server->ns = mlc_server_option(settings, "namespace");
	server->options.sentinel = mlc_server_option(settings, "sentinel");
	server->options.ca_file = mlc_server_option(settings, "tls_ca_file");
	server->options.server_name = mlc_server_option(settings, "tls_server_name");
	server->options.username = mlc_server_option(settings, "username");
	server->options.password = mlc_server_option(settings, "password");
	server->options.sentinel_username = mlc_server_option(settings, "sentinel_username");
	server->options.sentinel_password = mlc_server_option(settings, "sentinel_password");
	server->options.cert_file = mlc_server_option(settings, "tls_cert_file");
	server->options.key_file = mlc_server_option(settings, "tls_key_file");
	if (server->ns == NULL)
		server->ns = psprintf("db%u", dbid);
	server->place = hash_text(server->ns, server->place);
	if (server->options.sentinel)
		server->place = hash_text(server->options.sentinel, server->place);
	if (server->options.nseeds > 0)
		server->options.members_key = mlc_members_key(serverid, server->place);
	server->fingerprint = fingerprint.data;
	return server;
}

static MlcServer *
load(ForeignServer *foreign)
{
	MlcServer  *server;

	mlc_utf8_prepare();
	server = mlc_server_make(MyDatabaseId, foreign->serverid, foreign->servername,
							 list_concat(foreign->options, mlc_server_mapping(foreign)));
	server->paused = mlc_server_is_paused(server->name);
	return server;
}

MlcServer *
mlc_server_load(Oid serverid)
{
	return load(GetForeignServer(serverid));
}

MlcServer *
mlc_server_find(Oid serverid)
{
	ForeignServer *foreign = GetForeignServerExtended(serverid, FSV_MISSING_OK);

	return foreign && !mlc_server_option(foreign->options, "kind") && !mlc_trust_missing_grant(serverid) ?
		load(foreign) : NULL;
}

static List *
list_servers(bool http)
{
	Oid			wrapper = get_foreign_data_wrapper_oid("mlcache", true);
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *servers = NIL;

	if (!OidIsValid(wrapper))
		return NIL;
	scan = mlc_catalog_begin(ForeignServerRelationId, ForeignServerNameIndexId, NULL, 0, InvalidOid);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_foreign_server form = (Form_pg_foreign_server) GETSTRUCT(tuple);
		bool		isnull;
		Datum		options = heap_getattr(tuple, Anum_pg_foreign_server_srvoptions,
										   RelationGetDescr(scan->heap_rel), &isnull);

		if (form->srvfdw == wrapper &&
			http == (!isnull && mlc_server_option(untransformRelOptions(options), "kind")))
			servers = lappend_oid(servers, form->oid);
	}
	mlc_catalog_end(scan);
	return servers;
}

static List *
select_barred(List *servers, bool barred)
{
	ListCell   *lc;

	foreach(lc, servers)
	{
		if (barred != (mlc_trust_missing_grant(lfirst_oid(lc)) != NULL))
			servers = foreach_delete_current(servers, lc);
	}
	return servers;
}

bool
mlc_server_any(void)
{
	return list_servers(false) != NIL || list_servers(true) != NIL;
}

List *
mlc_server_all(void)
{
	return select_barred(list_servers(false), false);
}

List *
mlc_server_all_http(void)
{
	return select_barred(list_servers(true), false);
}

List *
mlc_server_all_barred(void)
{
	return select_barred(list_concat(list_servers(false), list_servers(true)), true);
}

void
mlc_server_check_rule(const MlcRule *rule)
{
	ListCell   *lc;

	foreach(lc, list_concat(list_servers(false), list_servers(true)))
		mlc_trust_check_rule(lfirst_oid(lc), rule);
}
