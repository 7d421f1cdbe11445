/*-------------------------------------------------------------------------
 *
 * delivery/decode/expiring.c
 *	  Free keys that a late relay lets expire before it has read the touch that saves them.
 *
 * A ttl runs from the commit.  So while the relay lags, it keeps a copy of each set that has
 * one, and delivers the value again for a touch that was committed in time.  Whatever else may
 * have ended the value drops the copy.  A missing copy costs a miss and no more, so all are
 * dropped when they outgrow mlcache.relay_work_mem.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/guc.h"
#include "delivery/decode/expiring.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define LATE 100				/* ms of lag from which copies are made */
#define MARGIN 1000				/* ms that a batch may take to reach Redis */

/* A touch moves a copy's time of commit, so that its own ttl ends when that of the touch does. */
static MlcBatch *copies = NULL;
static MlcVersion last_tag;		/* of the last removal by any tag */

void
mlc_expiring_reset(void)
{
	if (copies && copies->nevents > 0)
		mlc_batch_reset(copies);
	last_tag.tli = last_tag.lsn = 0;
}

static void
add_set(MlcBatch *batch, MlcRelayRule *rule, const MlcEvent *of, const char *body, uint32 bodylen, MlcVersion version, TimestampTz committed)
{
	MlcBatchEvent *added = mlc_batch_add(batch, rule, MLC_OP_SET, of->key, of->keylen, body, bodylen, version);

	if (added)
		added->committed = committed;
}

/* Returns whether the copy is still of use. */
static bool
touch(MlcBatch *batch, MlcRelayRule *rule, MlcBatchEvent *copy, const MlcEvent *event, int64 ttl, MlcVersion version, TimestampTz committed)
{
	MlcBody		body;
	bool		expiring;

	if (!mlc_event_body_open(&body, copy->payload, copy->payloadlen) ||
		committed >= TimestampTzPlusMilliseconds(copy->committed, body.ttl) ||
		(body.ntags > 0 && mlc_version_compare(last_tag, copy->version) > 0))
		return false;
	expiring = mlc_batch_time_left(copy, body.ttl) < MARGIN;
	copy->committed = ttl == 0 ? 0 : TimestampTzPlusMilliseconds(committed, ttl - body.ttl);

	/*
	 * It comes just before the transaction, so that all of its events apply
	 * to it.
	 */
	version.lsn--;
	if (expiring)
		add_set(batch, rule, event, copy->payload, copy->payloadlen, version, copy->committed);
	return ttl != 0;
}

void
mlc_expiring_note(MlcBatch *batch, MlcRelayRule *rule, const MlcEvent *event, MlcVersion version, TimestampTz committed)
{
	MlcBatchEvent *copy;
	MlcBody		body;
	bool		has_body;

	if (event->op == MLC_OP_PATTERN)
		mlc_expiring_reset();
	else if (event->op == MLC_OP_TAG)
		last_tag = version;
	if (rule->id != MLC_RULE_FREE || event->op == MLC_OP_TAG)
		return;
	if (copies == NULL)
		copies = mlc_batch_create(TopMemoryContext, "expiring");
	has_body = mlc_event_has_body(event->op) && mlc_event_body_open(&body, event->payload, event->payloadlen);
	if (has_body && event->op == MLC_OP_SET && body.ttl > 0 && TimestampDifferenceExceeds(committed, GetCurrentTimestamp(), LATE))
	{
		if (copies->bytes > (Size) mlc_relay_work_mem * 1024)
			mlc_expiring_reset();
		add_set(copies, rule, event, event->payload, event->payloadlen, version, committed);
	}
	else if ((copy = mlc_batch_find(copies, rule, MLC_OP_SET, event->key, event->keylen)) != NULL && copy->op == MLC_OP_SET &&
			 !(has_body && event->op == MLC_OP_TOUCH && touch(batch, rule, copy, event, body.ttl, version, committed)))
		copy->op = MLC_OP_DELETE;
}
