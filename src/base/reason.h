/*-------------------------------------------------------------------------
 *
 * base/reason.h
 *	  Why a result is not cached.  base/reasonlist.h has the table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_REASON_H
#define MLC_BASE_REASON_H

#include "postgres.h"

typedef enum MlcReasonCode
{
	MLC_WHY_NONE,
#define MLC_REASON(code, kind, message, cure) code,
#include "base/reasonlist.h"
#undef MLC_REASON
} MlcReasonCode;

typedef enum MlcReasonKind
{
	MLC_REASON_EFFECT,			/* a hit would skip something */
	MLC_REASON_READER,			/* another session may get another result */
	MLC_REASON_UNFOLLOWED,		/* the result can change unnoticed */
	MLC_REASON_CIRCUMSTANCE,	/* the code that ran is not to blame */
	MLC_REASON_HARMLESS			/* likewise, and it needs no cure */
} MlcReasonKind;

/* NULL stands for no reason. */
typedef struct MlcReason
{
	MlcReasonCode code;
	const char *message;		/* with its arguments filled in */
} MlcReason;

/*
 * Takes a string for each %s of the code's message, and allocates in the current context.  A
 * reason without any is a constant, and needs no memory.  MLC_WHY_NONE gives NULL.
 */
extern const MlcReason *mlc_reason(MlcReasonCode code,...);
extern const MlcReason *mlc_reason_va(MlcReasonCode code, va_list arguments);

/* A copy that lasts as long as the context.  The reason may be NULL. */
extern const MlcReason *mlc_reason_copy(MemoryContext context, const MlcReason *reason);

/* The same reason with the function in which it arose, if code can be to blame for it. */
extern const MlcReason *mlc_reason_in_function(const MlcReason *reason, const char *function);

extern MlcReasonKind mlc_reason_kind(MlcReasonCode code);
extern const char *mlc_reason_cure(MlcReasonCode code);

#endif							/* MLC_BASE_REASON_H */
