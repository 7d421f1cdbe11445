/*-------------------------------------------------------------------------
 *
 * document/function.h
 *	  Which functions the query of a document may call.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_FUNCTION_H
#define MLC_DOCUMENT_FUNCTION_H

#include "postgres.h"

#include "nodes/parsenodes.h"

typedef struct MlcFunctionCheck
{
	bool		has_ttl;		/* set by the caller: the clock may be read */
	bool		has_reads;		/* likewise: functions are vouched for */
	bool		is_draft;		/* likewise: it is read as whoever asked */
	bool		late_bound;		/* a function looks names up when it runs */
	List	   *calling;		/* Oids of the functions being read */
	List	   *reads;			/* Oids of what the unopened ones name */
} MlcFunctionCheck;

/*
 * Checks a function.  Returns its body where that is one SELECT in
 * SQL, and NULL where nothing in it needs following.  Raises 0A000 where its
 * result could change unnoticed.  call may be NULL.
 */
extern Query *mlc_function_open(MlcFunctionCheck *check, Oid function, FuncExpr *call);

/* The same check for SESSION_USER and the like. */
extern void mlc_function_check_keyword(SQLValueFunction *keyword);

/* Raises 0A000 if the query or anything that it uses reads the clock, and there is no ttl. */
extern void mlc_function_check_clock(MlcFunctionCheck *check, Query *query);

/* The default arguments of a call that leaves some out, or NULL. */
extern Node *mlc_function_defaults(FuncExpr *call);

/* Is it built in or written in C, and does it return a single value? */
extern bool mlc_function_is_plain(Oid function);

#endif							/* MLC_DOCUMENT_FUNCTION_H */
