/*-------------------------------------------------------------------------
 *
 * rule/rule.h
 *	  Reads rules from the catalog, and finds them by relation.
 *
 * Rules live in mlcache.rule, a user catalog table, so that the same lookup
 * works with the snapshot of a session and with the historic snapshot of
 * logical decoding: a change is always seen with the rules of its own time.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_RULE_H
#define MLC_RULE_RULE_H

#include "postgres.h"

#include "access/htup.h"
#include "access/tupdesc.h"
#include "model/rule.h"
#include "nodes/pg_list.h"
#include "rule/bind.h"
#include "shm/segment.h"
#include "utils/relcache.h"

/* Attribute numbers of mlcache.rule. */
#define MLC_RULE_ID 1
#define MLC_RULE_RELATION 2
#define MLC_RULE_KEY 3
#define MLC_RULE_ACTION 4
#define MLC_RULE_CONSISTENCY 5
#define MLC_RULE_CAPTURE 6
#define MLC_RULE_TTL 7			/* ms */
#define MLC_RULE_NEGATIVE_TTL 8 /* ms */
#define MLC_RULE_COLUMNS 9
#define MLC_RULE_LOADER 10
#define MLC_RULE_FILTER 11
#define MLC_RULE_ON_UNREACHABLE 12
#define MLC_RULE_SERVERS 13
#define MLC_RULE_SECRET 14
#define MLC_RULE_TAG 15
#define MLC_RULE_STALE 16		/* ms */
#define MLC_RULE_NATTS 16

/* The rules that concern a relation. */
typedef struct MlcRelationRules
{
	Oid			relid;			/* hash key */
	bool		valid;
	MemoryContext context;		/* NULL while there are no rules */
	int			nbindings;
	MlcBinding *bindings;
} MlcRelationRules;

/*
 * Raised by whoever runs expressions while it holds a binding, lowered after,
 * and set to 0 at the end of a transaction: keeps invalidated bindings alive.
 */
extern int	mlc_rule_busy;

/* Moves whenever any rule may have come, gone or changed. */
extern uint64 mlc_rule_changes;

/* A relation has changed, or with InvalidOid any. */
extern void mlc_rule_invalidated(Oid relid);

/*
 * The rules that a change of this relation concerns, NULL if there are none.
 * Works under a historic snapshot.  Owned by the cache; good until the next
 * call for the same relation after an invalidation.
 */
extern MlcRelationRules *mlc_rule_lookup(Relation relation);

/* The same from the cache alone, perhaps without bindings.  NULL if the cache does not know. */
extern MlcRelationRules *mlc_rule_cached(Oid relid);

/* Locks what mlc_rule_lookup() reads, until the transaction ends.  False if that would wait. */
extern bool mlc_rule_try_lock(void);

/* A rule by its id, NULL if it is not there (any more). */
extern MlcRule *mlc_rule_by_id(int32 id);

/* Is it there?  Asks the catalog, and leaves the cache as it is. */
extern bool mlc_rule_exists(int32 id);

/* The same, but returns the rule in the current context, or NULL. */
extern MlcRule *mlc_rule_read(int32 id);

/* The rules attached to this very table, in the current context. */
extern List *mlc_rule_of_table(Oid relid);

/* The same, followed by the rules of the tables that it is a partition of. */
extern List *mlc_rule_with_ancestors(Oid relid);

/* Is the column in the template, or in the list of columns? */
extern bool mlc_rule_names_column(const MlcRule *rule, const char *name);

/* The owner of mlcache.rule, InvalidOid where the extension is missing. */
extern Oid	mlc_rule_owner(void);

/* The Oid of mlcache.rule, InvalidOid where the extension is missing. */
extern Oid	mlc_rule_relid(void);

/*
 * Remembers which mlcache.rule is there now, for decoding what was before.  In
 * a transaction, outside decoding.
 */
extern void mlc_rule_look_at_present(void);

/*
 * Builds a rule from a row of mlcache.rule, in the current context.  Its secret
 * is still masked, and no good for messages.
 */
extern MlcRule *mlc_rule_from_tuple(HeapTuple tuple, TupleDesc desc);

/*
 * All rules that give keys, in the current context; the caller is in a
 * transaction.
 */
extern List *mlc_rule_all(void);

/* The same with the rules by tag, and with the sources of documents. */
extern List *mlc_rule_every(void);

/* What both leave out: rules whose table was dropped without the library. */
extern List *mlc_rule_orphans(void);

/*
 * Parts of those lists.  They build no rule that they leave out, so DDL and attach() can
 * afford them beside thousands of rules.
 */

/* Is mlc_rule_every() not empty? */
extern bool mlc_rule_any(void);

/* The rules of tables that have a loader or a filter. */
extern List *mlc_rule_with_code(void);

/* Of mlc_rule_all(), at least those that may share a key with this template. */
extern List *mlc_rule_near(const char *key);

/* The rules of all documents, without their sources.  The second returns those whose views are gone. */
extern List *mlc_rule_documents(void);
extern List *mlc_rule_orphaned_documents(void);

/* The sources with the reach "read set", of all documents. */
extern List *mlc_rule_recorded(void);

/* The rules that report changes to this document. */
extern List *mlc_rule_sources(int32 document);

/* The letter in the catalog for a word; -1 for an unknown word. */
extern int	mlc_rule_consistency_parse(const char *name);
extern int	mlc_rule_action_parse(const char *name);

/* Has the rule, or the document whose source it is, the action "delete"? */
extern bool mlc_rule_only_deletes(const MlcRule *rule);

/* Sorts a list of rules by their ids, in place. */
extern void mlc_rule_sort(List *rules);

#endif							/* MLC_RULE_RULE_H */
