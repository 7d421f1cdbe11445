/*-------------------------------------------------------------------------
 *
 * rule/inval.c
 *	  Notices changes of the catalogs that a read must take into account.
 *
 * A hit runs no query, so PostgreSQL checks no rights for it.  Readers check
 * them once and remember the result until one of the counters here moves.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "rule/inval.h"
#include "utils/inval.h"
#include "utils/syscache.h"

uint64		mlc_inval_rights = 0;
uint64		mlc_inval_changes = 0;
TransactionId mlc_inval_first_xmin = InvalidTransactionId;

static void
relation_changed(Datum arg, Oid relid)
{
	mlc_inval_changes++;
}

static void
type_changed(Datum arg, int cacheid, uint32 hash)
{
	mlc_inval_changes++;
}

static void
rights_changed(Datum arg, int cacheid, uint32 hash)
{
	mlc_inval_rights++;
	mlc_inval_changes++;
}

void
mlc_inval_catch_up(void)
{
	/* pg_database decides who is a member of pg_database_owner. */
	static const int caches[] = {
		AUTHOID, AUTHMEMROLEMEM, DATABASEOID, NAMESPACEOID, PROCOID
	};

	if (unlikely(mlc_inval_changes == 0))
	{
		CacheRegisterRelcacheCallback(relation_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(CASTSOURCETARGET, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(TYPEOID, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(OPERNAMENSP, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(CONSTROID, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(ENUMOID, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(COLLOID, type_changed, (Datum) 0);
		CacheRegisterSyscacheCallback(TSCONFIGOID, type_changed, (Datum) 0);
		for (int i = 0; i < (int) lengthof(caches); i++)
			CacheRegisterSyscacheCallback(caches[i], rights_changed, (Datum) 0);
		mlc_inval_rights = mlc_inval_changes = 1;
	}

	/* PostgreSQL does this when it takes a new lock, and a hit takes none. */
	AcceptInvalidationMessages();
}
