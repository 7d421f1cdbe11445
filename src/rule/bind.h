/*-------------------------------------------------------------------------
 *
 * rule/bind.h
 *	  A rule as it applies to one relation.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_BIND_H
#define MLC_RULE_BIND_H

#include "postgres.h"

#include "access/htup.h"
#include "access/tupdesc.h"
#include "fmgr.h"
#include "model/rule.h"
#include "utils/relcache.h"

/* How one column of a key is turned into text. */
typedef enum MlcRenderer
{
	MLC_TEXT_OUTPUT,			/* the type's output function */
	MLC_TEXT_INT2,
	MLC_TEXT_INT4,
	MLC_TEXT_INT8,
	MLC_TEXT_VARLENA			/* text, varchar */
} MlcRenderer;

/* A rule as it applies to one relation (itself, or one of its partitions). */
typedef struct MlcBinding
{
	MlcRule    *rule;
	AttrNumber	attnums[MLC_KEY_MAX_COLUMNS];
	MlcRenderer renderers[MLC_KEY_MAX_COLUMNS];
	FmgrInfo	output[MLC_KEY_MAX_COLUMNS];
	bool		pin_format;		/* the key's text depends on DateStyle and the
								 * like */
	bool		disguise;		/* the key's or payload's text depends on
								 * search_path: see rule/disguise.h */
	bool		identity;		/* the replica identity covers the key */
	bool		broken;			/* rows do not tell their keys: purge on every
								 * change */
	bool		virtual_key;	/* it is broken by a virtual column in the key */
	bool		deferrable;		/* two rows may have one key for a while */
	bool		knows_deferrable;	/* commit/handover has found that out */
	bool		unheard;		/* the trigger that it needs does not fire */

	/* the payload, if the rule has values or names columns */
	TupleDesc	payload_desc;
	int			npayload;
	AttrNumber *payload_attnums;
	struct MlcFilter *filter;	/* prepared by commit/trigger */
} MlcBinding;

/*
 * Binds a rule to a relation, in the current context.  False if a column of
 * the key or of the payload is not there; *missing then names it.  With a virtual
 * column in the key the binding is broken, but queries can still load the rows.
 */
extern bool mlc_bind_rule(MlcRule *rule, Relation relation,
						  MlcBinding *binding, const char **missing);

/* The first column of the rule's key or tag that is a virtual generated column, or NULL. */
extern const char *mlc_bind_virtual_column(const MlcRule *rule);

/*
 * Appends the keys of a tuple, as mlc_key_render_all() does.  Allocates in
 * the current context only for types that need their output function.
 */
extern MlcRender mlc_bind_render(MlcBinding *binding, HeapTuple tuple,
								 TupleDesc desc, StringInfo out);

/* Does the relation's replica identity hold every column of the key? */
extern bool mlc_bind_identity_covers(Relation relation,
									 const AttrNumber *attnums, int n);

/* The Oid of mlcache.capture(). */
extern Oid	mlc_bind_capture_function(void);

/*
 * pg_trigger.tgenabled of the trigger that captures all changes of the relation,
 * whatever its name, or 0 if there is none.  found may be NULL.
 */
extern char mlc_bind_trigger_state(Relation relation, Oid *found);

#endif							/* MLC_RULE_BIND_H */
