/*-------------------------------------------------------------------------
 *
 * record/always.h
 *	  Runs every statement under a recording, for test/pgsuite.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_ALWAYS_H
#define MLC_RECORD_ALWAYS_H

/* From _PG_init only, after all other hooks.  Does nothing but in a test build. */
extern void mlc_record_always_init(void);

#endif							/* MLC_RECORD_ALWAYS_H */
