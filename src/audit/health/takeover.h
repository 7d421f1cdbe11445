/*-------------------------------------------------------------------------
 *
 * audit/health/takeover.h
 *	  Checks the keys that a rule would take, when it first meets a Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_TAKEOVER_H
#define MLC_AUDIT_TAKEOVER_H

#include "postgres.h"

#include "ddl/document.h"

/*
 * Samples the keys that a template would take, and returns the doubts.  The declaration is NULL
 * but for a document.  Call it before any table is locked.  Errors are put off.
 */
extern List *mlc_takeover_sample(const MlcAttach *attach, const MlcDeclaration *declaration);

/* Before the rule is stored: would it delete keys that may not be its own? */
extern bool mlc_takeover_is_unconfirmed(const MlcAttach *attach, List *doubts);

/* Once the rule is stored: warns of each doubt, holds the rule, or raises 55000. */
extern void mlc_takeover_check(const MlcAttach *attach, List *doubts);

/*
 * Around a command that may bring rules to another Redis.  The second takes what the first has
 * returned, and checks each rule where it was not before.  It refuses nothing.
 */
typedef struct MlcMeetings MlcMeetings;
extern MlcMeetings *mlc_takeover_before(void);
extern void mlc_takeover_after(const MlcMeetings *before);

/* The first where rules may come from their carriers (ddl/carrier.c).  NULL if none can. */
extern MlcMeetings *mlc_takeover_before_restore(void);

/* The first for a utility statement.  NULL if that brings no rule to a server. */
extern MlcMeetings *mlc_takeover_before_ddl(const Node *statement);

/* For the monitor: takes the samples again that were cut short because a table was locked. */
extern void mlc_takeover_catch_up(void);

typedef enum MlcSampleVerdict
{
	MLC_SAMPLE_PASSED,
	MLC_SAMPLE_FAILED,			/* most keys have no row */
	MLC_SAMPLE_OPEN				/* the time was too short */
} MlcSampleVerdict;

/*
 * Samples a held rule again, with timeout ms for the scan and as many for the rows.  One that passes is
 * released and purged.  Raises the errors of both servers, and 55000 where attach() would refuse the rule.
 */
extern MlcSampleVerdict mlc_takeover_repeat(MlcRule *rule, const char *server, int timeout);

/* Releases and purges the held rules with this key, which the caller must own.  Counts them. */
extern int	mlc_takeover_confirm(const char *key);

#endif							/* MLC_AUDIT_TAKEOVER_H */
