/*-------------------------------------------------------------------------
 *
 * delivery/decode/consumers.c
 *	  What each consumer of logical decoding sees of mlcache.
 *
 * Our messages reach only our own plugin (base/message.c).
 *
 * The extension's tables describe this server.  A publication FOR ALL TABLES cannot leave
 * them out, and they stop a subscriber whether it has the extension or not.  So their changes
 * are dropped on the way to the output plugin, and a subscriber is not told of them.  A
 * publication that names one of them, as that of a site does, still carries it.
 *
 * A change of a user catalog table must be dropped earlier, before it is queued.  PostgreSQL
 * cannot open such a table once it is dropped, so a consumer that is behind would never get
 * past DROP EXTENSION.  A record names only the table's file, and so writers announce that.
 *
 * Only plugins that are known to feed other systems are filtered.  Another one may be
 * rebuilding the table, as pg_squeeze does, and needs every row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog_internal.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/message.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_publication.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "delivery/decode/consumers.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "replication/decode.h"
#include "replication/logical.h"
#include "replication/message.h"
#include "replication/walsender.h"
#include "rewrite/rewriteManip.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#define ANNOUNCEMENT_PREFIX "mlcache.file"

/* In this subtransaction, the file is one of our user catalog tables. */
typedef struct AnnouncedFile
{
	TransactionId xid;
	MlcRelFile	file;
} AnnouncedFile;

/* The latest ones.  An announcement comes just before its changes. */
static AnnouncedFile announced[32];
static uint64 nannounced = 0;

static const char *const filtered_plugins[] = {"pgoutput", "wal2json", "test_decoding", "decoderbufs"};

static RmgrData next_managers[RM_N_BUILTIN_IDS];

/* PostgreSQL gives every reorder buffer the same callbacks. */
static ReorderBuffer next;

/* Does one of the publications with these names list the table itself? */
static bool
is_listed(Oid relid, List *publications)
{
	foreach_ptr(char, name, publications)
	{
		if (SearchSysCacheExists2(PUBLICATIONRELMAP, ObjectIdGetDatum(relid),
								  ObjectIdGetDatum(get_publication_oid(name, true))))
			return true;
	}
	return false;
}

static bool
is_listed_anywhere(Oid relid)
{
	CatCList   *rows = SearchSysCacheList1(PUBLICATIONRELMAP, ObjectIdGetDatum(relid));
	bool		listed = rows->n_members > 0;

	ReleaseSysCacheList(rows);
	return listed;
}

/* ---- changes ---- */

static bool
is_subscribed(const LogicalDecodingContext *ctx, Oid relid)
{
	bool		listed = false;

	foreach_ptr(DefElem, option, ctx->output_plugin_options)
	{
		char	   *value;
		List	   *names;

		if (strcmp(option->defname, "publication_names") != 0)
			continue;
		value = pstrdup(defGetString(option));
		listed = SplitIdentifierString(value, ',', &names) && is_listed(relid, names);
		list_free(names);
		pfree(value);
	}
	return listed;
}

static bool
is_ours(Relation relation)
{
	Oid			extension;

	if (RelationGetNamespace(relation) != get_namespace_oid("mlcache", true))
		return false;
	extension = getExtensionOfObject(RelationRelationId, RelationGetRelid(relation));
	return OidIsValid(extension) && extension == get_extension_oid("mlcache", true);
}

/* Runs under the historic snapshot of the change. */
static bool
is_hidden(const ReorderBuffer *buffer, Relation relation)
{
	return is_ours(relation) && !is_subscribed(buffer->private_data, RelationGetRelid(relation));
}

/* Moves the relations that are not hidden to the front, and counts them.  The caller closes all. */
static int
sort_out(const ReorderBuffer *buffer, int count, Relation relations[])
{
	int			shown = 0;

	for (int i = 0; i < count; i++)
	{
		Relation	relation = relations[i];

		if (is_hidden(buffer, relation))
			continue;
		relations[i] = relations[shown];
		relations[shown++] = relation;
	}
	return shown;
}

static void
apply_change(ReorderBuffer *buffer, ReorderBufferTXN *txn, Relation relation, ReorderBufferChange *change)
{
	if (!is_hidden(buffer, relation))
		next.apply_change(buffer, txn, relation, change);
}

static void
stream_change(ReorderBuffer *buffer, ReorderBufferTXN *txn, Relation relation, ReorderBufferChange *change)
{
	if (!is_hidden(buffer, relation))
		next.stream_change(buffer, txn, relation, change);
}

static void
apply_truncate(ReorderBuffer *buffer, ReorderBufferTXN *txn, int count, Relation relations[], ReorderBufferChange *change)
{
	count = sort_out(buffer, count, relations);
	if (count > 0)
		next.apply_truncate(buffer, txn, count, relations, change);
}

static void
stream_truncate(ReorderBuffer *buffer, ReorderBufferTXN *txn, int count, Relation relations[], ReorderBufferChange *change)
{
	count = sort_out(buffer, count, relations);
	if (count > 0)
		next.stream_truncate(buffer, txn, count, relations, change);
}

static bool
has_plugin(const LogicalDecodingContext *ctx, const char *name)
{
	const char *plugin = NameStr(ctx->slot->data.plugin);

	return plugin[0] == name[0] && strcmp(plugin, name) == 0;
}

pg_attribute_hot void
mlc_consumers_announce(Relation relation)
{
	if (RelationIsUsedAsCatalogTable(relation) && is_ours(relation) && !is_listed_anywhere(RelationGetRelid(relation)))
		mlc_message_write(ANNOUNCEMENT_PREFIX, (char *) &MLC_RELATION_FILE(relation), sizeof(MlcRelFile));
}

static bool
is_announced(XLogReaderState *record)
{
	for (size_t i = 0; i < Min(nannounced, lengthof(announced)); i++)
	{
		MlcRelFile	file;

		if (announced[i].xid == XLogRecGetXid(record) && XLogRecGetBlockTagExtended(record, 0, &file, NULL, NULL, NULL) &&
			memcmp(&file, &announced[i].file, sizeof(file)) == 0)
			return true;
	}
	return false;
}

static bool
drop_record(LogicalDecodingContext *ctx, MlcOriginId origin)
{
	return true;
}

/* No hook tells when decoding begins, so the filter is set before the first row is queued. */
static void
decode_row(LogicalDecodingContext *ctx, XLogRecordBuffer *buf)
{
	ReorderBuffer *buffer = ctx->reorder;
	LogicalDecodeFilterByOriginCB own_filter = ctx->callbacks.filter_by_origin_cb;

	for (size_t i = 0; i < lengthof(filtered_plugins) && buffer->apply_change != apply_change; i++)
	{
		if (!has_plugin(ctx, filtered_plugins[i]))
			continue;
		next = *buffer;
		buffer->apply_change = apply_change;
		buffer->stream_change = stream_change;
		buffer->apply_truncate = apply_truncate;
		buffer->stream_truncate = stream_truncate;
	}
	if (buffer->apply_change == apply_change && is_announced(buf->record))
		ctx->callbacks.filter_by_origin_cb = drop_record;
	next_managers[XLogRecGetRmid(buf->record)].rm_decode(ctx, buf);
	ctx->callbacks.filter_by_origin_cb = own_filter;
}

/* For our plugin, the reader's copy of the record becomes an ordinary message. */
static void
decode_message(LogicalDecodingContext *ctx, XLogRecordBuffer *buf)
{
	MlcMessage	message;
	bool		ours = mlc_message_read(buf->record, &message) && message.dbid == ctx->slot->data.database;

	if (ours && strcmp(message.prefix, ANNOUNCEMENT_PREFIX) == 0)
	{
		AnnouncedFile *entry = &announced[nannounced++ % lengthof(announced)];

		entry->xid = XLogRecGetXid(buf->record);
		memcpy(&entry->file, message.data, sizeof(MlcRelFile));
	}
	else if (ours && has_plugin(ctx, "mlcache"))
		((xl_logical_message *) XLogRecGetData(buf->record))->dbId = message.dbid;
	next_managers[RM_LOGICALMSG_ID].rm_decode(ctx, buf);
}

void
mlc_consumers_install(void)
{
	memcpy(next_managers, RmgrTable, sizeof(next_managers));
	RmgrTable[RM_HEAP_ID].rm_decode = decode_row;
	RmgrTable[RM_HEAP2_ID].rm_decode = decode_row;
	RmgrTable[RM_LOGICALMSG_ID].rm_decode = decode_message;
}

/* ---- the list of tables ---- */

/*
 * The query differs between versions, but each joins pg_get_publication_tables() with
 * pg_class, and has its publications as constants.
 */
typedef struct TableListQuery
{
	bool		lists_tables;
	List	   *publications;	/* names */
	List	   *queries;		/* the whole, and its subqueries */
} TableListQuery;

static bool
survey(Node *node, void *arg)
{
	TableListQuery *found = arg;

	if (node == NULL)
		return false;
	if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid < FirstNormalObjectId &&
		strcmp(get_func_name(((FuncExpr *) node)->funcid), "pg_get_publication_tables") == 0)
		found->lists_tables = true;
	if (IsA(node, Const) && ((Const *) node)->consttype == NAMEOID && !((Const *) node)->constisnull)
		found->publications = lappend(found->publications, NameStr(*DatumGetName(((Const *) node)->constvalue)));
	if (!IsA(node, Query))
		return expression_tree_walker(node, survey, found);
	found->queries = lappend(found->queries, node);
	return query_tree_walker((Query *) node, survey, found, 0);
}

/* Adds "oid <> relid" for each scan of pg_class. */
static void
leave_out(Query *query, Oid relid)
{
	for (int i = 1; i <= list_length(query->rtable); i++)
	{
		List	   *arguments;

		if (rt_fetch(i, query->rtable)->relid != RelationRelationId)
			continue;
		arguments = list_make2(makeVar(i, Anum_pg_class_oid, OIDOID, -1, InvalidOid, 0),
							   makeConst(OIDOID, -1, InvalidOid, sizeof(Oid), ObjectIdGetDatum(relid), false, true));
		AddQual(query, (Node *) makeFuncExpr(F_OIDNE, BOOLOID, arguments, InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL));
	}
}

static bool
has_outer_join(const Query *query)
{
	foreach_ptr(RangeTblEntry, entry, query->rtable)
	{
		if (entry->rtekind == RTE_JOIN && entry->jointype != JOIN_INNER)
			return true;
	}
	return false;
}

pg_attribute_hot void
mlc_consumers_planning(Query *query)
{
	TableListQuery found = {0};
	Oid			extension;

	if (likely(!am_db_walsender))
		return;
	(void) survey((Node *) query, &found);
	extension = get_extension_oid("mlcache", true);
	if (!found.lists_tables || !OidIsValid(extension))
		return;
	foreach_ptr(FormData_pg_depend, member, mlc_catalog_forms(mlc_catalog_begin_dependents(ExtensionRelationId, extension, 0)))
	{
		if (member->classid != RelationRelationId || is_listed(member->objid, found.publications))
			continue;
		foreach_ptr(Query, part, found.queries)
		{
			if (!has_outer_join(part))
				leave_out(part, member->objid);
		}
	}
}
