/*-------------------------------------------------------------------------
 *
 * delivery/deliver/shape.h
 *	  Tells a server what the keys of this database's rules look like.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SHAPE_H
#define MLC_DELIVER_SHAPE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/* Appends the shape of a template as mlc_shape takes it.  Without a table, a column may be anything. */
extern void mlc_shape_add(MlcCommand *cmd, const MlcTemplate *template, Oid relid);

/*
 * These tell the server of all rules, or of one that may be gone.  They read
 * the catalogs and wait for the replies.  False: the target is down.
 */
extern bool mlc_shape_tell_all(MlcTarget *target);
extern bool mlc_shape_tell(MlcTarget *target, int32 id);

/*
 * May the server hold values that release 1.0 wrote in another encoding than
 * UTF-8?  It must then be purged before mlc_shape_tell_all(), which records
 * that it holds none.
 */
extern bool mlc_shape_is_unconverted(MlcTarget *target);

#endif							/* MLC_DELIVER_SHAPE_H */
