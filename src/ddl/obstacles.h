/*-------------------------------------------------------------------------
 *
 * ddl/obstacles.h
 *	  Finds the views and bound functions that would stop a statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_OBSTACLES_H
#define MLC_DDL_OBSTACLES_H

#include "postgres.h"

#include "catalog/dependency.h"
#include "ddl/statement.h"

typedef struct MlcObstacles
{
	List	   *documents;		/* MlcRule, in the order of their ids */
	List	   *holders;		/* Oids of functions */
	List	   *tables;			/* Oids of those that it alters or drops */
	bool		adds_column;	/* the statement does that, too */
} MlcObstacles;

/*
 * What depends on the things that the statement drops or gives another type, and
 * perhaps more.  Raises 42501 unless the role may run it.  With "locks" it takes the
 * statement's own locks; without, the answer is only a forecast.
 */
extern MlcObstacles mlc_obstacles_find(const MlcStatement *statement, bool locks);

/* The documents that PostgreSQL knows to read a relation.  Takes no lock. */
extern List *mlc_obstacles_documents_of(Oid relid);

/* Adds an object and all that depends on it, up to our views and bound functions.  Returns their schemas. */
extern List *mlc_obstacles_add_dependents(ObjectAddresses * objects, Oid class, Oid object);

#endif							/* MLC_DDL_OBSTACLES_H */
