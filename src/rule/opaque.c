/*-------------------------------------------------------------------------
 *
 * rule/opaque.c
 *	  What is known of functions whose bodies cannot be read.
 *
 * STABLE does not say what a function depends on: to_char() reads formats, now()
 * the clock, and pg_get_viewdef() the catalogs.  Built-in functions are told apart
 * by name.  A function in C can open a table without the executor, so a stable one
 * is harmless only if its library is known.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "model/glob.h"
#include "rule/opaque.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

/* Built-in functions that are not immutable.  The first match decides. */
static const struct
{
	MlcOpaque	kind;
	const char *globs;
}			built_in[] =

{
	{MLC_OPAQUE_CLOCK, "now transaction_timestamp statement_timestamp age"},
	{MLC_OPAQUE_SEARCH_PATH, "current_schema current_schemas"},
	{MLC_OPAQUE_GETS_SETTING, "current_setting"},
	{MLC_OPAQUE_SETS_SETTING, "set_config"},
	{MLC_OPAQUE_SEQUENCE, "nextval currval lastval setval"},
	{MLC_OPAQUE_HARMLESS, "pg_typeof pg_column_size pg_collation_for pg_input_* pg_options_to_table pg_sleep*"},
	{MLC_OPAQUE_HARMLESS, "pg_char_to_encoding pg_encoding_to_char regconfig* regdictionary* regtypeout"},
	{MLC_OPAQUE_SERVER, "pg_* _pg_* has_* acl* reg* to_reg* *_description format_type oidvectortypes"},
	{MLC_OPAQUE_SERVER, "txid_* mxid_age inet_client_* inet_server_* system_user row_security_active *_to_xml*"},
};

/* Libraries whose stable functions read no table except through the executor. */
#define KNOWN_LIBRARIES \
	"_int btree_gin btree_gist citext cube earthdistance fuzzystrmatch hstore isn ltree " \
	"pg_trgm pgcrypto postgis seg tablefunc unaccent vector"

/* Ours that belong to a recording, or that bypass the cache under one. */
#define OWN_READS "get mget exists get_row fetch query explain_reads *record*"

/* globs are separated by spaces. */
static bool
matches(const char *globs, const char *name)
{
	while (*globs)
	{
		size_t		len = strcspn(globs, " ");

		if (mlc_glob_match(globs, len, name, strlen(name)))
			return true;
		globs += len + strspn(globs + len, " ");
	}
	return false;
}

static MlcOpaque
judge_built_in(const char *name, char volatility)
{
	if (volatility == PROVOLATILE_IMMUTABLE)
		return MLC_OPAQUE_HARMLESS;
	for (int i = 0; i < (int) lengthof(built_in); i++)
		if (matches(built_in[i].globs, name))
			return built_in[i].kind;
	return volatility == PROVOLATILE_VOLATILE ? MLC_OPAQUE_VOLATILE : MLC_OPAQUE_HARMLESS;
}

static bool
takes_relation(Form_pg_proc form)
{
	for (int i = 0; i < form->pronargs; i++)
		if (form->proargtypes.values[i] == REGCLASSOID)
			return true;
	return false;
}

char *
mlc_opaque_library(HeapTuple function)
{
	bool		isnull;
	Datum		file = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_probin, &isnull);
	char	   *name;

	if (isnull)
		return NULL;
	name = TextDatumGetCString(file);
	if (last_dir_separator(name))
		name = last_dir_separator(name) + 1;
	name[strcspn(name, "-.")] = '\0';
	return name;
}

MlcOpaque
mlc_opaque_judge(HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	char	   *library;

	if (form->oid < FirstNormalObjectId)
		return judge_built_in(NameStr(form->proname), form->provolatile);
	library = mlc_opaque_library(function);
	if (library && strcmp(library, "mlcache") == 0 && matches(OWN_READS, NameStr(form->proname)))
		return MLC_OPAQUE_HARMLESS;
	if (form->provolatile == PROVOLATILE_VOLATILE)
		return MLC_OPAQUE_VOLATILE;
	if (takes_relation(form))
		return MLC_OPAQUE_UNKNOWN;
	if (form->provolatile == PROVOLATILE_IMMUTABLE || (library && matches(KNOWN_LIBRARIES, library)))
		return MLC_OPAQUE_HARMLESS;

	/* Extensions such as citext give their type the I/O of a built-in one. */
	if (form->prolang == INTERNALlanguageId)
	{
		bool		isnull;
		char	   *symbol = TextDatumGetCString(SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosrc, &isnull));

		if (matches("*in *out *recv *send", symbol))
			return judge_built_in(symbol, form->provolatile);
	}
	return MLC_OPAQUE_UNKNOWN;
}
