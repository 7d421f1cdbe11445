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

/* The members of one value. */
typedef struct MlcMemberList
{
	const MlcCopy *copy;
	List	   *found;
	bool		has_several;	/* of different rows, and not inside each
								 * other */
	bool		may_hold_rows;	/* it has a member, or a part of a row */
	bool		has_children;	/* a member holds others of its kind */
	bool		is_only_row;	/* set by the caller: the value is its key's
								 * only row */

	/* complete after mlc_members_compare() */
	int64		nown;			/* different rows of its key among the members */
	char	  **key_texts;		/* of the template's columns in such a row */
	MlcRowObject object;		/* has no matches without members */
	uint64		row_digest;		/* of the members that are not equal */
	bool		may_have_moved; /* a member's row, to another key */
} MlcMemberList;

/*
 * In the current context.  It lasts as long as the rule's rows, and reads as they do.  Returns
 * NULL if a key has one row at most, or if rows cannot be looked up by a primary key.
 */
extern MlcMembers *mlc_members_open(const MlcRule *rule, MlcRows *rows, MlcRowColumns *columns);

/* In the current context.  It reads no rows. */
extern MlcMemberList *mlc_members_of_value(const MlcMembers *members, const MlcCopy *copy, MlcValuePart *root);

/*
 * Reads the rows for several MlcMemberList together, with the active snapshot.  The likeness of
 * each member goes into votes, unless that is NULL.
 */
extern void mlc_members_compare(MlcMembers *members, List *lists, HTAB *votes);

#endif							/* MLC_AUDIT_MEMBERS_H */
