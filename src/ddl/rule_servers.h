/*-------------------------------------------------------------------------
 *
 * ddl/rule_servers.h
 *	  Changes the servers that rules name.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_RULE_SERVERS_H
#define MLC_DDL_RULE_SERVERS_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * Gives all rules with this key or tag these servers, or with none all, and returns how many
 * they are.  Raises 42704 if there is no such rule, and 42501 if one is somebody else's.
 */
extern int	mlc_rule_servers_set(const char *key, char **servers, int nservers);

/* Before any statement.  If it renames a server, rules and a pause follow. */
extern void mlc_rule_servers_before_ddl(const Node *node);

#endif							/* MLC_DDL_RULE_SERVERS_H */
