/*-------------------------------------------------------------------------
 *
 * http/position.h
 *	  Up to where in WAL an HTTP cache has been purged, kept over restarts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_POSITION_H
#define MLC_HTTP_POSITION_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "http/provider.h"

/* Tells apart what a position is good for: this url, system and timeline. */
extern uint64 mlc_position_identity(const MlcHttpServer *server);

/* Returns InvalidXLogRecPtr where none was saved under this identity. */
extern XLogRecPtr mlc_position_read(Oid serverid, uint64 identity);
extern void mlc_position_save(Oid serverid, uint64 identity, XLogRecPtr lsn);
extern void mlc_position_forget(Oid serverid);

/* A later position for the next relay, which holds only together with a text of keys. */
extern void mlc_position_hand_over(Oid serverid, uint64 identity, XLogRecPtr lsn, const char *keys);

/* Returns that text once, and sets *lsn.  NULL: there is none, or it is damaged. */
extern char *mlc_position_take_over(Oid serverid, uint64 identity, XLogRecPtr *lsn);

#endif							/* MLC_HTTP_POSITION_H */
