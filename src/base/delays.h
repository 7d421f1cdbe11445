/*-------------------------------------------------------------------------
 *
 * base/delays.h
 *	  The settings of the action "delete".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_DELAYS_H
#define MLC_BASE_DELAYS_H

#include "postgres.h"

#define MLC_MAX_DELAYS 8

typedef struct MlcDelays
{
	int			n;
	int			ms[MLC_MAX_DELAYS]; /* ascending */
} MlcDelays;

extern MlcDelays mlc_delete_delays;
extern char *mlc_confirm_template;

extern void mlc_delays_define(void);

#endif							/* MLC_BASE_DELAYS_H */
