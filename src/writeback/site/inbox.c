/*-------------------------------------------------------------------------
 *
 * writeback/site/inbox.c
 *	  Which of the batches that have arrived can be applied, and in which order.
 *
 * A batch is ready when all that its vector names has been applied.  A batch of a site
 * that is no member any more is applied only if a member has applied it, which shows in
 * the vector of that member's next batch.  So all members end with the same ones.
 *
 * Each batch names the clock of the one before, which shows when a site has failed over
 * and uses numbers again.  That does no harm while the lost batches and those in their
 * place are empty.  So a flusher begins with fillers: empty batches that repeat the last
 * clock, and whose vector has the last number before them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "shm/trouble.h"
#include "writeback/site/bytes.h"
#include "writeback/site/inbox.h"
#include "writeback/site/state.h"

/* A transaction takes no further batch beyond these, since it holds all rows to its end. */
#define GROUP_BATCHES 500
#define GROUP_ROWS 2000
#define GROUP_BYTES (1024 * 1024)

/* Another site, as it stands after the batches chosen so far. */
typedef struct InboxOrigin
{
	MlcSiteCount applied;
	int64		clock;
	bool		member;

	/* its next batch, or NULL */
	MlcSiteBatch *next;
	int64		previous;		/* the clock of the one before, as it says */
	int64		rows;
	int			bytes;
	bool		has_notes;
	StringInfo	directory;
} InboxOrigin;

typedef struct Inbox
{
	List	   *origins;
	List	   *applied;		/* a vector that points into the origins */
	List	   *forgotten;		/* the vector up to which stamps are gone */
} Inbox;

static void
look_at_next(InboxOrigin *origin)
{
	SPITupleTable *found = mlc_site_query("SELECT vector, clock, parts, previous, rows, length(changes),"
										  " notes IS NOT NULL, directory FROM mlcache.site_batch"
										  " WHERE origin = $1 AND number = $2 AND part = 0 LIMIT 1",
										  "ti", origin->applied.site, origin->applied.number + 1);
	MlcSiteBatch *batch;

	origin->next = NULL;
	if (found->numvals == 0)
		return;
	origin->next = batch = palloc0(sizeof(MlcSiteBatch));
	batch->source.origin = origin->applied.site;
	batch->source.number = origin->applied.number + 1;
	batch->source.vector = mlc_site_vector(mlc_site_field(found, 0, 0));
	batch->clock = DatumGetInt64(mlc_site_field(found, 0, 1));
	batch->parts = DatumGetInt32(mlc_site_field(found, 0, 2));
	origin->previous = DatumGetInt64(mlc_site_field(found, 0, 3));
	origin->rows = DatumGetInt64(mlc_site_field(found, 0, 4));
	origin->bytes = DatumGetInt32(mlc_site_field(found, 0, 5));
	origin->has_notes = DatumGetBool(mlc_site_field(found, 0, 6));
	origin->directory = mlc_bytes_of(mlc_site_field(found, 0, 7));
	SPI_freetuptable(found);
}

static void
survey(Inbox *inbox)
{
	SPITupleTable *sites = mlc_site_query("SELECT o.id, o.applied, o.clock, o.member, o.received > o.applied, s.forgotten"
										  " FROM mlcache.site_origin o, (SELECT forgotten FROM mlcache.site_self LIMIT 1) s", "");

	for (uint64 i = 0; i < sites->numvals; i++)
	{
		InboxOrigin *origin = palloc0(sizeof(InboxOrigin));

		origin->applied.site = mlc_site_text(sites, i, 0);
		origin->applied.number = DatumGetInt64(mlc_site_field(sites, i, 1));
		origin->clock = DatumGetInt64(mlc_site_field(sites, i, 2));
		origin->member = DatumGetBool(mlc_site_field(sites, i, 3));
		if (DatumGetBool(mlc_site_field(sites, i, 4)))
			look_at_next(origin);
		if (i == 0)
			inbox->forgotten = mlc_site_vector(mlc_site_field(sites, i, 5));
		inbox->origins = lappend(inbox->origins, origin);
		inbox->applied = lappend(inbox->applied, &origin->applied);
	}
}

static bool
covers(const List *vector, const List *other)
{
	ListCell   *lc;

	foreach(lc, other)
	{
		MlcSiteCount *count = lfirst(lc);

		if (mlc_site_count(vector, count->site) < count->number)
			return false;
	}
	return true;
}

static bool
is_needed(const Inbox *inbox, const MlcSiteSource *source)
{
	ListCell   *lc;

	foreach(lc, inbox->origins)
	{
		InboxOrigin *other = lfirst(lc);

		if (other->member && other->next &&
			mlc_site_count(other->next->source.vector, source->origin) >= source->number)
			return true;
	}
	return false;
}

/* Do the next batch and the last one belong to histories that differ only in empty batches? */
static bool
has_lost_nothing(const InboxOrigin *origin)
{
	const char *id = origin->applied.site;
	int64		fork = mlc_site_count(origin->next->source.vector, id);

	if (origin->rows > 0)
		return false;

	/* A lost batch can come through another site, after the filler before it. */
	if (origin->next->clock != origin->previous)
		return mlc_site_query("SELECT FROM mlcache.site_batch WHERE origin = $1 AND number = $2 AND clock = previous",
							  "ti", id, origin->applied.number)->numvals > 0;
	return fork < origin->applied.number &&
		mlc_site_query("SELECT FROM mlcache.site_batch WHERE origin = $1 AND number > $2 AND number <= $3 AND part = 0"
					   " HAVING count(DISTINCT number) = $3 - $2 AND max(rows) = 0",
					   "tii", id, fork, origin->applied.number)->numvals > 0;
}

/* Gives a member up if its next batch can never be merged. */
static void
examine(const Inbox *inbox, InboxOrigin *origin)
{
	const char *reason;

	if (origin->previous != origin->clock && !has_lost_nothing(origin))
		reason = "The site has lost changes that it had already sent, and has reused their batch numbers.";
	else if (origin->rows > 0 && !covers(origin->next->source.vector, inbox->forgotten))
		reason = "The site wrote without having received changes that are now too old to be merged with its own.";
	else
		return;
	(void) mlc_site_query("SELECT mlcache.site_dismiss($1, 'given up', $2, true)", "tt", origin->applied.site, reason);
	origin->member = false;
}

static bool
is_ready(const Inbox *inbox, InboxOrigin *origin)
{
	const char *obstacle;

	if (origin->next == NULL)
		return false;
	if (origin->member)
		examine(inbox, origin);
	if (!origin->member && !is_needed(inbox, &origin->next->source))
		return false;
	if (!covers(inbox->applied, origin->next->source.vector))
		return false;
	if ((obstacle = mlc_site_wire_open(&origin->next->wire, origin->directory)) == NULL)
		return true;
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SITE_BATCH_UNFIT, origin->applied.site,
							  psprintf("The site's next batch of changes cannot be applied, and all its later changes wait too. %s", obstacle),
							  "Run that site's migration here, too. The changes are then applied.");
	origin->next = NULL;
	return false;
}

List *
mlc_inbox_choose(bool *more)
{
	Inbox		inbox = {0};
	List	   *batches = NIL;
	int64		rows = 0;
	int64		bytes = 0;

	survey(&inbox);
	*more = true;
	for (int i = 0, idle = 0; idle < list_length(inbox.origins); i++)
	{
		InboxOrigin *origin = list_nth(inbox.origins, i % list_length(inbox.origins));

		idle++;
		if (!is_ready(&inbox, origin))
			continue;

		/*
		 * A former key is looked up in the table, which must have the batches
		 * before.
		 */
		if (origin->next->parts > 1 || origin->next->wire.rekeyed)
			return batches ? batches : list_make1(origin->next);
		if (batches != NIL && rows + origin->rows > GROUP_ROWS)
			return batches;
		batches = lappend(batches, origin->next);
		rows += origin->rows;
		bytes += origin->bytes;

		/* Notes may change who is a member. */
		if (origin->has_notes || bytes >= GROUP_BYTES || list_length(batches) >= GROUP_BATCHES)
			return batches;
		origin->applied.number++;
		origin->clock = origin->next->clock;
		look_at_next(origin);
		idle = 0;
	}
	*more = false;
	return batches;
}

MlcSiteBatch *
mlc_inbox_open(const char *origin, int64 number)
{
	InboxOrigin before = {.applied = {origin, number - 1}};

	look_at_next(&before);
	return before.next && mlc_site_wire_open(&before.next->wire, before.directory) == NULL ? before.next : NULL;
}

List *
mlc_inbox_read(MlcSiteBatch *batch, int part)
{
	SPITupleTable *found = mlc_site_query("SELECT changes FROM mlcache.site_batch"
										  " WHERE origin = $1 AND number = $2 AND part = $3 LIMIT 1",
										  "tii", batch->source.origin, batch->source.number, (int64) part);
	StringInfo	bytes;

	if (found->numvals == 0)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("part %d of batch " INT64_FORMAT " of site %s is missing",
						part, batch->source.number, batch->source.origin)));
	bytes = mlc_bytes_of(mlc_site_field(found, 0, 0));
	SPI_freetuptable(found);
	return mlc_site_wire_read(&batch->wire, bytes);
}
