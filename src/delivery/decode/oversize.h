/*-------------------------------------------------------------------------
 *
 * delivery/decode/oversize.h
 *	  Passes over a record of WAL that is too long to be read into memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_OVERSIZE_H
#define MLC_DECODE_OVERSIZE_H

#include "postgres.h"

#include "access/xlogreader.h"

/* For the reader of pages: does this one go on with such a record, which begins at start? */
extern bool mlc_oversize_continues(const char *page, XLogRecPtr page_start, XLogRecPtr start);

typedef enum MlcOversizeResult
{
	MLC_OVERSIZE_PASSED,		/* the reader holds a stand-in, and ends
								 * behind it */
	MLC_OVERSIZE_NOT_YET,		/* its end is not flushed */
	MLC_OVERSIZE_MUST_READ		/* it is no row, or was never finished */
} MlcOversizeResult;

/* Once the stand-in is decoded, the caller must have the reader begin anew at its end. */
extern MlcOversizeResult mlc_oversize_pass(XLogReaderState *reader, XLogRecPtr start, XLogPageReadCB read_page);

#endif							/* MLC_DECODE_OVERSIZE_H */
