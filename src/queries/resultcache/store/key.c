/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/key.c
 *	  The key of a cached result: the statement, its parameters, the roles and the settings.
 *
 * The text says what a statement does, and its analyzed tree what the names
 * and literals meant on the day it was parsed.  Views and policies are in the
 * tree, too; a change of them is DDL.
 *
 * A key is only a hash, and no text is compared on a hit.  The hash is
 * therefore keyed with a secret, so that no role can construct a collision
 * with another role's statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/resultcache/store/key.h"
#include "rule/opaque.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

bool		mlc_key_settings_known = false;

static MlcHash128 secret;		/* all processes inherit it from the
								 * postmaster */

typedef struct TreeWalk
{
	MlcSipHash	hash;
	MlcFingerprint *found;
} TreeWalk;

/* The session's settings when they were last hashed. */
typedef struct HashedSettings
{
	MlcKeyedCopy copy;
	const char *trusted;		/* a copy of mlc_trusted_libraries, or NULL */
	MlcHash128	hash;
} HashedSettings;

static HashedSettings hashed;

void
mlc_key_init(void)
{
	if (!pg_strong_random(&secret, sizeof(secret)))
		ereport(FATAL,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random key for the result cache")));
}

void
mlc_key_prepare(void)
{
	(void) mlc_key_settings();
	mlc_key_settings_known = false;
}

static void
add_hash(MlcSipHash *hash, MlcHash128 part)
{
	mlc_siphash_word(hash, part.low);
	mlc_siphash_word(hash, part.high);
}

/* The terminator is hashed too, so that NULL differs from an empty string. */
static void
add_string(MlcSipHash *hash, const char *string)
{
	Size		size = 0;

	if (string != NULL)
		size = strlen(string) + 1;
	mlc_siphash_bytes(hash, string, size);
}

static void
add_value(MlcSipHash *hash, Oid type, Datum value, bool isnull, int len, bool by_value)
{
	mlc_siphash_pair(hash, type, isnull);
	if (isnull)
		return;
	if (by_value)
		mlc_siphash_word(hash, value);
	else if (len == -1)
	{
		struct varlena *whole = PG_DETOAST_DATUM_PACKED(value);

		mlc_siphash_bytes(hash, VARDATA_ANY(whole), VARSIZE_ANY_EXHDR(whole));
	}
	else
		mlc_siphash_bytes(hash, DatumGetPointer(value), datumGetSize(value, false, len));
}

/* ---- the statement ---- */

/* The object that a name in this node has resolved to, or what else its text may not show. */
static Oid
meaning_of(Node *node)
{
	switch (nodeTag(node))
	{
		case T_FuncExpr:
			return ((FuncExpr *) node)->funcid;
		case T_Aggref:
			return ((Aggref *) node)->aggfnoid;
		case T_WindowFunc:
			return ((WindowFunc *) node)->winfnoid;
		case T_OpExpr:
		case T_DistinctExpr:
		case T_NullIfExpr:
			return ((OpExpr *) node)->opno;
		case T_ScalarArrayOpExpr:
			return ((ScalarArrayOpExpr *) node)->opno;
		case T_RowCompareExpr:
			return linitial_oid(((RowCompareExpr *) node)->opnos);
		case T_SortGroupClause:
			return ((SortGroupClause *) node)->sortop;
		case T_CollateExpr:
			return ((CollateExpr *) node)->collOid;
		case T_BoolExpr:
			return ((BoolExpr *) node)->boolop;
		case T_NullTest:
			return ((NullTest *) node)->nulltesttype;
		case T_FieldSelect:
			return ((FieldSelect *) node)->fieldnum;
		case T_TargetEntry:
			return exprType((Node *) ((TargetEntry *) node)->expr);
		case T_List:
			return list_length((List *) node);
		case T_ArrayCoerceExpr:
		case T_ArrayExpr:
		case T_CoerceToDomain:
		case T_CoerceViaIO:
		case T_ConvertRowtypeExpr:
		case T_Param:
		case T_RelabelType:
		case T_RowExpr:
			return exprType(node);
		default:
			return InvalidOid;
	}
}

/*
 * A prepared statement keeps the columns that "*" has taken from a row type,
 * whatever becomes of that.
 */
static void
add_column_names(MlcSipHash *hash, Node *node)
{
	const RangeTblEntry *source = (const RangeTblEntry *) node;

	if (IsA(node, TargetEntry) && IsA(((TargetEntry *) node)->expr, FieldSelect))
		add_string(hash, ((TargetEntry *) node)->resname);
	else if (IsA(node, RangeTblEntry) && source->rtekind == RTE_FUNCTION)
	{
		if (MLC_FAULT_SKIP("results-key-columns"))
			return;
		foreach_ptr(String, name, source->eref->colnames)
			add_string(hash, name->sval);
	}
}

/* A tree walker that hashes what parse analysis has made of each node. */
static bool
add_node(Node *node, void *arg)
{
	TreeWalk   *walk = arg;
	Oid			meaning;

	if (node == NULL)
		return false;
	add_column_names(&walk->hash, node);
	switch (nodeTag(node))
	{
		case T_Query:
			return query_tree_walker((Query *) node, add_node, walk,
									 QTW_EXAMINE_RTES_BEFORE | QTW_EXAMINE_SORTGROUP |
									 QTW_IGNORE_JOINALIASES);
		case T_RangeTblEntry:
			mlc_siphash_pair(&walk->hash, T_RangeTblEntry, ((RangeTblEntry *) node)->relid);
			return false;
		case T_Var:
			mlc_siphash_pair(&walk->hash, (uint32) ((Var *) node)->varattno << 16 | T_Var,
							 ((Var *) node)->vartype);
			return false;
		case T_Const:
			{
				Const	   *value = (Const *) node;

				mlc_siphash_pair(&walk->hash, T_Const, 0);
				add_value(&walk->hash, value->consttype, value->constvalue, value->constisnull,
						  value->constlen, value->constbyval);
			}
			return false;
		default:
			meaning = meaning_of(node);
			if (IsA(node, Param) && ((Param *) node)->paramkind == PARAM_EXTERN)
				walk->found->has_params = true;
			mlc_siphash_pair(&walk->hash, nodeTag(node), meaning);
			return expression_tree_walker(node, add_node, walk);
	}
}

MlcFingerprint
mlc_key_fingerprint(Query *query, MlcText text)
{
	MlcFingerprint found = {0};
	TreeWalk	walk = {.found = &found};

	mlc_siphash_begin(&walk.hash, secret);
	(void) add_node((Node *) query, &walk);
	if (MLC_FAULT_SKIP("results-key-tree"))
		mlc_siphash_begin(&walk.hash, secret);
	mlc_text_hash(text, &walk.hash);
	found.hash = mlc_siphash_end(&walk.hash);
	return found;
}

/* ---- the session ---- */

static bool
settings_are_unchanged(void)
{
	if (hashed.trusted == NULL || strcmp(mlc_trusted_libraries, hashed.trusted) != 0)
		return false;
	return mlc_keyed_is_current(&hashed.copy);
}

/* Fills "hashed" anew.  The names are hashed again only if the list has changed. */
static void
hash_settings(const MlcKeyedSettings *settings)
{
	static MlcSipHash names;
	MlcSipHash	hash;

	if (hashed.copy.serial != settings->serial)
	{
		mlc_siphash_begin(&names, secret);
		for (int i = 0; i < settings->count; i++)
			add_string(&names, settings->all[i]->name);
	}
	hash = names;
	add_string(&hash, mlc_trusted_libraries);
	for (int i = 0; i < settings->count; i++)
	{
		const struct config_generic *setting = settings->all[i];

		if (setting->vartype == PGC_STRING)
			add_string(&hash, MLC_SETTING_VALUE(setting, string));
		else
			mlc_siphash_word(&hash, mlc_keyed_bits(setting));
	}
	hashed.hash = mlc_siphash_end(&hash);

	hashed.trusted = NULL;		/* in case of an error */
	mlc_keyed_copy(&hashed.copy);
	hashed.trusted = MemoryContextStrdup(hashed.copy.context, mlc_trusted_libraries);
}

MlcHash128
mlc_key_settings(void)
{
	static TimestampTz known_reload;
	bool		may_have_changed = !mlc_key_settings_known || known_reload != PgReloadTime;

	if (may_have_changed && !settings_are_unchanged())
		hash_settings(mlc_keyed_settings());
	mlc_key_settings_known = true;
	known_reload = PgReloadTime;
	if (MLC_FAULT_SKIP("results-key-settings"))
		return secret;
	return hashed.hash;
}

MlcHash128
mlc_key_combine(MlcHash128 first, MlcHash128 second)
{
	MlcSipHash	hash;

	mlc_siphash_begin(&hash, secret);
	add_hash(&hash, first);
	add_hash(&hash, second);
	return mlc_siphash_end(&hash);
}

MlcHash128
mlc_key_of_call(MlcHash128 statement, ParamListInfo params, Oid login)
{
	MlcSipHash	hash;

	mlc_siphash_begin(&hash, secret);
	add_hash(&hash, statement);
	add_hash(&hash, mlc_key_settings());
	mlc_siphash_word(&hash, MyDatabaseId);
	if (!MLC_FAULT_SKIP("results-key-role"))
		mlc_siphash_pair(&hash, GetUserId(), login);
	for (int i = 0; params && i < params->numParams; i++)
	{
		const ParamExternData *param = &params->params[i];
		int16		len;
		bool		by_value;

		get_typlenbyval(param->ptype, &len, &by_value);
		add_value(&hash, param->ptype, param->value, param->isnull, len, by_value);
	}
	return mlc_siphash_end(&hash);
}

MlcHash128
mlc_key_vary(MlcHash128 key, const char *bytes, int len)
{
	MlcSipHash	hash;

	mlc_siphash_begin(&hash, secret);
	add_hash(&hash, key);
	mlc_siphash_bytes(&hash, bytes, len);
	return mlc_siphash_end(&hash);
}
