/*-------------------------------------------------------------------------
 *
 * base/list.h
 *	  A loop over a List of pointers, for servers that lack one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_LIST_H
#define MLC_BASE_LIST_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Declares "type *var" and runs it through the list, as PostgreSQL 17 does.  The
 * outer loop runs once, and only holds the declaration.
 */
#ifndef foreach_ptr
#define foreach_ptr(type, var, lst) \
	for (type *var = NULL, **var##__once = &var; var##__once; var##__once = NULL) \
		for (ForEachState var##__state = {(lst), 0}; \
			 var##__state.i < list_length(var##__state.l) && \
			 (var = list_nth(var##__state.l, var##__state.i), true); \
			 var##__state.i++)
#endif

#endif							/* MLC_BASE_LIST_H */
