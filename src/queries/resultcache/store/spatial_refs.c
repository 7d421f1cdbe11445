/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/spatial_refs.c
 *	  Whether PostGIS in this session may remember old rows of spatial_ref_sys.
 *
 * PostGIS reads a coordinate system once, and keeps it until the session ends.
 * After a write to spatial_ref_sys such a session may compute what no new one
 * would, so others must not get its results.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "queries/resultcache/store/spatial_refs.h"
#include "rule/opaque.h"
#include "shm/segment.h"
#include "utils/rel.h"

static Oid	spatial_ref_sys = InvalidOid;	/* valid once the table was read */
static MlcTick first_read;

void
mlc_spatial_refs_planning(const Query *query)
{
	const RangeTblEntry *rte;
	Relation	table;

	if (list_length(query->rtable) != 1 || query->commandType != CMD_SELECT)
		return;
	rte = linitial(query->rtable);
	if (rte->rtekind != RTE_RELATION || rte->relid == spatial_ref_sys)
		return;
	if (strcmp(rte->eref->aliasname, MLC_OPAQUE_HIDDEN_TABLE) != 0 || mlc_shared == NULL)
		return;

	/*
	 * The rows of a migration that installs PostGIS are stamped after it has
	 * read them.
	 */
	table = relation_open(rte->relid, NoLock);
	if (table->rd_createSubid == InvalidSubTransactionId)
	{
		spatial_ref_sys = rte->relid;
		first_read = mlc_stamps_now();
	}
	relation_close(table, NoLock);
}

static bool
is_written_since_read(uint64 tag)
{
	return mlc_stamps_read(tag, MLC_COLUMNS_ALL) > first_read;
}

bool
mlc_spatial_refs_is_old(void)
{
	uint64		relation = mlc_readtag_relation(MyDatabaseId, spatial_ref_sys);

	if (!OidIsValid(spatial_ref_sys))
		return false;
	if (MLC_FAULT_SKIP("results-hidden-old"))
		return false;
	return is_written_since_read(mlc_readtag_rows(relation)) ||
		is_written_since_read(mlc_readtag_logged(relation)) ||
		is_written_since_read(mlc_readtag_unseen(relation));
}
