/*-------------------------------------------------------------------------
 *
 * rule/placeholder.h
 *	  Recognizes a glob or another language's interpolation in a key template.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_PLACEHOLDER_H
#define MLC_RULE_PLACEHOLDER_H

#include "postgres.h"

#include "model/rule.h"

#define MLC_PLACEHOLDER_ADVICE "Retype the template, with each column's name in bare braces, as in 'product:{id}'."

/* Text in a template that stands for a value elsewhere, or is invisible, and is literal here. */
typedef struct MlcPlaceholder
{
	char	   *description;	/* a sentence about the first of them */
	MlcTemplate *meant;			/* the template with a column for each, or
								 * NULL */
} MlcPlaceholder;

/* Returns the placeholder of a rule's template in the current context, or NULL if it seems to have none. */
extern MlcPlaceholder *mlc_placeholder_find(const MlcRule *rule);

#endif							/* MLC_RULE_PLACEHOLDER_H */
