/*-------------------------------------------------------------------------
 *
 * store/spatial_refs.c
 *	  Whether a library in this session may remember old rows of its hidden table.
 *
 * PostGIS reads a coordinate system once, and keeps it until the session ends.  After a write to
 * spatial_ref_sys such a session may compute what no new one would, so others must not get its results.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/fault.h"
#include "invalidate/stamps.h"
#include "miscadmin.h"
#include "rule/opaque.h"
#include "shm/segment.h"
#include "store/spatial_refs.h"
#include "utils/rel.h"

static Oid	hidden = InvalidOid;
static MlcTick first_read;

void
mlc_spatial_refs_planning(const Query *query)
{
	const RangeTblEntry *rte = list_length(query->rtable) == 1 ? linitial(query->rtable) : NULL;
	Relation	table;

	if (rte == NULL || rte->rtekind != RTE_RELATION || rte->relid == hidden || query->commandType != CMD_SELECT ||
		strcmp(rte->eref->aliasname, MLC_OPAQUE_HIDDEN_TABLE) != 0 || mlc_shared == NULL)
		return;

	/*
	 * The rows of a migration that installs PostGIS are stamped after it has
	 * read them.
	 */
	table = relation_open(rte->relid, NoLock);
	if (table->rd_createSubid == InvalidSubTransactionId)
	{
		hidden = rte->relid;
		first_read = mlc_stamps_now();
	}
	relation_close(table, NoLock);
}

static bool
is_written(uint64 name)
{
	return mlc_stamps_read(name, MLC_COLUMNS_ALL) > first_read;
}

bool
mlc_spatial_refs_is_old(void)
{
	uint64		relation = mlc_readtag_relation(MyDatabaseId, hidden);

	return OidIsValid(hidden) && !MLC_FAULT_SKIP("results-hidden-old") &&
		(is_written(mlc_readtag_rows(relation)) || is_written(mlc_readtag_logged(relation)) || is_written(mlc_readtag_unseen(relation)));
}
