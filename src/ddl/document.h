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

/* Attaches the query and returns its MlcSources. */
extern List *mlc_document_attach(const MlcDeclaration *declaration);

/* Raises 42704 where there is none, 42501 where it is somebody else's. */
extern void mlc_document_detach(const char *key);

/* Removes the rules and the row of a document, and leaves its view alone. */
extern void mlc_document_forget(const MlcRule *rule);

/* Reads the query of a document as the catalogs now have it. */
extern MlcTree *mlc_document_read(const MlcRule *rule);

/*
 * Makes the document's sources those of the tree, and returns them.  A new table
 * must be the document owner's, or with by_user the current role's.
 */
extern List *mlc_document_follow(const MlcRule *rule, MlcTree *tree, bool by_user);

/* The rules of all documents, without their sources. */
extern List *mlc_document_rules(void);

#endif							/* MLC_DDL_DOCUMENT_H */
