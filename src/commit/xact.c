/*-------------------------------------------------------------------------
 *
 * commit/xact.c
 *	  What happens with the dirty set of a transaction at its end.
 *
 * At PRE_COMMIT and PRE_PREPARE the last event of every key goes into WAL as
 * transactional logical messages: durable exactly when the transaction is,
 * met by the relay in commit order.  Keys of strong rules are put under
 * quarantine (commit/strong.c), for which the servers have that time.  At
 * COMMIT that ends, and the relay is woken through its latch; nothing there
 * may fail, wait or allocate.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/atomic.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/message.h"
#include "commit/concern.h"
#include "commit/dirty.h"
#include "commit/strong.h"
#include "commit/xact.h"
#include "lock/barrier.h"
#include "lock/held.h"
#include "miscadmin.h"
#include "read/free.h"
#include "read/read.h"
#include "rule/disabled.h"
#include "rule/objects.h"
#include "rule/succession.h"
#include "utils/memutils.h"

/* A message is cut where it grows past this. */
#define MESSAGE_SIZE (256 * 1024)

/* The relay's doze ends at each multiple of this in WAL, since a change waits for all that is unread. */
#define DOZE_WAL (128 * 1024)

static MlcDirtySet *dirty = NULL;
static List *closing = NIL;		/* ids of rules whose servers are to be closed */
static List *disabling = NIL;	/* and of those whose keys are */
static List *purged = NIL;		/* ids of rules and documents that lose all
								 * entries */
static bool wake_wanted = false;
static MlcRelayShared *held = NULL; /* the relay, for attach() */
static XLogRecPtr last_commit = InvalidXLogRecPtr;

static void
check_not_written(void)
{
	if (mlc_commit_is_logged)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_STATE),
				 errmsg("cannot change a cached table while the transaction commits"),
				 errdetail("The keys of this transaction have been written to WAL already."),
				 errhint("Make the trigger fire before the transaction commits.")));
}

/* To add to; the first call of a transaction makes it. */
static MlcDirtySet *
need_set(void)
{
	check_not_written();
	mlc_commit_has_work = true;
	if (dirty == NULL)
		dirty = mlc_dirty_begin();
	mlc_concern_note(MLC_CONCERN_KEYS);
	return dirty;
}

void
mlc_xact_touch(const MlcRule *rule)
{
	(void) mlc_dirty_touch(need_set(), rule);
}

void
mlc_xact_add(const MlcRule *rule, MlcOp op, const char *key, uint32 keylen,
			 const char *row, uint32 rowlen)
{
	mlc_dirty_add(need_set(), rule, op, key, keylen, row, rowlen);
}

bool
mlc_xact_add_loaded(const MlcRule *rule, const char *key, uint32 keylen)
{
	return mlc_dirty_add_loaded(need_set(), rule, key, keylen);
}

bool
mlc_xact_last_op(const MlcRule *rule, const char *key, uint32 keylen, MlcOp *op)
{
	MlcDirtyKey *event = mlc_dirty_last(need_set(), rule, key, keylen);

	if (event)
		*op = event->op;
	return event != NULL;
}

void
mlc_xact_add_all(const MlcRule *rule)
{
	MemoryContext old = MemoryContextSwitchTo(need_set()->context);

	purged = list_append_unique_int(purged, rule->document ? rule->document : rule->id);
	MemoryContextSwitchTo(old);
	mlc_dirty_add_all(dirty, rule);
}

/* Their entries may have columns that no right is checked for after this commit. */
static void
close_purged(void)
{
	ListCell   *lc;

	foreach(lc, purged)
	{
		MlcRule    *rule = mlc_rule_by_id(lfirst_int(lc));

		if (rule)
			mlc_succession_rule_stored(rule);
	}
}

void
mlc_xact_close_servers(int32 rule)
{
	MemoryContext old = MemoryContextSwitchTo(need_set()->context);

	closing = lappend_int(closing, rule);
	MemoryContextSwitchTo(old);
}

void
mlc_xact_close_keys(int32 rule)
{
	MemoryContext old = MemoryContextSwitchTo(need_set()->context);

	disabling = lappend_int(disabling, rule);
	MemoryContextSwitchTo(old);
}

void
mlc_xact_add_free(MlcOp op, const char *key, uint32 keylen,
				  const char *body, uint32 bodylen)
{
	MlcDirtySet *set = need_set();
	MlcRule    *rule = mlc_rule_by_id(MLC_RULE_FREE);

	if (rule == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the row of mlcache.rule that stands for free keys is missing"),
				 errhint("DROP EXTENSION mlcache; CREATE EXTENSION mlcache;")));
	mlc_dirty_add_free(set, rule, op, key, keylen, body, bodylen);
	if (op == MLC_OP_TAG)
		mlc_barrier_note_tag(key, keylen);
	else if (op != MLC_OP_TOUCH)
		mlc_barrier_note_key(op == MLC_OP_PATTERN ? NULL : key, keylen);
}

/* The place of free keys in the set; -1: they have none. */
static int
free_rule(void)
{
	for (int i = 0; dirty && i < dirty->nrules; i++)
		if (dirty->rules[i].id == MLC_RULE_FREE)
			return i;
	return -1;
}

/* For mlc_free_pending: what this transaction has made of a free key. */
static bool
pending(const char *key, uint32 keylen, text * *value)
{
	int			ruleno = free_rule();

	*value = NULL;
	return ruleno >= 0 && mlc_dirty_pending(dirty, ruleno, key, keylen, value);
}

/* For mlc_free_is_writing. */
static bool
is_writing(void)
{
	return free_rule() >= 0;
}

static void
flush_message(StringInfo message)
{
	mlc_message_write(MLC_MESSAGE_PREFIX, message->data, message->len);
	resetStringInfo(message);
	mlc_event_message_begin(message);
}

/* Writes one section, or several where a message would grow too long. */
static void
write_rule(MlcDirtySet *set, int ruleno, StringInfo message)
{
	MlcDirtyRule *rule = &set->rules[ruleno];
	MlcDirtyKey *event = rule->all ? NULL : mlc_dirty_next(set, ruleno, NULL);
	StringInfoData keys;
	MlcMessageSection section;

	section.rule = rule->id;
	section.secret = rule->secret;
	section.flags = rule->all ? MLC_MESSAGE_ALL : 0;
	initStringInfo(&keys);
	do
	{
		section.nkeys = 0;
		resetStringInfo(&keys);
		for (; event && keys.len < MESSAGE_SIZE;
			 event = mlc_dirty_next(set, ruleno, event))
		{
			if (mlc_dirty_is_overtaken(set, event))
				mlc_event_message_key(&keys, MLC_OP_DELETE, event->key,
									  event->keylen);
			else if (event->body && mlc_event_has_body(event->op))
				mlc_event_message_body(&keys, event->op, event->key,
									   event->keylen, event->body,
									   event->bodylen);
			else
				mlc_event_message_key(&keys, event->op, event->key,
									  event->keylen);
			section.nkeys++;
		}
		mlc_event_message_section(message, &section);
		appendBinaryStringInfo(message, keys.data, keys.len);
		if (message->len > MESSAGE_SIZE)
			flush_message(message);
	} while (event);
	pfree(keys.data);
}

static void
write_run(const MlcDirtyRule *rule, const MlcDirtyRun *run, StringInfo message)
{
	MlcMessageSection section = {.rule = rule->id,.secret = rule->secret,.nkeys = run->nkeys};

	if (rule->all)
		return;
	mlc_event_message_section(message, &section);
	appendBinaryStringInfo(message, run->keys.data, run->keys.len);
	if (message->len > MESSAGE_SIZE)
		flush_message(message);
}

static void
write_messages(void)
{
	StringInfoData message;
	int			empty;

	if (dirty == NULL || dirty->nrules == 0)
		return;
	MLC_FAULT("capture-before-message");
	initStringInfo(&message);
	mlc_event_message_begin(&message);
	empty = message.len;
	for (int i = 0; i < dirty->nrules; i++)
		write_rule(dirty, i, &message);
	for (int i = 0; i < dirty->nruns; i++)
		write_run(&dirty->rules[dirty->runs[i].rule], &dirty->runs[i], &message);
	if (message.len > empty)
		flush_message(&message);
	pfree(message.data);
}

/* The keys of one strong rule, each once. */
static void
collect_strong(MlcDirtySet *set, int ruleno, MlcStrongRule *strong)
{
	MlcDirtyRule *rule = &set->rules[ruleno];

	memset(strong, 0, sizeof(*strong));
	strong->id = rule->id;
	strong->nservers = rule->nservers;
	strong->servers = rule->servers;
	strong->degrade = rule->degrade;
	strong->all = rule->all;
	for (int i = 0; i < set->nruns; i++)
		strong->all |= set->runs[i].rule == ruleno;
	if (strong->all)
		return;
	strong->keys = MemoryContextAllocHuge(set->context,
										  sizeof(MlcStrongKey) * Max(set->nkeys, 1));
	for (MlcDirtyKey *event = mlc_dirty_next(set, ruleno, NULL); event;
		 event = mlc_dirty_next(set, ruleno, event))
	{
		MlcStrongKey *key = &strong->keys[strong->nkeys++];

		key->key = event->key;
		key->len = event->keylen;
		key->payload = event->body;
		key->payloadlen = event->bodylen;
		key->ttl = rule->ttl;
	}
}

/* For mlc_xact_close_servers(), or else mlc_xact_close_keys(); false if there is no need any more. */
static bool
collect_closing(int32 id, bool servers_too, MlcStrongRule *strong)
{
	MlcRule    *rule = servers_too && mlc_disabled_spares(id) ? NULL : mlc_rule_by_id(id);

	mlc_concern_note_rule(id, MLC_CONCERN_RELAY);
	if (rule == NULL)
		return false;
	memset(strong, 0, sizeof(*strong));
	strong->id = id;
	strong->all = true;
	strong->servers_too = servers_too;
	strong->degrade = !servers_too;
	strong->nservers = rule->nservers;
	strong->servers = MemoryContextAlloc(dirty->context, sizeof(char *) * rule->nservers);
	for (int i = 0; i < rule->nservers; i++)
		strong->servers[i] = MemoryContextStrdup(dirty->context, rule->servers[i]);
	return true;
}

static void
quarantine(bool prepare)
{
	MlcStrongRule *strong;
	int			n = 0;
	ListCell   *lc;

	if (dirty == NULL)
		return;
	strong = MemoryContextAlloc(dirty->context, sizeof(MlcStrongRule) *
								(dirty->nrules + list_length(closing) + list_length(disabling)));
	foreach(lc, closing)
		n += collect_closing(lfirst_int(lc), true, &strong[n]);
	foreach(lc, disabling)
		n += collect_closing(lfirst_int(lc), false, &strong[n]);
	for (int i = 0; i < dirty->nrules; i++)
	{
		if (!dirty->rules[i].strong || mlc_disabled_spares(dirty->rules[i].id))
		{
			mlc_concern_note_rule(dirty->rules[i].id, MLC_CONCERN_RELAY);
			continue;
		}
		mlc_concern_note_rule(dirty->rules[i].id, MLC_CONCERN_KEYS);
		collect_strong(dirty, i, &strong[n]);
		if (strong[n].all || strong[n].nkeys > 0)
			n++;
	}
	if (n == 0)
	{
		mlc_concern_marked();
		return;
	}
	mlc_objects_require();
	mlc_strong_quarantine(strong, n, prepare);
}

/* Ends the marks of a commit. */
static void
release_commit(void)
{
	MlcVersion	version = {.lsn = XactLastCommitEnd};

	/* A standby has neither marks nor a timeline to insert on. */
	if (dirty == NULL || RecoveryInProgress())
		return;
	version.tli = GetWALInsertionTimeLine();
	if (mlc_strong_release(&version))
		mlc_concern_marked();
}

/*
 * Tells the relay how far WAL has to be read, and wakes it; what is in no
 * hurry does not shorten its nap, nor what concerns no cache its doze.  A transaction without an xid of its own may
 * have written a commit, too: COMMIT PREPARED.
 */
static void
notice_commit(bool hurry)
{
	MlcRelayShared *relay;
	XLogRecPtr	previous;

	if (XactLastCommitEnd == last_commit)
		return;
	last_commit = XactLastCommitEnd;
	relay = mlc_segment_my_relay();
	if (relay == NULL)
	{
		/*
		 * Just after a start the relay has no entry yet, while Redis still
		 * serves.
		 */
		mlc_read_note_commit(last_commit);
		return;
	}
	previous = pg_atomic_read_u64(&relay->want_lsn);
	mlc_atomic_raise(&relay->want_lsn, last_commit);

	/* The relay would have to flush this commit, only to find nothing in it. */
	if (!mlc_concern_any() && !wake_wanted && last_commit > GetFlushRecPtr(NULL))
		return;
	if (mlc_concern_is_none() && !wake_wanted)
	{
		mlc_segment_wake_from(relay, last_commit / DOZE_WAL > previous / DOZE_WAL ? MLC_SLEEP_DOZE : MLC_SLEEP_IDLE);
		return;
	}
	mlc_atomic_raise(&relay->due_lsn, last_commit);
	if (hurry)
	{
		mlc_read_note_commit(last_commit);
		mlc_atomic_raise(&relay->hurry_lsn, last_commit);
		mlc_segment_wake(relay);
	}
	else
		mlc_segment_wake_from(relay, MLC_SLEEP_DOZE);
}

void
mlc_xact_check_prepare(void)
{
	if (wake_wanted)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has attached or detached cache rules")));
}

void
mlc_xact_before_commit(bool prepare)
{
	MLC_ASSERT_ANNOUNCED(dirty != NULL);
	quarantine(prepare);
	write_messages();
	close_purged();
	mlc_strong_await();
}

pg_attribute_hot void
mlc_xact_end(XactEvent event)
{
	if (wake_wanted)
		mlc_barrier_note_tag(NULL, 0);	/* a rule by tag may be gone */
	if (dirty || wake_wanted)
		mlc_barrier_end(event == XACT_EVENT_PREPARE ? PG_UINT64_MAX : XactLastCommitEnd, mlc_held_or_fenced());
	if (event == XACT_EVENT_COMMIT)
	{
		MLC_FAULT("commit-before-invalidations");
		if (wake_wanted)
			mlc_segment_want_relay();
		release_commit();
		notice_commit(!mlc_concern_is_settled());
	}
	else if (event == XACT_EVENT_PREPARE)
		mlc_strong_prepared();
	else
		(void) mlc_strong_release(NULL);
	if (held)
		pg_atomic_fetch_sub_u32(&held->holds, 1);
	held = NULL;
	dirty = NULL;
	closing = disabling = purged = NIL;
	wake_wanted = false;
	mlc_rule_busy = 0;
}

void
mlc_xact_end_subxact(bool committed)
{
	if (dirty)
		(committed ? mlc_dirty_commit_level : mlc_dirty_abort_level) (dirty, GetCurrentTransactionNestLevel());
}

void
mlc_xact_probe(const MlcRule *rule, const char *key)
{
	MlcMessageSection section;
	StringInfoData message;

	section.rule = rule->id;
	section.secret = rule->secret;
	section.flags = 0;
	section.nkeys = 1;
	initStringInfo(&message);
	mlc_event_message_begin(&message);
	mlc_event_message_section(&message, &section);
	mlc_event_message_key(&message, MLC_OP_DELETE, key, strlen(key));
	mlc_message_write(MLC_PROBE_PREFIX, message.data, message.len);
	mlc_concern_note(MLC_CONCERN_RELAY);
	pfree(message.data);
}

XLogRecPtr
mlc_xact_last_commit(void)
{
	return XactLastCommitEnd;
}

void
mlc_xact_wake_at_commit(void)
{
	wake_wanted = mlc_commit_has_work = true;
}

void
mlc_xact_hold_relay(MlcRelayShared *relay)
{
	if (held)
		return;
	pg_atomic_fetch_add_u32(&relay->holds, 1);
	held = relay;
	mlc_commit_has_work = true;
}

void
mlc_xact_init(void)
{
	mlc_free_pending = pending;
	mlc_free_is_writing = is_writing;
}
