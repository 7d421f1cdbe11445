/*-------------------------------------------------------------------------
 *
 * rule/inval.h
 *	  Notices changes of the catalogs that a read must take into account.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_INVAL_H
#define MLC_RULE_INVAL_H

#include "postgres.h"

/* Moves when roles, or rights on schemas or functions, may have changed. */
extern uint64 mlc_inval_rights;

/* Moves with mlc_inval_rights, and when a relation or a type may have changed. */
extern uint64 mlc_inval_changes;

/* Older transactions were over when this session began.  record/recording.c sets it. */
extern TransactionId mlc_inval_first_xmin;

/*
 * Brings the counters up to date with what other sessions have committed.
 * Neither is 0 afterwards.  Needs a transaction.
 */
extern void mlc_inval_catch_up(void);

#endif							/* MLC_RULE_INVAL_H */
