/*-------------------------------------------------------------------------
 *
 * queries/watch/tags.c
 *	  The tags that a transaction names, from its trigger to its message in WAL.
 *
 * WAL lacks the old row, so a trigger has queries/resultcache/invalidate/row_tags.c name the old and
 * the new one.  The message is transactional and has a secret, since anybody may write
 * messages.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/message.h"
#include "commit/concern.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/row_tags.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/shared/watched.h"
#include "queries/watch/tags.h"
#include "rule/rule.h"
#include "utils/rel.h"

static StringInfoData message;	/* no data: nothing is named */
static int	last_section;		/* its offset, or 0 */

static MlcTagsHeader *
need_message(void)
{
	if (message.data == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());
		MlcTagsHeader header = {0, MLC_FAULT_SKIP("tags-version") ? 0 : MLC_TAGS_EXPRESSIONS};

		initStringInfo(&message);
		appendBinaryStringInfo(&message, (char *) &header, sizeof(header));
		MemoryContextSwitchTo(old);
		last_section = 0;
		mlc_concern_note(MLC_CONCERN_RELAY);
	}
	return (MlcTagsHeader *) message.data;
}

static void
add_tag(Oid root, uint64 name, uint64 columns)
{
	const MlcTagsSection fresh = {root, 0, columns};
	MlcTagsSection *section;

	if (columns == 0)
		return;
	(void) need_message();

	/* An error must not leave half a section. */
	enlargeStringInfo(&message, sizeof(fresh) + sizeof(name));
	section = (MlcTagsSection *) (message.data + last_section);
	if (last_section == 0 || section->relid != root || section->columns != columns)
	{
		last_section = message.len;
		section = memcpy(message.data + last_section, &fresh, sizeof(fresh));
		message.len += sizeof(fresh);
	}
	memcpy(message.data + message.len, &name, sizeof(name));
	message.len += sizeof(name);
	section->count++;
}

static void
add_relation(Oid root, uint64 columns)
{
	add_tag(root, mlc_readtag_relation(MyDatabaseId, root), columns);
}

static void
add_table(const MlcTableWrites *table)
{
	if (!MLC_FAULT_SKIP("tags-overflow"))
		add_relation(table->root, table->unseen);
	add_tag(table->root, mlc_readtag_rows(table->relation), table->logged | table->unlogged);
	for (int i = 0; i < table->nvalues; i++)
		add_tag(table->root, table->values[i].name, table->values[i].columns);
}

static void
write_message(void)
{
	MlcRule    *rule;

	foreach_ptr(MlcTableWrites, table, mlc_table_writes)
	{
		if (table->watched)
			add_table(table);

		/*
		 * Stamps have taken theirs by now, and the next late row need not
		 * repeat these.
		 */
		if (mlc_commit_is_logged)
			table->nvalues = 0;
	}

	/* Without that row the extension has been dropped. */
	if ((rule = mlc_rule_by_id(MLC_RULE_FREE)) != NULL)
	{
		need_message()->secret = rule->secret;
		mlc_message_write(MLC_TAGS_PREFIX, message.data, message.len);
	}
	message.data = NULL;
}

/* Another extension's callback may change rows after the message has been written. */
static void
write_if_late(void)
{
	if (unlikely(mlc_commit_is_logged))
		write_message();
}

void
mlc_tags_name_relation(Oid root)
{
	mlc_writes_ddl_tag(mlc_readtag_relation(MyDatabaseId, root), MLC_COLUMNS_ALL);
	add_relation(root, MLC_COLUMNS_ALL);
	mlc_tags_flag(MLC_TAGS_DDL);
}

void
mlc_tags_name_moved(Oid root)
{
	mlc_writes_ddl_tag(mlc_readtag_relation(MyDatabaseId, root), MLC_COLUMNS_SYSTEM);
	add_relation(root, MLC_COLUMNS_SYSTEM);
	mlc_tags_flag(0);
}

void
mlc_tags_name(uint64 name)
{
	mlc_writes_ddl_tag(name, MLC_COLUMNS_ALL);
	add_tag(InvalidOid, name, MLC_COLUMNS_ALL);
	mlc_tags_flag(MLC_TAGS_DDL);
}

void
mlc_tags_flag(uint64 flags)
{
	need_message()->flags |= flags;
	write_if_late();
}

void
mlc_tags_name_row(Relation relation, TupleTableSlot *old, TupleTableSlot *new)
{
	(void) mlc_writes_row(relation, old, new, true);
	mlc_tags_flag(0);
}

bool
mlc_tags_expect_row(Relation relation)
{
	MlcTableWrites *table = mlc_writes_table(relation);

	if (table->queued++ < MLC_WATCHED_ROWS)
		return true;
	table->watched = true;
	mlc_row_tags_unseen(table, MLC_COLUMNS_ALL);
	mlc_tags_flag(0);
	return false;
}

void
mlc_tags_before_commit(void)
{
	MLC_ASSERT_ANNOUNCED(message.data != NULL);
	if (message.data)
		write_message();
}

void
mlc_tags_end(void)
{
	MLC_ASSERT_ANNOUNCED(message.data != NULL);
	message.data = NULL;
}
