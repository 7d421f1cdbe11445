/*-------------------------------------------------------------------------
 *
 * delivery/decode/oversize.c
 *	  Passes over a record of WAL that is too long to be read into memory.
 *
 * Under REPLICA IDENTITY FULL, the record of an update or deletion holds the whole old row with
 * all its TOAST, up to a gigabyte.  PostgreSQL's reader would keep two copies of it.  So only its
 * headers are read here, and decoding gets an update to an empty row in its place, which cuts the
 * table off (large.c).  access/xlogrecord.h has the format.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/htup_details.h"
#include "access/xlog_internal.h"
#include "base/compat.h"
#include "base/fault.h"
#include "delivery/decode/large.h"
#include "delivery/decode/oversize.h"
#include "miscadmin.h"

#define HEAD_BYTES 1024			/* hold the headers of any record */

typedef struct OversizeHead
{
	XLogRecord	record;
	MlcRelFile	file;
	TransactionId top;
} OversizeHead;

bool
mlc_oversize_continues(const char *page, XLogRecPtr page_start, XLogRecPtr start)
{
	const		XLogPageHeaderData *header = (const XLogPageHeaderData *) page;

	return (header->xlp_info & XLP_FIRST_IS_CONTRECORD) && header->xlp_pageaddr == page_start && start < page_start &&
		header->xlp_rem_len > mlc_large_row_limit() && !MLC_FAULT_SKIP("large-record");
}

/* Copies the first bytes of the record, and finds its end by the headers of its pages. */
static MlcOversizeResult
walk(XLogReaderState *reader, XLogRecPtr start, XLogPageReadCB read_page, char *head, XLogRecPtr *end)
{
	PGAlignedXLogBlock page;
	XLogPageHeader header = (XLogPageHeader) page.data;
	XLogRecPtr	page_start = start - start % XLOG_BLCKSZ;
	uint32		total = 0;
	uint32		done = 0;

	do
	{
		uint32		offset;
		uint32		part;
		int			have = read_page(reader, page_start, SizeOfXLogShortPHD, start, page.data);

		CHECK_FOR_INTERRUPTS();
		if (have < 0)
			return MLC_OVERSIZE_NOT_YET;
		offset = Max(XLogPageHeaderSize(header), done == 0 ? start % XLOG_BLCKSZ : 0);
		if (done == 0)
			memcpy(&total, page.data + offset, sizeof(total));
		else if (!(header->xlp_info & XLP_FIRST_IS_CONTRECORD) || header->xlp_rem_len != total - done)
			return MLC_OVERSIZE_MUST_READ;
		part = Min(total - done, XLOG_BLCKSZ - offset);
		if (offset + part > (uint32) have)
			return MLC_OVERSIZE_NOT_YET;
		if (done < HEAD_BYTES)
			memcpy(head + done, page.data + offset, Min(part, HEAD_BYTES - done));
		done += part;
		*end = page_start + MAXALIGN(offset + part);
		page_start += XLOG_BLCKSZ;
	} while (done < total);
	return MLC_OVERSIZE_PASSED;
}

/* Returns what follows the header of a block, whose id has been read. */
static const char *
read_block_header(const char *at, MlcRelFile * file)
{
	uint8		flags = *at;

	at += SizeOfXLogRecordBlockHeader - 1;
	if (flags & BKPBLOCK_HAS_IMAGE)
	{
		uint8		info = at[offsetof(XLogRecordBlockImageHeader, bimg_info)];

		at += SizeOfXLogRecordBlockImageHeader;
		if (BKPIMAGE_COMPRESSED(info) && (info & BKPIMAGE_HAS_HOLE))
			at += SizeOfXLogRecordBlockCompressHeader;
	}
	if (!(flags & BKPBLOCK_SAME_REL))
	{
		memcpy(file, at, sizeof(MlcRelFile));
		at += sizeof(MlcRelFile);
	}
	return at + sizeof(BlockNumber);
}

/* False: it is no update or deletion.  Block 0 of these is in the table, however many follow. */
static bool
read_head(const char *at, OversizeHead *head)
{
	uint8		op;
	MlcRelFile	other;

	memcpy(&head->record, at, SizeOfXLogRecord);
	op = head->record.xl_info & XLOG_HEAP_OPMASK;
	at += SizeOfXLogRecord;
	if (head->record.xl_rmid != RM_HEAP_ID || *at != 0 ||
		(op != XLOG_HEAP_DELETE && op != XLOG_HEAP_UPDATE && op != XLOG_HEAP_HOT_UPDATE))
		return false;
	at = read_block_header(at + 1, &head->file);
	for (int id = 1; id <= XLR_MAX_BLOCK_ID; id++)
	{
		if (*at == id)
			at = read_block_header(at + 1, &other);
	}
	if ((uint8) *at == XLR_BLOCK_ID_ORIGIN)
		at += 1 + sizeof(MlcOriginId);
	if ((uint8) *at == XLR_BLOCK_ID_TOPLEVEL_XID)
	{
		memcpy(&head->top, at + 1, sizeof(TransactionId));
		at += 1 + sizeof(TransactionId);
	}
	return (uint8) *at == XLR_BLOCK_ID_DATA_LONG;
}

/* The result is in the current context.  PostgreSQL 19 ignores an update that has no new row. */
static DecodedXLogRecord *
make_stand_in(XLogReaderState *reader, const OversizeHead *head, XLogRecPtr start)
{
	static const XLogRecordBlockHeader block = {.fork_flags = BKPBLOCK_HAS_DATA,.data_length = SizeOfHeapHeader};
	static const BlockNumber number = 0;
	static const xl_heap_header row = {.t_hoff = SizeofHeapTupleHeader};
	static const xl_heap_update update = {.flags = XLH_UPDATE_CONTAINS_NEW_TUPLE};
	StringInfo	bytes = makeStringInfo();
	DecodedXLogRecord *decoded;
	XLogRecord *record;
	char	   *error;

	appendBinaryStringInfo(bytes, (const char *) &head->record, SizeOfXLogRecord);
	appendBinaryStringInfo(bytes, (const char *) &block, SizeOfXLogRecordBlockHeader);
	appendBinaryStringInfo(bytes, (const char *) &head->file, sizeof(MlcRelFile));
	appendBinaryStringInfo(bytes, (const char *) &number, sizeof(BlockNumber));
	appendStringInfoChar(bytes, (char) XLR_BLOCK_ID_TOPLEVEL_XID);
	appendBinaryStringInfo(bytes, (const char *) &head->top, sizeof(TransactionId));
	appendStringInfoChar(bytes, (char) XLR_BLOCK_ID_DATA_SHORT);
	appendStringInfoChar(bytes, SizeOfHeapUpdate);
	appendBinaryStringInfo(bytes, (const char *) &row, SizeOfHeapHeader);
	appendBinaryStringInfo(bytes, (const char *) &update, SizeOfHeapUpdate);
	record = (XLogRecord *) bytes->data;
	record->xl_tot_len = bytes->len;
	record->xl_info = MLC_FAULT_SKIP("large-stand-in") ? XLOG_HEAP_LOCK : XLOG_HEAP_UPDATE;
	decoded = palloc0(DecodeXLogRecordRequiredSpace(bytes->len));
	if (!DecodeXLogRecord(reader, decoded, record, start, &error))
		elog(ERROR, "could not make a stand-in for WAL at %X/%X: %s", LSN_FORMAT_ARGS(start), error);
	pfree(bytes->data);
	pfree(bytes);
	return decoded;
}

MlcOversizeResult
mlc_oversize_pass(XLogReaderState *reader, XLogRecPtr start, XLogPageReadCB read_page)
{
	char		bytes[HEAD_BYTES] = {0};
	OversizeHead head = {0};
	XLogRecPtr	end;
	MlcOversizeResult result = walk(reader, start, read_page, bytes, &end);

	if (result != MLC_OVERSIZE_PASSED)
		return result;
	if (!read_head(bytes, &head))
		return MLC_OVERSIZE_MUST_READ;
	reader->record = make_stand_in(reader, &head, start);
	reader->ReadRecPtr = start;
	reader->EndRecPtr = end;
	return MLC_OVERSIZE_PASSED;
}
