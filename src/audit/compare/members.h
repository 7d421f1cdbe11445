/*-------------------------------------------------------------------------
 *
 * audit/compare/members.h
 *	  Compares a cached value that holds several rows, each with the row of its primary key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_MEMBERS_H
#define MLC_AUDIT_MEMBERS_H

#include "postgres.h"

#include "audit/compare/vote.h"
#include "audit/rows.h"

typedef struct MlcMembers MlcMembers;

/*
 * In the current context.  It lasts as long as the rule's rows, and reads as they do.  Returns
 * NULL if a key has one row at most, or if rows cannot be looked up by a primary key.
 */
extern MlcMembers *mlc_members_open(const MlcRule *rule, MlcRows *rows, MlcRowColumns *columns);

/*
 * Reads the members' rows with the active snapshot.  The result has no matches if the value has
 * no members.  The likeness of each goes into votes, unless that is NULL.  *row_digest covers
 * the rows of those members that are not equal.
 */
extern MlcRowObject mlc_members_compare(MlcMembers *members, const MlcCopy *copy, MlcValuePart *root, HTAB *votes, uint64 *row_digest);

#endif							/* MLC_AUDIT_MEMBERS_H */
