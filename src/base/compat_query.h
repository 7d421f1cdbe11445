/*-------------------------------------------------------------------------
 *
 * base/compat_query.h
 *	  Where each version of PostgreSQL keeps the privileges that a query needs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_COMPAT_QUERY_H
#define MLC_BASE_COMPAT_QUERY_H

#include "postgres.h"

#include "base/compat.h"

/* The MlcRights on one relation, or NULL. */
#if PG_VERSION_NUM >= 160000
#define MLC_QUERY_RIGHTS(query, rte) ((rte)->perminfoindex ? getRTEPermissionInfo((query)->rteperminfos, rte) : NULL)
#else
#define MLC_QUERY_RIGHTS(query, rte) ((rte)->requiredPerms ? (rte) : NULL)
#endif

#endif							/* MLC_BASE_COMPAT_QUERY_H */
