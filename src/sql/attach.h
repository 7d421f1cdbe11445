/*-------------------------------------------------------------------------
 *
 * sql/attach.h
 *	  The arguments that attach() and attach_query() have in common.
 *
 * Each function reads argument n, and calls it by the given name in errors.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SQL_ATTACH_H
#define MLC_SQL_ATTACH_H

#include "postgres.h"

#include "ddl/check.h"
#include "fmgr.h"

/* The first argument, a relation that exists. */
extern Oid	mlc_arg_relation(FunctionCallInfo fcinfo);

/* A text that must not be NULL. */
extern char *mlc_arg_required(FunctionCallInfo fcinfo, int n, const char *name);

/* An array of names; returns how many there are, 0 for NULL. */
extern int	mlc_arg_names(FunctionCallInfo fcinfo, int n, const char *name, char ***names);

/* A positive interval in milliseconds; 0 for NULL. */
extern int64 mlc_arg_ttl(FunctionCallInfo fcinfo, int n, const char *name);

/*
 * Applies ttl, negative_ttl, stale, action, consistency, capture, on_unreachable and
 * reset, from position n on, where they are not NULL.  has_reads is a document's.
 */
extern void mlc_arg_changes(FunctionCallInfo fcinfo, int n, MlcAttach *attach, bool *has_reads);

#endif							/* MLC_SQL_ATTACH_H */
