/*-------------------------------------------------------------------------
 *
 * rule/opaque.h
 *	  What is known of functions whose bodies cannot be read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_OPAQUE_H
#define MLC_RULE_OPAQUE_H

#include "postgres.h"

#include "access/htup.h"
#include "base/reason.h"
#include "nodes/nodes.h"

/* What a result may depend on besides rows and formats; a bit mask. */
#define MLC_SEES_ROLE 0x01		/* current_user */
#define MLC_SEES_LOGIN 0x02		/* session_user */
#define MLC_SEES_RIGHTS 0x04	/* has_table_privilege() and the like */
#define MLC_SEES_SETTING 0x08	/* a setting that is not listed below */
#define MLC_SEES_SESSION 0x10	/* its address, its sequences */
#define MLC_SEES_TEMPORARY 0x20 /* a temporary table */
#define MLC_SEES_UNKNOWN 0x40	/* dynamic SQL, or another language */
#define MLC_SEES_ANY_TABLE 0x80 /* tables that cannot be told, as the caller */

/* What a function depends on besides its arguments. */
typedef enum MlcOpaque
{
	MLC_OPAQUE_HARMLESS,		/* formats, or tables that the executor reads */
	MLC_OPAQUE_CLOCK,
	MLC_OPAQUE_INPUT,			/* the clock, if it makes a time from text */
	MLC_OPAQUE_GETS_SETTING,
	MLC_OPAQUE_SETS_SETTING,
	MLC_OPAQUE_SEQUENCE,
	MLC_OPAQUE_ACTS,			/* it is called for what it does */
	MLC_OPAQUE_VOLATILE,
	MLC_OPAQUE_SERVER,			/* catalogs, statistics or the session */
	MLC_OPAQUE_UNLISTED,		/* it is built in, and nobody has judged it */
	MLC_OPAQUE_UNTRUSTED,		/* harmless by its label alone, which suffices
								 * for a caller who has asked for a cache */
	MLC_OPAQUE_UNKNOWN			/* it may open tables by itself */
} MlcOpaque;

/* mlcache.trusted_libraries.  A change of it moves mlc_inval_changes. */
extern char *mlc_trusted_libraries;
extern void mlc_opaque_define_setting(void);

/* All that follows reads the catalogs, and allocates in the current context. */

/* Judges the row of pg_proc of a function that is built in or written in C. */
extern MlcOpaque mlc_opaque_judge(HeapTuple function);

/*
 * Is it built in or trusted C, reads no table, clock, role or custom setting, and has no effect?  It may
 * depend on defined settings such as TimeZone, and may raise an error.  Aggregates are not.  A function
 * of arrays, ranges or rows also calls the comparisons of their elements.  One may read its
 * mlc_opaque_hidden_table(), on which every entry that calls it depends.
 */
extern bool mlc_opaque_is_pure(Oid function);

/* A table that a harmless function depends on although a call need not read it, or InvalidOid. */
extern Oid	mlc_opaque_hidden_table(Oid function);

#define MLC_OPAQUE_HIDDEN_TABLE "spatial_ref_sys"

/*
 * If C that is not trusted may run, a reason that says so; otherwise NULL.  For a function or an aggregate;
 * for the input, output and comparisons of a type; and for one node of a tree, without its operands.
 */
extern const MlcReason *mlc_opaque_distrust(Oid function);
extern const MlcReason *mlc_opaque_distrust_type(Oid type);
extern const MlcReason *mlc_opaque_distrust_node(Node *node);

/* The MLC_SEES_ bits of the built-in function, or the keyword, with this name. */
extern int	mlc_opaque_sees(const char *name);

/* Patterns of the built-in functions that tell of the catalogs or the server, which only a ttl can follow. */
#define MLC_OPAQUE_OF_SERVER "pg_* has_* txid_* to_reg* *_description format_type version inet_server_* mxid_age"

#endif							/* MLC_RULE_OPAQUE_H */
