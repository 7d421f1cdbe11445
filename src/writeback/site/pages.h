/*-------------------------------------------------------------------------
 *
 * writeback/site/pages.h
 *	  Knows which pages of the outbox may hold entries.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_PAGES_H
#define MLC_SITE_PAGES_H

#include "postgres.h"

#include "storage/itemptr.h"

/* In place of the outbox in a FROM clause.  $1 is the result of mlc_pages_in_use(). */
#define MLC_OUTBOX_IN_USE \
	"(SELECT o.* FROM string_to_table($1, ' ') r, LATERAL (SELECT ctid, xmin, * FROM mlcache.site_outbox" \
	" WHERE ctid >= split_part(r, '-', 1)::tid AND ctid < split_part(r, '-', 2)::tid OFFSET 0) o) outbox"

/* From _PG_init. */
extern void mlc_pages_init(void);

/* Call it after inserting an entry. */
extern void mlc_pages_note_insert(ItemPointer tid);

/* For the flusher, in a transaction that has removed no entry: finds the pages that are empty. */
extern void mlc_pages_survey(void);

/* The ranges that hold all entries which are committed by now, or our own. */
extern char *mlc_pages_in_use(void);

#endif							/* MLC_SITE_PAGES_H */
