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
 * Gives the rules with this key or tag these servers, or with none all, and returns how many
 * they are.  A valid relid chooses the rule of that table, and an id other than 0 that rule.
 * Raises 42704 if there is no such rule, 42501 if one is somebody else's, and 42P08 if their servers differ.
 */
extern int	mlc_rule_servers_set(const char *key, Oid relid, int32 id, char **servers, int nservers);

/* Before any statement.  If it renames a server, rules and a pause follow. */
extern void mlc_rule_servers_before_ddl(const Node *node);

/* The first Redis by name, if the statement renames or drops a server; else InvalidOid. */
extern Oid	mlc_rule_servers_first(const Node *node);

/* After any statement, with what that has returned before it. */
extern void mlc_rule_servers_after_ddl(const Node *node, Oid former);

#endif							/* MLC_DDL_RULE_SERVERS_H */
