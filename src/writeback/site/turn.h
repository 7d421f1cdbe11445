/*-------------------------------------------------------------------------
 *
 * writeback/site/turn.h
 *	  What the flusher does for a site.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_TURN_H
#define MLC_SITE_TURN_H

#include "postgres.h"

#include "writeback/merge/writer.h"

extern const MlcWriter mlc_site_writer;

#endif							/* MLC_SITE_TURN_H */
