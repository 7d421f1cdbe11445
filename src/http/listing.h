/*-------------------------------------------------------------------------
 *
 * http/listing.h
 *	  The keys that a CDN is told in place of a purge of everything.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_LISTING_H
#define MLC_HTTP_LISTING_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "http/provider.h"
#include "rule/rule.h"

#define MLC_LISTING_PREFIX "mlcache.listing"

/* A statement that changes fewer rows is not worth a look at the servers. */
#define MLC_LISTING_MANY_ROWS 100

/*
 * A logical message begins with this.  Keys follow, each ended by a NUL.  They are
 * all that the transaction's purge of the rule concerns on that server.
 */
typedef struct MlcListingHead
{
	int64		secret;			/* that of MLC_RULE_FREE */
	Oid			serverid;
	int32		rule;			/* MLC_RULE_FREE: it is about the patterns */
} MlcListingHead;

/* Counts the rows that a statement has changed. */
extern void mlc_listing_statement_end(QueryDesc *query);

/* Can a statement concern HTTP caches now?  Not in pg_upgrade or an extension's script. */
extern bool mlc_listing_is_active(void);

/* The transaction purges the rule.  Reads no table, so DDL may be under way. */
extern void mlc_listing_purge(const MlcRule *rule);

/* The same for a rule that has just been stored, or is about to go; reads its table. */
extern void mlc_listing_attach(const MlcRule *rule);
extern void mlc_listing_detach(const MlcRule *rule);

/* The transaction invalidates a pattern. */
extern void mlc_listing_pattern(const char *glob, uint32 len);

/* Notes the keys that a table's rows have under the rule, before they lose them. */
extern void mlc_listing_read(const MlcRule *rule, Oid relid);

/* A statement has changed so many rows of the table.  Warns if they are too many. */
extern void mlc_listing_count(Oid relid, uint64 rows);

/* From here on, keys of types that users define may be spelled otherwise. */
extern void mlc_listing_types_changed(void);

/*
 * All that the transaction has written is the removal of rows whose keys were read.
 * Unless it writes more, the rows that remain need no purge.
 */
extern void mlc_listing_only_removes(void);

/* Reads the tables of rules that have been purged since the last call, and warns. */
extern void mlc_listing_review(void);

/* Reads them for the last time, and writes the messages.  Before a commit or PREPARE. */
extern void mlc_listing_write(bool prepare);

/* Warns that a CDN will be emptied, for a reason that is a sentence. */
extern void mlc_listing_warn(const MlcHttpServer *server, const char *reason);

/* The CDNs (MlcHttpServer) that this database purges for the rule, or for any if NULL. */
extern List *mlc_listing_cdns(const MlcRule *rule);

#endif							/* MLC_HTTP_LISTING_H */
