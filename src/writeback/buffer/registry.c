/*-------------------------------------------------------------------------
 *
 * writeback/buffer/registry.c
 *	  The table mlcache.buffer: which buffers there are, and which writer each is.
 *
 * A buffer is known by the random id in its head.  The id goes wherever the data of
 * Redis goes, so batches keep their writer under a new url or a new name of the
 * server.  Records are never deleted, since an old dump of Redis may come back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "writeback/buffer/registry.h"
#include "miscadmin.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"

#define run(...) mlc_spi_run(psprintf(__VA_ARGS__))
#define quoted(text) mlc_spi_text(text)
#define SELECT_RECORDS "SELECT id, writer, place, slot, changes, state = 'open' FROM mlcache.buffer "
#define IS_INHERITED "state = 'open' AND server = %s AND lineage <> %s"

static MlcBufferRecord *
record_of(char **row)
{
	MlcBufferRecord *record = palloc(sizeof(MlcBufferRecord));

	record->id = row[0];
	record->writer = row[1];
	record->place = (uint64) strtoi64(row[2], NULL, 10);
	record->slot = atoi(row[3]);
	record->changes = strtoi64(row[4], NULL, 10);
	record->open = row[5][0] == 't';
	return record;
}

static MlcBufferRecord *
first_of(List *rows)
{
	return rows ? record_of(linitial(rows)) : NULL;
}

char *
mlc_registry_lineage(void)
{
	return psprintf("%llu/%u/%u", (unsigned long long) GetSystemIdentifier(), MyDatabaseId,
					mlc_rule_relid());
}

List *
mlc_registry_all_open(void)
{
	List	   *rows = run(SELECT_RECORDS "WHERE state = 'open' AND lineage = %s ORDER BY slot DESC",
						   quoted(mlc_registry_lineage()));
	ListCell   *lc;

	foreach(lc, rows)
		lfirst(lc) = record_of(lfirst(lc));
	return rows;
}

List *
mlc_registry_inherited(const MlcServer *server)
{
	List	   *rows = run(SELECT_RECORDS "WHERE " IS_INHERITED " ORDER BY slot DESC", quoted(server->name), quoted(mlc_registry_lineage()));
	ListCell   *lc;

	foreach(lc, rows)
	{
		MlcBufferRecord *record = record_of(lfirst(lc));

		record->place = server->place;
		lfirst(lc) = record;
	}
	return rows;
}

MlcBufferRecord *
mlc_registry_find(const char *id)
{
	return first_of(run(SELECT_RECORDS "WHERE id = %s", quoted(id)));
}

/* One that was left elsewhere with changes must keep its numbers to itself. */
MlcBufferRecord *
mlc_registry_predecessor(const MlcServer *server, int slot)
{
	return first_of(run(SELECT_RECORDS "WHERE slot = %d "
						"AND (place = %lld OR server = %s AND state = 'emptied') "
						"ORDER BY state <> 'open', writer",
						slot, (long long) server->place, quoted(server->name)));
}

MlcBufferRecord *
mlc_registry_add(const char *id, const MlcServer *server, int slot, int64 changes)
{
	char	   *plain = slot < 0 ? server->name : psprintf("%s/%d", server->name, slot);
	char	   *writer = plain;

	for (int i = 2; run("SELECT WHERE %s IN (SELECT 'queue' UNION ALL SELECT writer FROM mlcache.buffer "
						"UNION ALL SELECT writer FROM mlcache.applied)", quoted(writer)); i++)
		writer = psprintf("%s#%d", plain, i);
	run("INSERT INTO mlcache.buffer (id, writer, server, place, slot, changes, state) "
		"VALUES (%s, %s, %s, %lld, %d, %lld, 'emptied')",
		quoted(id), quoted(writer), quoted(server->name), (long long) server->place, slot,
		(long long) changes);
	return mlc_registry_find(id);
}

void
mlc_registry_open(const char *id, const MlcServer *server)
{
	run("UPDATE mlcache.buffer SET state = 'open', server = %s, place = %lld, lineage = %s WHERE id = %s",
		quoted(server->name), (long long) server->place, quoted(mlc_registry_lineage()), quoted(id));
}

void
mlc_registry_close(const char *id, bool emptied)
{
	run("UPDATE mlcache.buffer SET state = '%s' WHERE id = %s", emptied ? "emptied" : "left", quoted(id));
}

void
mlc_registry_close_inherited(const MlcServer *server)
{
	run("UPDATE mlcache.buffer SET state = 'left' WHERE " IS_INHERITED, quoted(server->name), quoted(mlc_registry_lineage()));
}

void
mlc_registry_account(const char *id, int64 changes)
{
	run("UPDATE mlcache.buffer SET changes = %lld WHERE id = %s", (long long) changes, quoted(id));
}

XLogRecPtr
mlc_registry_standbys(void)
{
	char	  **row = linitial(run("SELECT least(pg_current_wal_insert_lsn(), "
								   "(SELECT min(restart_lsn) FROM pg_get_replication_slots() WHERE plugin IS NULL), "
								   "(SELECT min(flush_lsn) FROM pg_stat_get_wal_senders() WHERE NOT EXISTS "
								   "(SELECT FROM pg_get_replication_slots() WHERE active_pid = pid)))"));

	return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(row[0])));
}
