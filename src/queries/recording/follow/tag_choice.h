/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/tag_choice.h
 *	  Chooses the tags that a recording gets for a scan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_TAG_CHOICE_H
#define MLC_FOLLOW_TAG_CHOICE_H

#include "postgres.h"

#include "queries/recording/depend/recording.h"
#include "queries/recording/follow/returned_rows.h"

/*
 * Makes the recording's tags cover all that the scan has read so far.  "rows" may be NULL.
 * *choices is NIL at first, and remembers what was added, in the current context.
 */
extern void mlc_tag_choice_add(MlcRecording *recording, MlcReadScan *scan,
							   const MlcReadRows *rows, List **choices);

#endif							/* MLC_FOLLOW_TAG_CHOICE_H */
