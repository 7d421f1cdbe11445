/*-------------------------------------------------------------------------
 *
 * ddl/unseen.c
 *	  Finds the tables of a statement that the utility hook has not followed.
 *
 * That is the case where the library is not preloaded.  An event trigger then stands in.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/extras.h"
#include "ddl/table_ddl.h"
#include "ddl/unseen.h"
#include "rule/spi.h"

/* A new table has no entries, but may be the child of one with rules. */
#define TABLES_OF_STATEMENT \
	"SELECT objid, bool_or(command_tag ~ '^ALTER') FROM pg_event_trigger_ddl_commands() " \
	"WHERE classid = 'pg_class'::regclass GROUP BY objid"

/*
 * When a label of an enum or a field of a row gets another name, so do keys and documents.  Each
 * step asks an index for one object, and OFFSET keeps the planner from making a join of that.
 */
#define TABLES_OF_TYPES \
	"WITH RECURSIVE changed (class, object) AS (" \
	"  SELECT classid, objid FROM pg_event_trigger_ddl_commands()" \
	"  WHERE command_tag = 'ALTER TYPE'" \
	"  UNION SELECT dependent.* FROM changed, LATERAL (" \
	"    SELECT classid, objid FROM pg_depend" \
	"    WHERE class = 'pg_type'::regclass AND refclassid = class AND refobjid = object" \
	"      AND (classid = 'pg_type'::regclass OR objsubid > 0)" \
	"    UNION ALL SELECT 'pg_type'::regclass::oid, reltype FROM pg_class" \
	"    WHERE class = 'pg_class'::regclass AND oid = object OFFSET 0) dependent) " \
	"SELECT object, true FROM changed WHERE class = 'pg_class'::regclass" \
	"  AND (SELECT relkind FROM pg_class WHERE oid = object) IN ('r', 'p')"

void
mlc_unseen_statement(void)
{
	ListCell   *lc;

	foreach(lc, mlc_spi_run(TABLES_OF_STATEMENT " UNION ALL (" TABLES_OF_TYPES ")"))
	{
		char	  **row = lfirst(lc);

		mlc_table_ddl_unseen(atooid(row[0]), strcmp(row[1], "t") == 0);
		mlc_extras_unseen_ddl(atooid(row[0]));
	}
}
