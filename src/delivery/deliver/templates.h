/*-------------------------------------------------------------------------
 *
 * delivery/deliver/templates.h
 *	  Tests keys against many templates at once.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_TEMPLATES_H
#define MLC_DELIVER_TEMPLATES_H

#include "postgres.h"

#include "model/key.h"
#include "nodes/pg_list.h"

/* Sorts a list of MlcTemplate in place for mlc_templates_give(), and returns it. */
extern List *mlc_templates_sort(List *templates);

/* Does one of them give the key?  One whose types are not known counts only by_guard. */
extern bool mlc_templates_give(List *sorted, const char *key, size_t len, bool by_guard);

#endif							/* MLC_DELIVER_TEMPLATES_H */
