/*-------------------------------------------------------------------------
 *
 * launch/coverage.c
 *	  Whether a subscription has brought every change of the cached tables.
 *
 * A subscription advances all the same when its publisher stops sending a table, and what
 * was left out is never sent later.  So the tracker asks for each table's memberships in
 * the subscribed publications.  A membership is named by the catalog rows that make it, so
 * one that ends and begins again has another name.  A table is covered while one of its
 * memberships has lasted from each look to the next, since it was subscribed.  All
 * memberships end with a gap in the stream, which launch/continuity.c finds.
 *
 * The last look is kept in a file for each subscription, which only the tracker replaces.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/hash.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "common/hashfn.h"
#include "launch/continuity.h"
#include "launch/coverage.h"
#include "launch/primary.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/config.h"
#include "rule/subscription.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#define MEMBERSHIPS 4			/* that are followed for one table */

/*
 * Row security hides nothing if a permissive policy is plainly true and no restrictive one
 * applies.  Without a table's Oid, pg_get_expr() takes no lock.
 */
#define HIDES_ROWS \
	"(row_security_active(relid) AND (SELECT bool_and(polpermissive) AND bool_or(CASE" \
	"  WHEN polqual::text ~ '^.CONST ' THEN pg_get_expr(polqual, 0) = 'true' END)" \
	"  FROM pg_policy, unnest(polroles) grantee WHERE polrelid = relid AND polcmd IN ('r', '*')" \
	"  AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END) IS NOT TRUE)"

/*
 * The view pg_publication_tables names no catalog rows, and from PostgreSQL 16 on waits
 * for the locks of tables.  A row of pg_publication_rel is replaced when its filter or
 * column list changes, and in a publication of all tables it is an exception.  A publication
 * that leaves out some kind of change gives NULL for the membership.
 */
#define PUBLISHED \
	"WITH RECURSIVE publication AS (SELECT oid, puballtables," \
	"  CASE WHEN pubinsert AND pubupdate AND pubdelete AND pubtruncate THEN xmin::text END AS version" \
	"  FROM pg_publication WHERE pubname IN (%s))," \
	" member (relid, membership) AS (" \
	"  SELECT prrelid, p.version || ' ' || r.oid FROM publication p" \
	"  JOIN pg_publication_rel r ON prpubid = p.oid WHERE NOT puballtables" \
	"  UNION ALL SELECT c.oid, p.version || ' ' || p.oid FROM publication p, pg_class c" \
	"  WHERE puballtables AND relkind IN ('r', 'p') AND c.oid >= 16384 AND NOT relispartition" \
	"  AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = c.oid) %s" \
	"  UNION ALL SELECT inhrelid, membership || ' ' || i.xmin FROM member" \
	"  JOIN pg_inherits i ON inhparent = relid JOIN pg_class c ON c.oid = inhrelid WHERE relispartition)" \
	" SELECT nspname::text, relname::text, relid::text || ' ' || membership, " HIDES_ROWS "::text FROM member" \
	" JOIN pg_class c ON c.oid = relid JOIN pg_namespace n ON n.oid = relnamespace" \
	" WHERE relkind IN ('r', 'p') AND relpersistence = 'p' ORDER BY 3"
#define PUBLISHED_BY_SCHEMA \
	"UNION ALL SELECT c.oid, p.version || ' ' || s.oid FROM publication p" \
	" JOIN pg_publication_namespace s ON pnpubid = p.oid JOIN pg_class c ON relnamespace = pnnspid"

/* A table of this database, in memory and in the file. */
typedef struct TableCoverage
{
	Oid			relid;			/* hash key */
	TransactionId subscribed;	/* xmin in pg_subscription_rel; 0: no row */
	uint64		memberships[MEMBERSHIPS];	/* hashes, then zeros */
	bool		filtered;		/* by row security, while it was copied */
	bool		copied;			/* these two are as in MlcSubscribedTable */
	bool		ready;
	bool		partial;		/* no publication has all kinds of its changes */
} TableCoverage;

/* Files of 1.5 and before have no header, and their tables end before "filtered". */
typedef struct CoverageHeader
{
	Oid			zero;			/* where those begin with a table's Oid */
	TransactionId last_gap;		/* that the tables take into account */
	uint32		unused[5];		/* 1.6 described the slot here */
} CoverageHeader;

static TableCoverage *
enter(HTAB *tables, Oid relid)
{
	bool		found;
	TableCoverage *table = hash_search(tables, &relid, HASH_ENTER, &found);

	if (!found)
	{
		/* The padding is compared with the file too. */
		memset(table, 0, sizeof(*table));
		table->relid = relid;
	}
	return table;
}

static void
add_membership(TableCoverage *table, const char *name)
{
	int			i = 0;

	while (i < MEMBERSHIPS && table->memberships[i] != 0)
		i++;
	if (i < MEMBERSHIPS)
		table->memberships[i] = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0) | 1;
}

static void
ask_publisher(HTAB *tables, const Subscription *subscription, WalReceiverConn *conn)
{
	char	   *names = "NULL";
	List	   *rows;

	foreach_ptr(String, name, subscription->publications)
		names = psprintf("%s, %s", names, quote_literal_cstr(strVal(name)));
	rows = mlc_primary_rows(conn, 4, psprintf(PUBLISHED, names, walrcv_server_version(conn) >= 150000 ? PUBLISHED_BY_SCHEMA : ""));
	foreach_ptr(List, row, rows)
	{
		Oid			relid = mlc_primary_local_table(row);
		TableCoverage *table;

		if (!OidIsValid(relid))
			continue;
		if (strcmp(lthird(row), "") != 0)
			add_membership(enter(tables, relid), lthird(row));
		table = hash_search(tables, &relid, HASH_FIND, NULL);
		if (table == NULL)
			continue;
		table->partial = table->memberships[0] == 0;
		table->filtered = table->copied && strcmp(lfourth(row), "true") == 0;
	}
}

static bool
has_lasted(const TableCoverage *before, const TableCoverage *now)
{
	for (int i = 0; i < MEMBERSHIPS; i++)
		for (int j = 0; j < MEMBERSHIPS; j++)
			if (before->memberships[i] != 0 && before->memberships[i] == now->memberships[j])
				return true;
	return false;
}

static bool
begins_with_header(StringInfo file)
{
	return file->len >= (int) sizeof(CoverageHeader) && ((CoverageHeader *) file->data)->zero == 0;
}

/* A table that has had a gap keeps no membership, until it is subscribed anew. */
static void
compare_with_file(HTAB *tables, StringInfo file)
{
	bool		has_header = begins_with_header(file);
	size_t		size = has_header ? sizeof(TableCoverage) : offsetof(TableCoverage, filtered);

	for (size_t at = has_header ? sizeof(CoverageHeader) : 0; at + size <= (size_t) file->len; at += size)
	{
		TableCoverage before = {0};
		TableCoverage *now;

		memcpy(&before, file->data + at, size);
		now = enter(tables, before.relid);

		/* A copy keeps the policies that it began with. */
		if (before.copied && !before.ready && now->copied)
			now->filtered |= before.filtered;
		if (now->subscribed != InvalidTransactionId && now->subscribed != before.subscribed)
			continue;
		if (now->subscribed == InvalidTransactionId || !has_lasted(&before, now))
			memset(now->memberships, 0, sizeof(now->memberships));
		if (before.ready)
			now->filtered = before.filtered;
	}
}

/* A missing file is empty. */
static StringInfo
read_file(const char *path)
{
	StringInfo	content = makeStringInfo();
	FILE	   *file = AllocateFile(path, PG_BINARY_R);
	char		block[BLCKSZ];

	if (file == NULL && errno == ENOENT)
		return content;
	while (file != NULL && !feof(file) && !ferror(file))
		appendBinaryStringInfo(content, block, (int) fread(block, 1, sizeof(block), file));
	if (file == NULL || ferror(file) || FreeFile(file) != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not read file \"%s\": %m", path)));
	return content;
}

static void
write_file(const char *path, StringInfo content)
{
	char	   *temporary = psprintf("%s.tmp", path);
	FILE	   *file = AllocateFile(temporary, PG_BINARY_W);

	if (file == NULL || fwrite(content->data, 1, content->len, file) != (size_t) content->len || FreeFile(file) != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", temporary)));
	(void) durable_rename(temporary, path, ERROR);
}

static bool
is_in_any_cache(Oid relid)
{
	return mlc_config_takes(relid) || mlc_subscription_is_cached(relid);
}

/* A partition may be cached without its parent. */
static bool
feeds_cache(Oid relid, bool (*is_cached) (Oid))
{
	ListCell   *lc;

	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
		if (is_cached(lfirst_oid(lc)))
		return true;
	return false;
}

bool
mlc_coverage_feeds_guarded_reads(Oid subscription)
{
	foreach_ptr(MlcSubscribedTable, table, mlc_subscription_tables())
	{
		if (table->subscription == subscription && feeds_cache(table->relid, mlc_subscription_is_cached))
			return true;
	}
	return false;
}

/* One that is published, or was subscribed, is not the subscriber's own while it is cached. */
static bool
has_gap(const TableCoverage *table, bool (*is_cached) (Oid))
{
	if (table->subscribed != InvalidTransactionId)
		return table->memberships[0] == 0 && feeds_cache(table->relid, is_cached);
	return is_cached(table->relid) && !mlc_subscription_writes(table->relid);
}

/* Adds the table to the lists that it belongs in.  Returns whether the next look must know it. */
static bool
judge(TableCoverage *table, MlcCoverage *coverage)
{
	bool		subscribed = table->subscribed != InvalidTransactionId;
	bool		breaks_bounds;

	if (subscribed && table->filtered && feeds_cache(table->relid, is_in_any_cache))
		coverage->filtered = lappend_oid(coverage->filtered, table->relid);
	if (!has_gap(table, is_in_any_cache))
		return subscribed;
	breaks_bounds = has_gap(table, mlc_subscription_is_cached);
	coverage->breaks_bounds |= breaks_bounds;

	/* An archive may leave out deletions on purpose. */
	if (table->partial && !breaks_bounds && !coverage->slot_is_gone)
		coverage->partial = lappend_oid(coverage->partial, table->relid);
	else
		coverage->gaps = lappend_oid(coverage->gaps, table->relid);
	return subscribed || table->memberships[0] == 0;
}

static void
enter_subscribed(HTAB *tables, Oid subscription)
{
	foreach_ptr(MlcSubscribedTable, subscribed, mlc_subscription_tables())
	{
		TableCoverage *table;

		if (subscribed->subscription != subscription)
			continue;
		table = enter(tables, subscribed->relid);
		table->subscribed = subscribed->xmin;
		table->copied = subscribed->copied;
		table->ready = subscribed->ready;
	}
}

/* Is the xid between that of the gap and the next one?  An old row's xmin may seem to lie in the future. */
static bool
is_subscribed_since(const TableCoverage *table, TransactionId gap)
{
	return table->subscribed - gap < ReadNextTransactionId() - gap;
}

MlcCoverage
mlc_coverage_look(const Subscription *subscription, WalReceiverConn *conn)
{
	HTAB	   *tables = mlc_hash_create(CurrentMemoryContext, "mlcache coverage", 64, sizeof(Oid), sizeof(TableCoverage));
	char	   *path = psprintf(MLC_SUBSCRIPTION_DIRECTORY "/" MLC_SUBSCRIPTION_PREFIX "%u", subscription->oid);
	StringInfo	before = read_file(path);
	StringInfo	now = makeStringInfo();
	CoverageHeader header = {.last_gap = mlc_continuity_last_gap(subscription->oid)};
	bool		has_new_gap = TransactionIdIsValid(header.last_gap);
	MlcCoverage coverage = {0};
	HASH_SEQ_STATUS scan;
	TableCoverage *table;

	if (begins_with_header(before) && ((CoverageHeader *) before->data)->last_gap == header.last_gap)
		has_new_gap = false;
	coverage.slot_is_gone = !mlc_primary_has_slot(conn, subscription, &coverage.slot_is_active);
	enter_subscribed(tables, subscription->oid);
	ask_publisher(tables, subscription, conn);
	compare_with_file(tables, before);
	appendBinaryStringInfo(now, (char *) &header, sizeof(header));
	hash_seq_init(&scan, tables);
	while ((table = hash_seq_search(&scan)) != NULL)
	{
		if (table->subscribed != InvalidTransactionId &&
			(coverage.slot_is_gone || (has_new_gap && !is_subscribed_since(table, header.last_gap))))
			memset(table->memberships, 0, sizeof(table->memberships));
		if (judge(table, &coverage))
			appendBinaryStringInfo(now, (char *) table, sizeof(*table));
	}

	/* A missing slot may turn up again, with all that it has kept meanwhile. */
	if (!coverage.slot_is_gone && (now->len != before->len || memcmp(now->data, before->data, now->len) != 0))
		write_file(path, now);
	return coverage;
}

List *
mlc_coverage_unsubscribed(WalReceiverConn *conn)
{
	List	   *relids = NIL;
	ListCell   *lc;

	foreach(lc, mlc_primary_namesakes(conn))
	{
		if (!mlc_subscription_writes(lfirst_oid(lc)) && is_in_any_cache(lfirst_oid(lc)))
			relids = lappend_oid(relids, lfirst_oid(lc));
	}
	return relids;
}
