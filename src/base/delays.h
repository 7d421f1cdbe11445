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
extern int	mlc_delete_late_after;	/* ms; 0: off */
extern int	mlc_delete_max_lag; /* ms */
extern char *mlc_confirm_template;

extern void mlc_delays_define(void);

static inline int
mlc_delays_last(void)
{
	return mlc_delete_delays.n > 0 ? mlc_delete_delays.ms[mlc_delete_delays.n - 1] : 0;
}

/* Does a late standby or transaction cause one more deletion? */
static inline bool
mlc_delays_await_readers(void)
{
	return mlc_delete_delays.n > 0 && mlc_delete_max_lag > 0;
}

#endif							/* MLC_BASE_DELAYS_H */
