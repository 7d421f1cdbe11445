/*-------------------------------------------------------------------------
 *
 * delivery/deliver/scope.h
 *	  Which entries a floor lies on.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SCOPE_H
#define MLC_DELIVER_SCOPE_H

#include "postgres.h"

#include "delivery/decode/batch.h"

typedef enum MlcScopeKind
{
	MLC_SCOPE_TEMPLATE,			/* the keys of a rule */
	MLC_SCOPE_ROWS,				/* the same, where a refill replaces them */
	MLC_SCOPE_PATTERN,			/* the guarded keys that match a glob */
	MLC_SCOPE_INDEX,			/* the members of one index */
	MLC_SCOPE_TAGS				/* and of all indexes that match a glob */
} MlcScopeKind;

typedef struct MlcScope
{
	MlcScopeKind kind;
	const char *name;			/* as Redis knows the floor */
	const char *text;			/* the end of the name: a template, a glob, or
								 * what mlc_index_text() gives */
	MlcTemplate *template;		/* of the first two kinds */
	int32		rule;			/* of MLC_SCOPE_ROWS */
} MlcScope;

/* The name for a purge, a pattern or a tag; and for the rows of a rule that replicates. */
extern const char *mlc_scope_name(const MlcBatchEvent *event);
extern const char *mlc_scope_name_of_rows(const MlcRelayRule *rule);

/* Reads a name, which the scope then refers to.  False: it is none. */
extern bool mlc_scope_parse(const char *name, MlcScope *scope);

/* How lua/void.lua tells the scope's keys. */
extern const char *mlc_scope_pattern(const MlcScope *scope);

/* Appends a glob for SCAN that finds all names of the scope, and perhaps others. */
extern void mlc_scope_glob(const MlcScope *scope, StringInfo out);

/* Does the key, or for MLC_SCOPE_TAGS the text of an index, belong to the scope? */
extern bool mlc_scope_has(const MlcScope *scope, const char *key, size_t len);

/*
 * Fills in the event that tells the stream of the scope once more, but for its
 * version.  False: there is none.
 */
extern bool mlc_scope_event(const MlcScope *scope, MlcBatchEvent *event);

#endif							/* MLC_DELIVER_SCOPE_H */
