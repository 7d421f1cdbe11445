/*-------------------------------------------------------------------------
 *
 * http/options.h
 *	  Foreign servers that name HTTP caches: those with the option "kind".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_OPTIONS_H
#define MLC_HTTP_OPTIONS_H

#include "postgres.h"

#include "http/provider.h"

/* Raises an error of class HV unless they describe an HTTP cache. */
extern void mlc_http_validate(List *options);

/*
 * Returns all of this database (MlcHttpServer) in the current context.  Needs a
 * transaction.
 */
extern List *mlc_http_servers(void);

/*
 * Purges a key that no page has, and waits for the answer.  Returns NULL if that
 * worked, else a sentence, and sets *advice.
 */
extern char *mlc_http_probe(const MlcHttpServer *server, char **advice);

#endif							/* MLC_HTTP_OPTIONS_H */
