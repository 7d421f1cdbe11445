/*-------------------------------------------------------------------------
 *
 * delivery/deliver/term.h
 *	  Armings that run out, for servers whose masters replace each other.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_TERM_H
#define MLC_DELIVER_TERM_H

#include "postgres.h"

#include "delivery/deliver/target.h"

typedef struct MlcTerm MlcTerm;

extern MlcTerm *mlc_term_create(void);

/*
 * Fits a server that has just been loaded to these rules (MlcRule): it loses the default term
 * if it needs none.  Sessions keep that default, since only strong commits go by it.
 */
extern void mlc_term_choose(MlcServer *server, List *rules);

/* Has the server of a live target gained or lost its term?  The second call tells an idle target. */
extern bool mlc_term_is_outdated(MlcTarget *target);
extern void mlc_term_update(MlcTarget *target);

/*
 * May a target whose connection has just opened be delivered to?  If not, it is
 * tried again later.
 */
extern bool mlc_term_may_connect(MlcTarget *target);

/* May it stay armed as it is, or has a strong commit passed it by? */
extern bool mlc_term_may_adopt(MlcTarget *target);

/* False while a master that was armed before PostgreSQL started may still serve strong keys. */
extern bool mlc_term_may_arm(MlcTarget *target);

/* It has been disarmed, and the commits under way are about to be noted. */
extern void mlc_term_disarmed(MlcTarget *target);

/*
 * Gives an idle target its term, before it is armed or after it was adopted.
 * Waits.  False: the target is down.
 */
extern bool mlc_term_begin(MlcTarget *target);

/*
 * Prolongs the terms that are due.  It never waits, needs no catalogs and changes
 * the state of no target, so any long loop of the relay can and should call it.
 */
extern void mlc_term_prolong(void);

/* It is not a master of its server any more. */
extern void mlc_term_depose(MlcTarget *target);

/* The same, and it has confirmed that it is disarmed. */
extern void mlc_term_dismissed(MlcTarget *target);

#endif							/* MLC_DELIVER_TERM_H */
