/*-------------------------------------------------------------------------
 *
 * model/rule.h
 *	  A rule: what attach() has stored.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_RULE_H
#define MLC_MODEL_RULE_H

#include "postgres.h"

#include "model/event.h"
#include "model/key.h"

/*
 * The id of a row of mlcache.rule that is no rule: it stands for the keys that
 * no rule gives, and has the secret of the messages that set them.
 */
#define MLC_RULE_FREE 0

/* For counters and lines of L1: stands for what mlcache.fetch() has cached. */
#define MLC_RULE_FETCHED (-1)

/*
 * The rules that attach_query() makes have this comment for a loader, followed
 * by the id of the one that readers use.  See ddl/document.h.
 */
#define MLC_RULE_DOCUMENT "-- document "

typedef enum MlcConsistency
{
	MLC_STRONG = 's',
	MLC_EVENTUAL = 'e',
	MLC_WEAK = 'w'
} MlcConsistency;

typedef enum MlcCapture
{
	MLC_CAPTURE_WAL = 'w',
	MLC_CAPTURE_TRIGGER = 't'
} MlcCapture;

typedef struct MlcRule
{
	int32		id;
	Oid			relid;			/* the relation named in attach */
	char	   *key;			/* the template's text; the tag of a rule by
								 * tag; "" for MLC_RULE_FREE */
	MlcTemplate *template;		/* without parts unless the rule gives keys */
	char	   *tag;			/* NULL unless this is a rule by tag */
	MlcOp		action;
	MlcConsistency consistency;
	MlcCapture	capture;
	int64		ttl;			/* ms, as declared; 0: none */
	int64		expiry;			/* ms that a new entry lasts; 0: for ever */
	int64		negative_ttl;	/* ms; 0: none */
	int64		stale;			/* ms that a removed copy may be read; 0: none */
	int			ncolumns;		/* payload columns; 0: all */
	char	  **columns;
	char	   *loader;			/* a query, or NULL: the row */
	char	   *filter;			/* an expression, or NULL */
	int			nservers;		/* 0: all */
	char	  **servers;
	bool		degrade;		/* on_unreachable: strong commits go on */
	int64		secret;
	uint32		origin;			/* drawn by attach(), and the same in a copy
								 * of the database; 0: restored without it */
	int32		document;		/* see MLC_RULE_DOCUMENT; 0: of none */
	bool		is_new;			/* decoded from the insertion of its row */
	bool		is_gone;		/* or from its deletion */
	struct MlcRuleStat *stat;	/* may be NULL */
} MlcRule;

/* Is a rule with these servers for the one of this name? */
static inline bool
mlc_rule_names(char *const *servers, int nservers, const char *name)
{
	for (int i = 0; i < nservers; i++)
		if (strcmp(servers[i], name) == 0)
			return true;
	return nservers == 0;
}

static inline bool
mlc_rule_key_has_column(const MlcRule *rule, const char *name)
{
	for (int i = 0; i < rule->template->ncolumns; i++)
		if (strcmp(rule->template->columns[i], name) == 0)
			return true;
	return false;
}

/* Does it only report the changes of a table to a document? */
static inline bool
mlc_rule_is_source(const MlcRule *rule)
{
	return rule->document != 0 && rule->document != rule->id;
}

/* Is it a source whose keys are not those of its document? */
static inline bool
mlc_rule_is_indirect(const MlcRule *rule)
{
	return rule->document != 0 && rule->key[0] == '#';
}

/* Is it a source whose documents are found by their read sets? */
#define MLC_RULE_RECORDED "#reads"
static inline bool
mlc_rule_is_recorded(const MlcRule *rule)
{
	return rule->document != 0 && strcmp(rule->key, MLC_RULE_RECORDED) == 0;
}

/* Is it a rule by tag whose tag depends on the row? */
static inline bool
mlc_rule_tags_rows(const MlcRule *rule)
{
	return rule->tag && rule->template->ncolumns > 0;
}

/*
 * What happens to a key that a row left: a derived document is made again,
 * everything else goes.
 */
static inline MlcOp
mlc_rule_leave_op(const MlcRule *rule)
{
	return rule->action == MLC_OP_REFRESH ? MLC_OP_REFRESH : MLC_OP_INVALIDATE;
}

/*
 * May the release of a commit put the new row where its quarantine has removed
 * the old one?  Not where others may commit without a quarantine.
 */
static inline bool
mlc_rule_writes_through(const MlcRule *rule)
{
	return rule->consistency == MLC_STRONG && rule->action == MLC_OP_UPDATE &&
		!rule->degrade;
}

#endif							/* MLC_MODEL_RULE_H */
