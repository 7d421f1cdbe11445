/*-------------------------------------------------------------------------
 *
 * ddl/capacity.h
 *	  Are there enough worker processes, replication slots and locks?
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_CAPACITY_H
#define MLC_DDL_CAPACITY_H

#include "postgres.h"

/* Has the database its slot, or is one free? */
extern bool mlc_capacity_has_slot(Oid dbid);

/* Does this database's relay run, or can it have a worker process? */
extern bool mlc_capacity_has_worker(void);

/* The lines to type, in the current context. */
extern char *mlc_capacity_more_slots(void);
extern char *mlc_capacity_more_workers(void);

/* For attach: WARNING 53400 if this database cannot get a relay. */
extern void mlc_capacity_warn(void);

/* Before ALTER EXTENSION UPDATE: raises 53400 if the lock table cannot hold what that locks. */
extern void mlc_capacity_check_update(void);

#endif							/* MLC_DDL_CAPACITY_H */
