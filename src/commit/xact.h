/*-------------------------------------------------------------------------
 *
 * commit/xact.h
 *	  The dirty set of a transaction, and what happens with it at the end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_XACT_H
#define MLC_COMMIT_XACT_H

#include "postgres.h"

#include "access/xact.h"
#include "model/event.h"
#include "rule/rule.h"

/* From _PG_init only. */
extern void mlc_xact_init(void);

/* Puts the keys of strong rules under quarantine, and writes the dirty set into WAL. */
extern void mlc_xact_before_commit(bool prepare);

/* Ends the quarantine, and after a commit wakes the relay. */
extern void mlc_xact_end(XactEvent event);

extern void mlc_xact_end_subxact(bool committed);

/*
 * Notes that this transaction changed the rule's table, so that its message
 * speaks for the rule even without a key.  ERROR 25000 when the message has
 * been written already (a trigger that fires while the transaction commits).
 */
extern void mlc_xact_touch(const MlcRule *rule);

/*
 * Adds a key.  A later event for the same key replaces an earlier one, unless
 * a savepoint between them is rolled back.  Past mlcache.capture_work_mem the
 * rule is purged as a whole instead.  row: what a strong commit may write
 * through, or NULL.  Copies.
 */
extern void mlc_xact_add(const MlcRule *rule, MlcOp op,
						 const char *key, uint32 keylen,
						 const char *row, uint32 rowlen);

/*
 * The cheap way for the key of an inserted row, once the transaction has turned
 * out to be a bulk load.  False: the key needs mlc_xact_add().
 */
extern bool mlc_xact_add_loaded(const MlcRule *rule, const char *key, uint32 keylen);

/* Purges the rule as a whole when the transaction commits. */
extern void mlc_xact_add_all(const MlcRule *rule);

/* Does the key have an event in this transaction?  If so, sets *op. */
extern bool mlc_xact_last_op(const MlcRule *rule, const char *key, uint32 keylen,
							 MlcOp *op);

/*
 * Has the commit empty L1 and close the servers of a rule (with MLC_RULE_FREE
 * all of them) until the relay has caught up.  The commit fails if it cannot.
 */
extern void mlc_xact_close_servers(int32 rule);

/* The same for the keys of one rule, even a disabled one.  The commit only warns if it cannot. */
extern void mlc_xact_close_keys(int32 rule);

/*
 * Adds what was called for a key of no rule, a tag or a pattern.  body: of ops
 * that carry one, else NULL.  Copies.  ERROR 54000 past
 * mlcache.capture_work_mem.
 */
extern void mlc_xact_add_free(MlcOp op, const char *key, uint32 keylen,
							  const char *body, uint32 bodylen);

/* The end of this session's last commit record; InvalidXLogRecPtr: none. */
extern XLogRecPtr mlc_xact_last_commit(void);

/*
 * Writes a message that deletes this free key when the transaction commits: the way
 * of every commit to the servers, and nowhere else.  rule is that of free keys.
 */
extern void mlc_xact_probe(const MlcRule *rule, const char *key);

/* Asks for the relay to be started or woken once this transaction commits. */
extern void mlc_xact_wake_at_commit(void);

/* Refuses PREPARE TRANSACTION after that. */
extern void mlc_xact_check_prepare(void);

/* Keeps the relay of this database from retiring until this one ends. */
extern void mlc_xact_hold_relay(MlcRelayShared *relay);

#endif							/* MLC_COMMIT_XACT_H */
