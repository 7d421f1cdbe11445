/*-------------------------------------------------------------------------
 *
 * writeback/site/sequence.c
 *	  Finds the sequences that would give rows of two sites the same key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/guc.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "utils/snapmgr.h"
#include "writeback/merge/table.h"
#include "writeback/site/sequence.h"
#include "writeback/site/state.h"

#define SAME_NUMBERS "Sites draw the same numbers for a unique column, so one row replaces another or is rejected. " \
	"Each site needs its own last digits. Those in the fix come from this site's name, so check that no other site has them, and keep them out of migrations that other sites run."

/*
 * Gives the site's id, table, sequence and fix for each step that is too small.  It locks no user's table.
 *
 * A site that is being named knows no other, so a hash of its name gives its last digits.  Two
 * names that differ in one letter never get the same.  The digits 1 to 9 are left to the user.
 */
static const char *const plain_sequences_query =
"WITH RECURSIVE family (shared, relid) AS (SELECT relation, relation::oid FROM mlcache.site_table UNION ALL"
"  SELECT shared, c.oid FROM family JOIN pg_inherits ON inhparent = relid JOIN pg_class c ON c.oid = inhrelid AND relispartition)"
" SELECT DISTINCT ON (shared, seqrelid) self.id, shared, seqrelid::regclass, format("
"  'ALTER SEQUENCE %1$s INCREMENT %2$s START %5$s; SELECT setval(%1$L, (%3$s / 100) * 100 + %4$s) FROM %1$s;', seqrelid::regclass, 100 * sign(seqincrement),"
"  CASE WHEN seqincrement > 0 AND atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)"
"   THEN format('greatest(last_value, (SELECT max(%I) FROM %s))', attname, shared) ELSE 'last_value' END,"
"  sign(seqincrement) * digits, seqstart / 100 * 100 + sign(seqincrement)::int * digits)"
" FROM mlcache.site_self self, LATERAL (SELECT (110 + sum(ascii(letter) * 31.0 ^ place::numeric) % 89)::int"
"   FROM string_to_table(split_part(self.id, '/', 1), NULL) WITH ORDINALITY name (letter, place)) own (digits),"
"  family JOIN pg_index ON indrelid = relid AND (indisunique OR indisexclusion)"
"  JOIN pg_attribute ON attrelid = relid AND attnum > 0 AND (attnum = ANY (indkey[0:indnkeyatts - 1]) OR indexprs IS NOT NULL AND EXISTS ("
"   SELECT FROM pg_depend WHERE (classid, objid, refobjid, refobjsubid) = ('pg_class'::regclass, indexrelid, relid, attnum))),"
"  LATERAL (SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON (classid, objid) = ('pg_attrdef'::regclass, d.oid) WHERE (adrelid, adnum) = (relid, attnum)"
"   UNION ALL SELECT refobjid FROM pg_depend WHERE (classid, objid) = ('pg_type'::regclass, atttypid) AND NOT atthasdef"
"   UNION ALL SELECT objid FROM pg_depend WHERE (refclassid, refobjid, refobjsubid) = ('pg_class'::regclass, relid, attnum) AND deptype IN ('a', 'i'))"
"  source (seqrelid) JOIN pg_sequence USING (seqrelid)"
" WHERE self.state = 'member' AND abs(seqincrement) < (SELECT greatest(2, count(*)) FROM mlcache.site_peer WHERE gone_at IS NULL)"
" ORDER BY shared, seqrelid";

/* Runs that query as of a command of this transaction.  It changes the active snapshot, which must be a copy. */
static SPITupleTable *
find_plain_sequences(CommandId command)
{
	GetActiveSnapshot()->curcid = command;
	if (SPI_execute_plan(mlc_spi_plan(plain_sequences_query, 0, NULL), NULL, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not find the sequences of shared tables");
	return SPI_tuptable;
}

static bool
is_among(SPITupleTable *found, uint64 row, SPITupleTable *others)
{
	for (uint64 i = 0; i < others->numvals; i++)
		if (strcmp(mlc_site_text(others, i, 0), mlc_site_text(found, row, 0)) == 0 &&
			mlc_site_field(others, i, 1) == mlc_site_field(found, row, 1) &&
			mlc_site_field(others, i, 2) == mlc_site_field(found, row, 2))
			return true;
	return false;
}

/*
 * No transaction may give a shared table such a sequence, whether it names the site, shares the
 * table or runs DDL.  One that was there before only raises an alert, so its table can be migrated.
 */
void
mlc_sequence_refuse_new(void)
{
	StringInfo	tables = makeStringInfo();
	StringInfo	fixes = makeStringInfo();
	MlcDisguise disguise;
	SPITupleTable *now;
	SPITupleTable *before;

	/* A restore brings what its original had. */
	if (mlc_site_is_copy())
		return;
	CommandCounterIncrement();
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));

	/* Otherwise a plan may scan all sequences for each column. */
	mlc_guc_pin("enable_seqscan", "off");
	mlc_guc_pin("jit", "off");
	SPI_connect();
	PushCopiedSnapshot(GetLatestSnapshot());
	now = find_plain_sequences(GetCurrentCommandId(false));
	before = now->numvals > 0 ? find_plain_sequences(FirstCommandId) : now;
	PopActiveSnapshot();
	for (uint64 i = 0; i < now->numvals; i++)
	{
		if (is_among(now, i, before))
			continue;
		appendStringInfo(tables, "%s%s", tables->len ? ", " : "", mlc_site_text(now, i, 1));
		appendStringInfo(fixes, "%s%s", fixes->len ? "\n" : "", mlc_site_text(now, i, 3));
	}
	if (fixes->len > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the step of a sequence is too small for sharing %s", tables->data),
				 errdetail(SAME_NUMBERS " Run the fix before the refused statement. If that statement creates the sequence, give it this INCREMENT and START there, or make the column unique in a later one."),
				 errhint("%s", fixes->data)));
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}

void
mlc_sequence_report(void)
{
	SPITupleTable *found = mlc_site_query(plain_sequences_query, "");

	for (uint64 i = 0; i < found->numvals; i++)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SITES_DRAW_SAME_NUMBERS, mlc_site_text(found, i, 2),
								  SAME_NUMBERS, mlc_site_text(found, i, 3));
}
