/*-------------------------------------------------------------------------
 *
 * rule/written.h
 *	  What mlcache.document says about the text of a document.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_WRITTEN_H
#define MLC_RULE_WRITTEN_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcWritten
{
	const char *text;			/* as it was given */
	const char *select;			/* the same without its SET statements */
	List	   *given;			/* their settings (rule/settings.h) */
	const char *shape;

	/*
	 * The settings that the text is parsed with.  NIL for a document of 1.1,
	 * which keeps the meaning that its text had then.
	 */
	List	   *parser;

	const char *drift;			/* why the view differs from the text, or NULL */
	const char *last_query;		/* of a view that is empty for that reason */
} MlcWritten;

/* Has DDL left it to the monitor to give the document its sources? */
extern bool mlc_written_is_put_off(int32 document);

/* In the current context; NULL while a restore is yet to bring the row. */
extern MlcWritten *mlc_written_read(int32 document);

#endif							/* MLC_RULE_WRITTEN_H */
