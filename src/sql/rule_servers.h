/*-------------------------------------------------------------------------
 *
 * sql/rule_servers.h
 *	  What set_servers() and a deploy have in common.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SQL_RULE_SERVERS_H
#define MLC_SQL_RULE_SERVERS_H

#include "postgres.h"

/* As mlc_rule_servers_set(), with the samples and warnings for the servers that are new. */
extern int	mlc_set_servers(const char *key, Oid relid, int32 id, char **servers, int nservers);

#endif							/* MLC_SQL_RULE_SERVERS_H */
