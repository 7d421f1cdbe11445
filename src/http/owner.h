/*-------------------------------------------------------------------------
 *
 * http/owner.h
 *	  Whose HTTP cache a url is: this database's, or that of its original.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_OWNER_H
#define MLC_HTTP_OWNER_H

#include "postgres.h"

#include "http/provider.h"

/* These three need a transaction. */
extern bool mlc_owner_is_other(const char *url);

/* Makes it this database's; unless by force, only if nobody has had it. */
extern void mlc_owner_claim(const char *url, bool force);

/* The same, but leaves it to the original of this database, with a warning. */
extern void mlc_owner_renounce(const MlcHttpServer *server, bool force);

/* Sentences on a cache that is another's, and what to type. */
extern const char *const mlc_owner_detail;
extern char *mlc_owner_advice(const MlcHttpServer *server);

/*
 * The relay notes that a Redis has accepted this data directory or has refused it,
 * or forgets that.  A refusal counts only where nothing is noted yet.
 */
extern void mlc_owner_note_directory(bool accepted);
extern void mlc_owner_forget_directory(void);

/* Was it refused, or is it a copy of the one that was last accepted? */
extern bool mlc_owner_directory_is_copy(void);

#endif							/* MLC_HTTP_OWNER_H */
