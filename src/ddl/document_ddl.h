/*-------------------------------------------------------------------------
 *
 * ddl/document_ddl.h
 *	  Keeps documents right when DDL changes what their queries use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DOCUMENT_DDL_H
#define MLC_DDL_DOCUMENT_DDL_H

#include "postgres.h"

#include "commands/event_trigger.h"

/*
 * For the events ddl_command_end and sql_drop.  Raises, and so refuses the
 * command, where a query can no longer be followed.
 */
extern void mlc_document_on_ddl(EventTriggerData *event);

/* Gives documents to the owners of their tables, and retries failed analyses. */
extern void mlc_document_repair(void);

#endif							/* MLC_DDL_DOCUMENT_DDL_H */
