/*-------------------------------------------------------------------------
 *
 * writeback/site/setup.h
 *	  Keeps shared tables fit for sharing, and says what stands in the way.
 *
 * These functions run with the rights of the extension's owner.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_SETUP_H
#define MLC_SITE_SETUP_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* Brings triggers, names and definitions up to date. */
extern void mlc_site_refit(void);

/*
 * The same after DDL, attach and detach.  New columns get the values that waited.  Beside
 * outdated SQL objects it raises 55000 if the statement concerns a shared table.
 */
extern void mlc_site_after_ddl(Node *statement);

/* Adds the rows of check_setup(), if this is a site. */
extern void mlc_site_check(ReturnSetInfo *result);

#endif							/* MLC_SITE_SETUP_H */
