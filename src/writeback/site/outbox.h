/*-------------------------------------------------------------------------
 *
 * writeback/site/outbox.h
 *	  Notes what this site writes, until it is sealed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_OUTBOX_H
#define MLC_SITE_OUTBOX_H

#include "postgres.h"

#include "commands/trigger.h"
#include "writeback/site/table.h"

/*
 * The column "event" of mlcache.site_outbox.  The detail of an update is a series
 * of column names, each with the amount that was added, or NULL if it was assigned.
 * That of a delete is the row, as JSON.  That of a restatement is the name of a column,
 * or NULL for the whole row.
 */
#define MLC_OUTBOX_UPDATE	'u'
#define MLC_OUTBOX_DELETE	'd'
#define MLC_OUTBOX_INSERT	'i'
#define MLC_OUTBOX_ENSURE	'e' /* inserted ON CONFLICT DO NOTHING */
#define MLC_OUTBOX_UPSERT	'a' /* inserted in place of an update */
#define MLC_OUTBOX_SEND		's' /* unchanged, but to be sent as a new row */
#define MLC_OUTBOX_FILL		'f' /* updated by the transaction that added the
								 * column */
#define MLC_OUTBOX_RESTATE	'r'

/*
 * After its first few entries a transaction counts as large, and writes these letters
 * in upper case, except for restatements.  Returns the event of such a column.
 */
static inline char
mlc_outbox_event(Datum column)
{
	return (char) pg_ascii_tolower(DatumGetChar(column));
}

/* The innermost statement that is firing its AFTER triggers, or NULL. */
extern PlannedStmt *mlc_outbox_finishing;

/* The body of the trigger, for rows and for TRUNCATE. */
extern void mlc_outbox_trigger(TriggerData *trigger, FmgrInfo *function);

/* Notes an event for each row of a locked table or partition; returns how many. */
extern int64 mlc_outbox_note_all(Relation relation, char event);

/* Puts back an entry that has got another key. */
extern void mlc_outbox_renote(MlcSiteTable *table, StringInfo key, char event, StringInfo detail, int64 stamp);

/* Has the next batch send a row as a new one, if it is there.  key is as in MlcSiteRow. */
extern void mlc_outbox_send(MlcSiteTable *table, StringInfo key);

/*
 * Has the next batch say what a column holds by then; with NULL, what the row holds or
 * that it is missing.  The other sites take that over; see writeback/site/restate.c.
 */
extern void mlc_outbox_restate(MlcSiteTable *table, StringInfo key, const char *column);

/* Raises ERROR 55000 if this site was given up, unless the write was acknowledged before. */
extern void mlc_outbox_require_member(void);

/*
 * Runs work that writes what other sites have written.  Nothing is noted, and as in
 * logical replication ordinary triggers and foreign keys do not fire.
 */
extern void mlc_outbox_bypass(void (*work) (void *), void *argument);

#endif							/* MLC_SITE_OUTBOX_H */
