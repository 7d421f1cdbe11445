/*-------------------------------------------------------------------------
 *
 * writeback/buffer/writer.h
 *	  The Redis servers as a source of batches for the flusher.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_WRITER_H
#define MLC_BUFFER_WRITER_H

#include "postgres.h"

#include "writeback/merge/writer.h"

extern const MlcWriter mlc_buffer_writer;

#endif							/* MLC_BUFFER_WRITER_H */
