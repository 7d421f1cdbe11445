/*-------------------------------------------------------------------------
 *
 * rule/disguise.h
 *	  As whom, and with which settings, what belongs to a rule is run.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_DISGUISE_H
#define MLC_RULE_DISGUISE_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Pins DateStyle and the like to the values keys are rendered with. */
extern int	mlc_disguise_pin_formats(void);
extern void mlc_disguise_unpin(int nestlevel);

/* Is it one of those settings, or search_path? */
extern bool mlc_disguise_pins(const char *name);

/* Pins the formats for a worker's whole life; outside a transaction. */
extern void mlc_disguise_pin_formats_for_process(void);

typedef struct MlcDisguise
{
	Oid			userid;
	int			sec_context;
	int			nestlevel;
} MlcDisguise;

/*
 * From here on everything runs as the owner of the relation, which is the one
 * that a rule was attached to, restricted, with formats pinned and a search_path
 * of pg_catalog and the relation's schema.  The end of a failed transaction or
 * subtransaction takes it off, too.
 */
extern void mlc_disguise_put_on(MlcDisguise *disguise, Oid relid);
extern void mlc_disguise_take_off(MlcDisguise *disguise);

/* The search_path that mlc_disguise_put_on() sets, in the current context. */
extern char *mlc_disguise_path(Oid relid);

/* Calling a function of a role that lacks the current role's rights raises 42501. */
#define MLC_GUARD_FOREIGN 0x1000

/* So does calling one that is not immutable, unless it is the role's own. */
#define MLC_GUARD_MUTABLE 0x2000

/* So does calling a volatile function that is built in. */
#define MLC_GUARD_VOLATILE 0x4000

/*
 * Within a disguise: the current role's query reads this table, or runs code of this
 * author by its own choice.  Once it reads a table of a role that lacks its rights,
 * calling a function of any other such author raises 42501.
 */
extern void mlc_disguise_reads(Oid relid);
extern void mlc_disguise_admit(Oid author);

/* Becomes a role, restricted, and leaves the settings as they are. */
extern void mlc_disguise_become(MlcDisguise *disguise, Oid role);

/* Within a disguise: goes on as this role, under these guards. */
extern void mlc_disguise_narrow(Oid role, int guards);

/*
 * The same as mlc_disguise_put_on() in a transaction that decodes, and ends by an abort.  Formats have
 * been pinned already; search_path stays pinned until that end, since most
 * changes after this one want the same.
 */
extern void mlc_disguise_put_on_decoding(MlcDisguise *disguise, Oid relid);

/* Do the guards stop a call of this function?  The second raises an ERROR if so. */
extern bool mlc_disguise_bars(Oid function);
extern void mlc_disguise_check_call(Oid function);

/* Around the planning of any query.  The second takes what the first has returned. */
extern int	mlc_disguise_planning(Query *query);
extern void mlc_disguise_planned(int mark);

#endif							/* MLC_RULE_DISGUISE_H */
