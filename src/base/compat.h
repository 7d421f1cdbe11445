/*-------------------------------------------------------------------------
 *
 * base/compat.h
 *	  The only place that knows PostgreSQL's version.
 *
 * Each shim carries its reason.  Call sites use the newest signature.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_COMPAT_H
#define MLC_BASE_COMPAT_H

#include "postgres.h"

#if PG_VERSION_NUM < 150000
#error "mlcache needs PostgreSQL 15 or later"
#endif

/* Internals that have changed may still compile, and then make a cache stale. */
#if PG_VERSION_NUM >= 200000 && !defined(MLC_PORTING)
#error "mlcache supports PostgreSQL 15 to 19. To port it, check the internals that src/README.md lists, and build with COPT=-DMLC_PORTING"
#endif

#include "catalog/pg_class.h"
#include "catalog/pg_foreign_server.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "common/jsonapi.h"
#include "mb/pg_wchar.h"
#include "nodes/nodeFuncs.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/memutils.h"

/* PostgreSQL 16 took this out of postgres.h. */
#if PG_VERSION_NUM >= 160000
#include "varatt.h"
#endif

/* PostgreSQL 15 declares these callbacks with "()", which in C23 means that they take no arguments. */
#if PG_VERSION_NUM < 160000
#define MLC_WALKER(walker) ((bool (*) ()) (pg_funcptr_t) (walker))
#define MLC_MUTATOR(mutator) ((Node *(*) ()) (pg_funcptr_t) (mutator))
#define expression_tree_walker(node, walker, ...) expression_tree_walker(node, MLC_WALKER(walker), __VA_ARGS__)
#define raw_expression_tree_walker(node, walker, ...) raw_expression_tree_walker(node, MLC_WALKER(walker), __VA_ARGS__)
#define query_tree_walker(query, walker, ...) query_tree_walker(query, MLC_WALKER(walker), __VA_ARGS__)
#define range_table_entry_walker(rte, walker, ...) range_table_entry_walker(rte, MLC_WALKER(walker), __VA_ARGS__)
#define planstate_tree_walker(state, walker, ...) planstate_tree_walker(state, MLC_WALKER(walker), __VA_ARGS__)
#define expression_tree_mutator(node, mutator, ...) expression_tree_mutator(node, MLC_MUTATOR(mutator), __VA_ARGS__)
#define query_tree_mutator(query, mutator, ...) query_tree_mutator(query, MLC_MUTATOR(mutator), __VA_ARGS__)
#define range_table_mutator(rtable, mutator, ...) range_table_mutator(rtable, MLC_MUTATOR(mutator), __VA_ARGS__)
#endif

/* PostgreSQL 16 has one function for the owners of all kinds of objects. */
static inline bool
mlc_is_table_owner(Oid relid, Oid userid)
{
#if PG_VERSION_NUM >= 160000
	return object_ownercheck(RelationRelationId, relid, userid);
#else
	return pg_class_ownercheck(relid, userid);
#endif
}

/* PostgreSQL 16 checks rights on all kinds of objects in one function, too. */
static inline AclResult
mlc_server_aclcheck(Oid serverid, Oid userid, AclMode mode)
{
#if PG_VERSION_NUM >= 160000
	return object_aclcheck(ForeignServerRelationId, serverid, userid, mode);
#else
	return pg_foreign_server_aclcheck(serverid, userid, mode);
#endif
}

/* The same for a schema. */
static inline AclResult
mlc_schema_aclcheck(Oid schema, Oid userid, AclMode mode)
{
#if PG_VERSION_NUM >= 160000
	return object_aclcheck(NamespaceRelationId, schema, userid, mode);
#else
	return pg_namespace_aclcheck(schema, userid, mode);
#endif
}

/* The same for a function. */
static inline AclResult
mlc_function_aclcheck(Oid function, Oid userid, AclMode mode)
{
#if PG_VERSION_NUM >= 160000
	return object_aclcheck(ProcedureRelationId, function, userid, mode);
#else
	return pg_proc_aclcheck(function, userid, mode);
#endif
}

/*
 * ProcedureCreate() up to the types of the parameters, with defaults for the
 * rest.  PostgreSQL 18 has one more argument there, for transforms.
 */
#if PG_VERSION_NUM >= 180000
#define MLC_PROCEDURE_CREATE(...) \
	ProcedureCreate(__VA_ARGS__, 0, 0, 0, NIL, 0, NIL, 0, InvalidOid, 100, 0)
#else
#define MLC_PROCEDURE_CREATE(...) \
	ProcedureCreate(__VA_ARGS__, 0, 0, 0, NIL, 0, 0, InvalidOid, 100, 0)
#endif

/* PostgreSQL 17 can ask for a mode or a stronger one. */
static inline bool
mlc_lock_held_by_me(const LOCKTAG *tag, LOCKMODE mode)
{
#if PG_VERSION_NUM >= 170000
	return LockHeldByMe(tag, mode, false);
#else
	return LockHeldByMe(tag, mode);
#endif
}

/*
 * This process's record of a lock that it holds.  Only taking the lock once more tells
 * where that is.  PostgreSQL 18 can log a failure to get it.
 */
static inline LOCALLOCK *
mlc_local_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	LOCALLOCK  *local;

#if PG_VERSION_NUM >= 180000
	(void) LockAcquireExtended(tag, mode, true, true, true, &local, false);
#else
	(void) LockAcquireExtended(tag, mode, true, true, true, &local);
#endif
	(void) LockRelease(tag, mode, true);
	return local;
}

/* PostgreSQL 17 can keep the lexer's state on the stack. */
static inline JsonLexContext *
mlc_json_lexer(const char *text, size_t len, int encoding)
{
#if PG_VERSION_NUM >= 170000
	return makeJsonLexContextCstringLen(NULL, text, len, encoding, false);
#else
	return makeJsonLexContextCstringLen(unconstify(char *, text), len, encoding, false);
#endif
}

static inline bool
mlc_json_is_valid(const char *text, size_t len)
{
	JsonLexContext *lex = mlc_json_lexer(text, len, GetDatabaseEncoding());
	bool		valid = pg_parse_json(lex, &nullSemAction) == JSON_SUCCESS;

#if PG_VERSION_NUM >= 170000
	freeJsonLexContext(lex);
#else
	pfree(lex);
#endif
	return valid;
}

/*
 * Up to PostgreSQL 16 a decoded change holds tuples with a buffer of their
 * own.  A macro, so that this file needs no replication/reorderbuffer.h.
 */
#if PG_VERSION_NUM >= 170000
#define MLC_CHANGE_TUPLE(tuple) (tuple)
#else
#define MLC_CHANGE_TUPLE(buf) ((buf) ? &(buf)->tuple : NULL)
#endif

/* Grows whenever a commit becomes visible, and is never 0.  Needs access/transam.h. */
#if PG_VERSION_NUM >= 170000
#define MLC_TRANSACTIONS_ENDED (TransamVariables->xactCompletionCount)
#else
#define MLC_TRANSACTIONS_ENDED (ShmemVariableCache->xactCompletionCount)
#endif

/* From PostgreSQL 18 on, a generated column can be virtual.  It is then NULL in WAL and in triggers. */
#if PG_VERSION_NUM < 180000
#define ATTRIBUTE_GENERATED_VIRTUAL 'v'
#endif

/* Can no row have a NULL in this column?  From PostgreSQL 18 on, old rows may break a NOT NULL that is not valid. */
#if PG_VERSION_NUM >= 180000
#define MLC_HAS_NO_NULLS(desc, attnum) (TupleDescCompactAttr(desc, (attnum) - 1)->attnullability == ATTNULLABLE_VALID)
#else
#define MLC_HAS_NO_NULLS(desc, attnum) (TupleDescAttr(desc, (attnum) - 1)->attnotnull)
#endif

/* PostgreSQL 17 has a setting that turns all event triggers off.  Needs commands/event_trigger.h. */
#if PG_VERSION_NUM >= 170000
#define MLC_EVENT_TRIGGERS_ON event_triggers
#else
#define MLC_EVENT_TRIGGERS_ON true
#endif

/* PostgreSQL 16 calls a relation's file by other names. */
#if PG_VERSION_NUM >= 160000
#include "utils/relfilenumbermap.h"
#define MlcRelFile RelFileLocator
#define MLC_RELATION_FILE(relation) ((relation)->rd_locator)
#define MLC_NEW_CID_FILE(record) ((record)->target_locator)
#define MLC_REL_FILE_RELID(file) RelidByRelfilenumber((file).spcOid, (file).relNumber)
#define MLC_REL_FILE_NUMBER(file) ((file).relNumber)
#define MLC_REL_FILE_DATABASE(file) ((file).dbOid)
#define MLC_CHANGE_FILE(change) ((change)->data.tp.rlocator)
#else
#include "utils/relfilenodemap.h"
#define MlcRelFile RelFileNode
#define MLC_RELATION_FILE(relation) ((relation)->rd_node)
#define MLC_NEW_CID_FILE(record) ((record)->target_node)
#define MLC_REL_FILE_RELID(file) RelidByRelfilenode((file).spcNode, (file).relNode)
#define MLC_REL_FILE_NUMBER(file) ((file).relNode)
#define MLC_REL_FILE_DATABASE(file) ((file).dbNode)
#define MLC_CHANGE_FILE(change) ((change)->data.tp.relnode)
#endif

/* PostgreSQL 16 dropped an argument that was not used. */
#if PG_VERSION_NUM >= 160000
#define MLC_BUILDER_SNAPSHOT(builder) SnapBuildGetOrBuildSnapshot(builder)
#else
#define MLC_BUILDER_SNAPSHOT(builder) SnapBuildGetOrBuildSnapshot(builder, InvalidTransactionId)
#endif

/*
 * A wait event set that lives until it is freed.  PostgreSQL 17 would have it
 * belong to a resource owner, or to none, instead of a memory context.
 */
static inline WaitEventSet *
mlc_create_wait_event_set(int nevents)
{
#if PG_VERSION_NUM >= 170000
	return CreateWaitEventSet(NULL, nevents);
#else
	return CreateWaitEventSet(TopMemoryContext, nevents);
#endif
}

/* PostgreSQL 18 refers to what a query groups by through its range table. */
#if PG_VERSION_NUM >= 180000
#define MLC_GROUP_EXPRESSIONS(rte) ((rte)->groupexprs)
#else
#define MLC_GROUP_EXPRESSIONS(rte) NIL
#endif

/* The timeouts that end a running statement, with their settings.  PostgreSQL 17 added one. */
#if PG_VERSION_NUM >= 170000
#define MLC_STATEMENT_TIMEOUTS \
	{{STATEMENT_TIMEOUT, StatementTimeout}, {TRANSACTION_TIMEOUT, TransactionTimeout}}
#else
#define MLC_STATEMENT_TIMEOUTS {{STATEMENT_TIMEOUT, StatementTimeout}}
#endif

/* PostgreSQL 19 renamed what extensions measure of a whole query, and its running time. */
#if PG_VERSION_NUM >= 190000
#define MLC_QUERY_USAGE(query) ((query)->query_instr)
#define MLC_USAGE_TIME(usage) ((usage)->total)
#else
#define MLC_QUERY_USAGE(query) ((query)->totaltime)
#define MLC_USAGE_TIME(usage) ((usage)->counter)
#endif

/* Reads the clock of those measurements. */
#define MLC_USAGE_NOW(time) INSTR_TIME_SET_CURRENT(time)

/* PostgreSQL 17 took the number out of PGPROC. */
static inline int
mlc_my_proc_number(void)
{
#if PG_VERSION_NUM >= 170000
	return MyProcNumber;
#else
	return MyProc->pgprocno;
#endif
}

/* PostgreSQL 16 keeps rights apart from the range table. */
#if PG_VERSION_NUM >= 160000
#define mlc_check_permissions(stmt) \
	((void) ExecCheckPermissions((stmt)->rtable, (stmt)->permInfos, true))
#else
#define mlc_check_permissions(stmt) \
	((void) ExecCheckRTPerms((stmt)->rtable, true))
#endif

/* The same goes for the columns that a query reads of a relation. */
#if PG_VERSION_NUM >= 160000
#include "parser/parse_relation.h"
#define MLC_SELECTED_COLUMNS(query, rte) \
	((rte)->perminfoindex ? getRTEPermissionInfo((query)->rteperminfos, rte)->selectedCols : NULL)
#else
#define MLC_SELECTED_COLUMNS(query, rte) ((rte)->selectedCols)
#endif

/* And for the rights of a plan or query: those on one relation or NULL, new ones, and those of another plan. */
#if PG_VERSION_NUM >= 160000
#define MlcRights RTEPermissionInfo
#define MLC_PLAN_RIGHTS(stmt, rte) ((rte)->perminfoindex ? getRTEPermissionInfo((stmt)->permInfos, rte) : NULL)
#define MLC_QUERY_RIGHTS(query, rte) ((rte)->perminfoindex ? getRTEPermissionInfo((query)->rteperminfos, rte) : NULL)
#define MLC_PLAN_ADD_RIGHTS(stmt, rte) addRTEPermissionInfo(&(stmt)->permInfos, rte)
#define MLC_PLAN_SHARE_RELATIONS(stmt, other) ((stmt)->rtable = (other)->rtable, (stmt)->permInfos = (other)->permInfos)
#else
#define MlcRights RangeTblEntry
#define MLC_PLAN_RIGHTS(stmt, rte) ((rte)->rtekind == RTE_RELATION ? (rte) : NULL)
#define MLC_QUERY_RIGHTS(query, rte) ((rte)->requiredPerms ? (rte) : NULL)
#define MLC_PLAN_ADD_RIGHTS(stmt, rte) (rte)
#define MLC_PLAN_SHARE_RELATIONS(stmt, other) ((stmt)->rtable = (other)->rtable)
#endif

/* And for a query that shares the range table of another. */
#if PG_VERSION_NUM >= 160000
#define MLC_QUERY_SHARE_RIGHTS(query, other) ((query)->rteperminfos = (other)->rteperminfos)
#else
#define MLC_QUERY_SHARE_RIGHTS(query, other) ((void) 0)
#endif

/* PostgreSQL 16 counts the settings as it lists them. */
#if PG_VERSION_NUM >= 160000
#define MLC_ALL_SETTINGS(count) get_guc_variables(count)
#else
#define MLC_ALL_SETTINGS(count) (*(count) = GetNumConfigOptions(), get_guc_variables())
#endif

/* The last argument of ExecutorRun(), which PostgreSQL 18 has dropped. */
#if PG_VERSION_NUM >= 180000
#define MLC_RUN_PARAMETER
#define MLC_RUN_ARGUMENT
#define MLC_RUN_ONCE
#else
#define MLC_RUN_PARAMETER , bool execute_once
#define MLC_RUN_ARGUMENT , execute_once
#define MLC_RUN_ONCE , true
#endif

/* PostgreSQL 17 has failover and synchronized slots, and 19 slots for REPACK. */
#if PG_VERSION_NUM >= 190000
#define MLC_SLOT_CREATE(name, db_specific, persistency, two_phase, failover) \
	ReplicationSlotCreate(name, db_specific, persistency, two_phase, false, \
						  failover, false)
#elif PG_VERSION_NUM >= 170000
#define MLC_SLOT_CREATE(name, db_specific, persistency, two_phase, failover) \
	ReplicationSlotCreate(name, db_specific, persistency, two_phase, failover, \
						  false)
#else
#define MLC_SLOT_CREATE(name, db_specific, persistency, two_phase, failover) \
	ReplicationSlotCreate(name, db_specific, persistency, two_phase)
#endif

/*
 * Where a slot says whether it is a failover slot; NULL before PostgreSQL 17.
 * ReplicationSlotAlter() (whose arguments differ in PostgreSQL 18) is no good
 * for a slot that is decoded from: it wants to acquire the slot itself.  A
 * macro, so that this file needs no replication/slot.h.
 */
#if PG_VERSION_NUM >= 170000
#define MLC_SLOT_FAILOVER(slot) (&(slot)->data.failover)
#else
#define MLC_SLOT_FAILOVER(slot) ((bool *) NULL)
#endif

/*
 * Has the slot been synchronized from another server?  Only from PostgreSQL 17
 * on, which lets nobody drop such a slot on a standby.
 */
#if PG_VERSION_NUM >= 170000
#define MLC_SLOT_IS_SYNCED(slot) ((slot)->data.synced != 0)
#define MLC_SLOT_SET_OWN(slot) ((slot)->data.synced = false)
#else
#define MLC_SLOT_IS_SYNCED(slot) false
#define MLC_SLOT_SET_OWN(slot) ((void) 0)
#endif

/* PostgreSQL 18 can refuse a slot that has been invalidated. */
#if PG_VERSION_NUM >= 180000
#define MLC_SLOT_ACQUIRE(name, nowait) ReplicationSlotAcquire(name, nowait, false)
#else
#define MLC_SLOT_ACQUIRE(name, nowait) ReplicationSlotAcquire(name, nowait)
#endif

/* PostgreSQL 16 tells why a slot has been invalidated instead of where. */
#if PG_VERSION_NUM >= 160000
#define MLC_SLOT_IS_INVALIDATED(slot) ((slot)->data.invalidated != RS_INVAL_NONE)
#else
#define MLC_SLOT_IS_INVALIDATED(slot) \
	((slot)->data.invalidated_at != InvalidXLogRecPtr)
#endif

/* PostgreSQL 16 renamed the fields of a table's pending statistics. */
#if PG_VERSION_NUM >= 160000
#define MLC_STATS_RELID(status) ((status)->id)
#else
#define MLC_STATS_RELID(status) ((status)->t_id)
#endif

/* PostgreSQL 19 can take a subscription's connection string from a foreign server. */
#if PG_VERSION_NUM >= 190000
#define mlc_subscription_conninfo(subscription) SubscriptionConninfo(subscription)
#else
#define mlc_subscription_conninfo(subscription) ((subscription)->conninfo)
#endif

/*
 * Connects to the publisher as an apply worker does; needs replication/walreceiver.h.
 * PostgreSQL 16 may demand a password, and 17 can connect without taking a WAL sender.
 */
#if PG_VERSION_NUM >= 170000
#define mlc_subscription_connect(subscription, name, error) \
	walrcv_connect(mlc_subscription_conninfo(subscription), false, false, \
				   (subscription)->passwordrequired && !superuser_arg((subscription)->owner), name, error)
#elif PG_VERSION_NUM >= 160000
#define mlc_subscription_connect(subscription, name, error) \
	walrcv_connect((subscription)->conninfo, true, \
				   (subscription)->passwordrequired && !superuser_arg((subscription)->owner), name, error)
#else
#define mlc_subscription_connect(subscription, name, error) \
	walrcv_connect((subscription)->conninfo, true, name, error)
#endif

/*
 * PostgreSQL 19 tells decoding for REPACK from any other.  It also starts with
 * wal_level = replica, and then logs enough only while a logical slot exists.
 * So whoever makes a slot must turn that logging on, or changes are missed.
 */
#if PG_VERSION_NUM >= 190000
#define MLC_CHECK_DECODING() CheckLogicalDecodingRequirements(false)
#define MLC_INIT_DECODING(plugin, ...) \
	(EnsureLogicalDecodingEnabled(), CreateInitDecodingContext(plugin, NIL, false, false, __VA_ARGS__))
#else
#define MLC_CHECK_DECODING() CheckLogicalDecodingRequirements()
#define MLC_INIT_DECODING(plugin, ...) CreateInitDecodingContext(plugin, NIL, false, __VA_ARGS__)
#endif

/* PostgreSQL 19 has other names for these parts of decoding. */
#if PG_VERSION_NUM >= 190000
#define MlcOriginId ReplOriginId
#define MLC_COMMIT_TIME(txn) ((txn)->commit_time)
#define MLC_SLOT_IS_ACTIVE(slot) ((slot)->active_proc != INVALID_PROC_NUMBER)
#define MLC_SLOT_IS_USED_BY(slot, proc) ((slot)->active_proc == GetNumberFromPGProc(proc))
#else
#define MlcOriginId RepOriginId
#define MLC_COMMIT_TIME(txn) ((txn)->xact_time.commit_time)
#define MLC_SLOT_IS_ACTIVE(slot) ((slot)->active_pid != 0)
#define MLC_SLOT_IS_USED_BY(slot, proc) ((slot)->active_pid == (proc)->pid)
#endif

/* Of all transactions in all databases.  PostgreSQL 19 can look at fewer. */
#if PG_VERSION_NUM >= 190000
#define MLC_OLDEST_ACTIVE_XID() GetOldestActiveTransactionId(false, true)
#else
#define MLC_OLDEST_ACTIVE_XID() GetOldestActiveTransactionId()
#endif

/* PostgreSQL 19 takes flags for scans and deletions.  We have none, and no scan keys. */
#if PG_VERSION_NUM >= 190000
#define mlc_table_beginscan(table, snapshot) table_beginscan(table, snapshot, 0, NULL, 0)
#define mlc_table_beginscan_tidrange(...) table_beginscan_tidrange(__VA_ARGS__, 0)
#define mlc_table_index_fetch_begin(table) table_index_fetch_begin(table, 0)
#define mlc_table_tuple_delete(table, tid, cid, ...) table_tuple_delete(table, tid, cid, 0, __VA_ARGS__)
#else
#define mlc_table_beginscan(table, snapshot) table_beginscan(table, snapshot, 0, NULL)
#define mlc_table_beginscan_tidrange(...) table_beginscan_tidrange(__VA_ARGS__)
#define mlc_table_index_fetch_begin(table) table_index_fetch_begin(table)
#define mlc_table_tuple_delete(...) table_tuple_delete(__VA_ARGS__, false)
#endif

/* PostgreSQL 19 also tells why it has found no function. */
#if PG_VERSION_NUM >= 190000
#define mlc_function_candidates(...) FuncnameGetCandidates(__VA_ARGS__, &(int) {0})
#else
#define mlc_function_candidates(...) FuncnameGetCandidates(__VA_ARGS__)
#endif

/* PostgreSQL 19 finds temporary objects of any kind, in catalog/dependency.h. */
#if PG_VERSION_NUM >= 190000
#define mlc_query_uses_temp(query) query_uses_temp_object(query, &(ObjectAddress) {0})
#else
#define mlc_query_uses_temp(query) isQueryUsingTempRelation(query)
#endif

/* PostgreSQL 19 has changed the last argument of the hooks of the planner and the parser. */
#if PG_VERSION_NUM >= 190000
#define MLC_PLAN_PARAMETER , ExplainState *explain
#define MLC_PLAN_ARGUMENT , explain
#define MLC_PLAN_NO_EXPLAIN , NULL
#define MlcJumbleState const JumbleState
#else
#define MLC_PLAN_PARAMETER
#define MLC_PLAN_ARGUMENT
#define MLC_PLAN_NO_EXPLAIN
#define MlcJumbleState JumbleState
#endif

/* PostgreSQL 19 leaves the value that pushJsonbValue() has built in its state. */
#if PG_VERSION_NUM >= 190000
#define MlcJsonbState JsonbInState
#define mlc_jsonb_finish(state, token) (pushJsonbValue(state, token, NULL), (state)->result)
#else
#define MlcJsonbState JsonbParseState *
#define mlc_jsonb_finish(state, token) pushJsonbValue(state, token, NULL)
#endif

/*
 * The value of a setting of that kind: bool, int, enum or string.  PostgreSQL 19
 * has the kind's struct inside config_generic instead of around it.
 */
#if PG_VERSION_NUM >= 190000
#define MLC_SETTING_VALUE(setting, kind) (*(setting)->_##kind.variable)
#else
#define MLC_SETTING_VALUE(setting, kind) (*((const struct config_##kind *) (setting))->variable)
#endif

/* PostgreSQL 17 has JSON_VALUE() and its kin, which return any type. */
#if PG_VERSION_NUM >= 170000
#define MLC_IS_JSON_QUERY(node) IsA(node, JsonExpr)
#else
#define MLC_IS_JSON_QUERY(node) false
#endif

/* The other nodes of expressions that came after PostgreSQL 15, and that only combine their operands. */
#if PG_VERSION_NUM >= 170000
#define MLC_NEWER_PLAIN_NODES \
	T_JsonValueExpr, T_JsonConstructorExpr, T_JsonIsPredicate, T_JsonBehavior, T_WindowFuncRunCondition
#elif PG_VERSION_NUM >= 160000
#define MLC_NEWER_PLAIN_NODES T_JsonValueExpr, T_JsonConstructorExpr, T_JsonIsPredicate
#else
#define MLC_NEWER_PLAIN_NODES
#endif

/* Is a backslash special in a plain string?  Never in PostgreSQL 19.  Needs parser/parser.h. */
#if PG_VERSION_NUM >= 190000
#define MLC_STRINGS_HAVE_ESCAPES false
#else
#define MLC_STRINGS_HAVE_ESCAPES (!standard_conforming_strings)
#endif

/* The local id of a process's transaction. */
#if PG_VERSION_NUM >= 170000
#define MLC_LXID(proc) ((proc)->vxid.lxid)
#else
#define MLC_LXID(proc) ((proc)->lxid)
#endif
#define MLC_MY_LXID MLC_LXID(MyProc)

/* PostgreSQL 16 renamed it. */
#if PG_VERSION_NUM < 160000
#define pgstat_get_local_beentry_by_index(index) pgstat_fetch_stat_local_beentry(index)
#endif

/* The xmin of the row from which a PLpgSQL_function was compiled. */
#if PG_VERSION_NUM >= 180000
#define MLC_COMPILED_XMIN(function) ((function)->cfunc.fn_xmin)
#else
#define MLC_COMPILED_XMIN(function) ((function)->fn_xmin)
#endif

/* PostgreSQL 19 wants this called on a descriptor that was built by hand. */
#if PG_VERSION_NUM < 190000
#define TupleDescFinalize(desc) ((void) 0)
#endif

#endif							/* MLC_BASE_COMPAT_H */
