/*-------------------------------------------------------------------------
 *
 * rule/temporary.h
 *	  Whether the session has temporary objects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_TEMPORARY_H
#define MLC_RULE_TEMPORARY_H

#include "postgres.h"

/* Needs a transaction. */
extern bool mlc_temporary_objects_exist(void);

#endif							/* MLC_RULE_TEMPORARY_H */
