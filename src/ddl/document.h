/*-------------------------------------------------------------------------
 *
 * ddl/document.h
 *	  Attaching and detaching queries.
 *
 * A document is a view (document/view.h), a row of mlcache.document, the rule
 * that readers use, and a rule for each of its sources (document/source.h).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DOCUMENT_H
#define MLC_DDL_DOCUMENT_H

#include "postgres.h"

#include "ddl/attach.h"
#include "document/source.h"
#include "storage/lockdefs.h"

/* What the caller of attach_query() said. */
typedef struct MlcDeclaration
{
	MlcAttach	rule;			/* key, action, consistency, times, servers */
	const char *query;
	const char *shape;
	bool		has_reads;
	List	   *reads;			/* Oids */
} MlcDeclaration;

/* The MlcSources that the query would have.  Changes nothing. */
extern List *mlc_document_explain(const MlcDeclaration *declaration);

/* Only the checks that need no other rule.  Returns a rule with the key and the options, which is not stored. */
extern MlcRule *mlc_document_check_alone(const MlcDeclaration *declaration);

/* Raises 42710 if a new query with this key may not stand beside the other rule. */
extern void mlc_document_check_beside(const char *key, const MlcTemplate *template, const MlcRule *other);

/* Checks the query, connects to its servers and waits for the slot.  It keeps no lock. */
extern void mlc_document_prepare(const MlcDeclaration *declaration);

/* A rule that has only the key that the declaration would give.  It is not stored. */
extern MlcRule *mlc_document_draft_rule(const MlcDeclaration *declaration);

/* Attaches a query that has been prepared, and returns its MlcSources.  how is 0 or MLC_FOLLOW_ONE_TABLE. */
extern List *mlc_document_attach(const MlcDeclaration *declaration, int how);

/*
 * The first describes a document, which the current role must own, without its query.
 * The second stores a locked one as it has been changed, with a query or none, and
 * returns the MlcSources.
 */
extern MlcDeclaration mlc_document_describe(const char *key, bool locks);
extern List *mlc_document_alter(const MlcDeclaration *declaration, int how);

/* Raises 42704 where there is none, 42501 where it is somebody else's. */
extern void mlc_document_detach(const char *key);

/* Removes the rules and the row of a document, and leaves its view alone. */
extern void mlc_document_forget(const MlcRule *rule);

/* Reads the query of a document as the catalogs now have it. */
extern MlcTree *mlc_document_read(const MlcRule *rule);

/* A new table may be the current role's, and not only the document owner's. */
#define MLC_FOLLOW_BY_USER 0x1
/* Sources that are the same get new rules, too. */
#define MLC_FOLLOW_ANEW 0x2
/* It locks out no writers, so it is put off unless the transaction has done that. */
#define MLC_FOLLOW_IF_LOCKED 0x4
/* The transaction locks out the writers of one table at most.  The other tables are put off. */
#define MLC_FOLLOW_ONE_TABLE 0x8

/*
 * Makes the document's sources those of the tree, and stores these in *result unless that is
 * NULL.  False if it has been put off: then the document is unfollowed, and each change of a
 * table that lacks a source empties it.
 */
extern bool mlc_document_follow(const MlcRule *rule, MlcTree *tree, int how, List **result);

/* Has each change of the table empty an unfollowed document.  It takes no lock on the table. */
extern void mlc_document_add_stopgap(const MlcRule *rule, Oid relid);

/* Stops the caching of a document, and leaves its sources nothing that could fail a write. */
extern void mlc_document_unfollow(const MlcRule *rule);

/* Leaves the document to the monitor, or takes it back. */
extern void mlc_document_mark_unchecked(const MlcRule *rule, bool unchecked);

/* Has all its documents removed with the commit. */
extern void mlc_document_empty(const MlcRule *rule);

/*
 * Whoever attaches, alters or detaches a query takes ShareRowExclusiveLock.  DDL on objects
 * that such a call does not lock takes RowExclusiveLock.
 */
extern void mlc_document_lock_definitions(LOCKMODE mode);

/* The rule of the document with this key.  If there is none, it returns NULL with missing_ok, and else raises 42704. */
extern MlcRule *mlc_document_rule(const char *key, bool missing_ok);

#endif							/* MLC_DDL_DOCUMENT_H */
