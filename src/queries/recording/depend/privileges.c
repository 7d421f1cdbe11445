/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/privileges.c
 *	  The privileges that a load of mlcache.fetch() has used.
 *
 * No DDL invalidates a fetched result, and its key knows only the objects that the texts of its
 * functions name.  So the privileges that the load has used are stored in front of the JSON, and
 * each hit checks them.  They are written in hexadecimal, since values in Redis are texts.
 *
 * An object that has been dropped counts like a changed row, for which the caller answers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "base/compat.h"
#include "base/hash.h"
#include "miscadmin.h"
#include "queries/recording/analysis/inlined_body.h"
#include "queries/recording/depend/object_closure.h"
#include "queries/recording/depend/privileges.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/rls.h"
#include "utils/syscache.h"

typedef enum PrivilegeKind
{
	PRIVILEGE_USAGE,
	PRIVILEGE_EXECUTE,
	PRIVILEGE_SELECT,
	PRIVILEGE_SELECT_COLUMN,
	PRIVILEGE_ALL_ROWS			/* row security does not apply */
} PrivilegeKind;

typedef struct Privilege
{
	Oid			object;
	Oid			role;
	AttrNumber	column;
	int16		kind;			/* a PrivilegeKind */
} Privilege;

/* A stored privilege begins with a character that no JSON begins with. */
#define STORED_MARK '!'
#define HEX_LENGTH ((int) (2 * sizeof(Privilege)))
#define STORED_LENGTH (1 + HEX_LENGTH)

static bool
is_held(const Privilege *privilege)
{
	Oid			object = privilege->object;
	Oid			role = privilege->role;
	bool		is_dropped = false;
	AclResult	result = ACLCHECK_NO_PRIV;

	switch ((PrivilegeKind) privilege->kind)
	{
		case PRIVILEGE_USAGE:
			return !SearchSysCacheExists1(NAMESPACEOID, ObjectIdGetDatum(object)) ||
				mlc_schema_aclcheck(object, role, ACL_USAGE) == ACLCHECK_OK;
		case PRIVILEGE_EXECUTE:
			return !SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(object)) ||
				mlc_function_aclcheck(object, role, ACL_EXECUTE) == ACLCHECK_OK;
		case PRIVILEGE_ALL_ROWS:
			return check_enable_rls(object, role, true) != RLS_ENABLED;
		case PRIVILEGE_SELECT:
			result = pg_class_aclcheck_ext(object, role, ACL_SELECT, &is_dropped);
			break;
		case PRIVILEGE_SELECT_COLUMN:
			result = pg_attribute_aclcheck_ext(object, privilege->column, role, ACL_SELECT,
											   &is_dropped);
			break;
	}
	return is_dropped || result == ACLCHECK_OK;
}

/* ---- during the load ---- */

/* The set of Privileges of the load under way, or NULL. */
static HTAB *used = NULL;

static void
forget_used(void *arg)
{
	used = NULL;
}

void
mlc_privileges_begin(const MlcRecording *recording)
{
	MemoryContext context = recording->context;
	MemoryContextCallback *freed = MemoryContextAllocZero(context, sizeof(MemoryContextCallback));

	Assert(used == NULL);
	freed->func = forget_used;
	MemoryContextRegisterResetCallback(context, freed);
	used = mlc_hash_create(context, "mlcache privileges", 16, sizeof(Privilege), sizeof(Privilege));
}

/* True if it is added now.  A privilege that is not held has not been used. */
static bool
note(PrivilegeKind kind, Oid object, Oid role, int column)
{
	Privilege	privilege = {object, role, (AttrNumber) column, (int16) kind};

	if (hash_search(used, &privilege, HASH_FIND, NULL) != NULL || !is_held(&privilege))
		return false;
	(void) hash_search(used, &privilege, HASH_ENTER, NULL);
	return true;
}

static void
note_inlined_call(MlcObjectKind kind, Oid object, void *arg)
{
	if (kind == MLC_OBJECT_FUNCTION)
		mlc_privileges_note_function(object);
	else if (kind == MLC_OBJECT_OPERATOR)
		mlc_privileges_note_function(get_opcode(object));
}

void
mlc_privileges_note_function(Oid function)
{
	HeapTuple	row;

	if (used == NULL || !note(PRIVILEGE_EXECUTE, function, GetUserId(), 0))
		return;
	if (function < FirstNormalObjectId)
		return;
	(void) note(PRIVILEGE_USAGE, get_func_namespace(function), GetUserId(), 0);

	/* No plan shows a function that was inlined into an inlined one. */
	check_stack_depth();
	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	if (row != NULL)
		mlc_closure_objects(mlc_inlined_body(row).tree, note_inlined_call, NULL);
}

void
mlc_privileges_note_relation(Oid relid, Oid role)
{
	Relation	relation;

	if (used == NULL)
		return;
	if (!OidIsValid(role))
		role = GetUserId();
	(void) note(PRIVILEGE_SELECT, relid, role, 0);
	(void) note(PRIVILEGE_ALL_ROWS, relid, role, 0);
	(void) note(PRIVILEGE_USAGE, get_rel_namespace(relid), role, 0);
	if (pg_class_aclcheck(relid, role, ACL_SELECT) == ACLCHECK_OK)
		return;
	relation = relation_open(relid, AccessShareLock);
	for (int column = 1; column <= RelationGetNumberOfAttributes(relation); column++)
		(void) note(PRIVILEGE_SELECT_COLUMN, relid, role, column);
	relation_close(relation, NoLock);
}

/* ---- the stored value ---- */

text *
mlc_privileges_prepend(const text * json)
{
	StringInfoData value;
	HASH_SEQ_STATUS scan;
	const Privilege *privilege;

	Assert(used != NULL);
	initStringInfo(&value);
	appendStringInfoSpaces(&value, VARHDRSZ);
	hash_seq_init(&scan, used);
	while ((privilege = hash_seq_search(&scan)) != NULL)
	{
		char		stored[STORED_LENGTH] = {STORED_MARK};

		hex_encode((const char *) privilege, sizeof(Privilege), stored + 1);
		appendBinaryStringInfo(&value, stored, STORED_LENGTH);
	}
	appendBinaryStringInfo(&value, VARDATA_ANY(json), (int) VARSIZE_ANY_EXHDR(json));
	SET_VARSIZE(value.data, value.len);
	return (text *) value.data;
}

text *
mlc_privileges_strip(text * value, char **lost)
{
	const char *next = VARDATA_ANY(value);
	const char *end = next + VARSIZE_ANY_EXHDR(value);

	if (lost != NULL)
		*lost = NULL;
	for (; end - next > STORED_LENGTH && *next == STORED_MARK; next += STORED_LENGTH)
	{
		Privilege	privilege = {0};

		if (lost == NULL || *lost != NULL)
			continue;
		hex_decode(next + 1, HEX_LENGTH, (char *) &privilege);
		if (!is_held(&privilege))
			*lost = pnstrdup(next, STORED_LENGTH);
	}
	if (next == VARDATA_ANY(value))
		return value;
	return cstring_to_text_with_len(next, (int) (end - next));
}
