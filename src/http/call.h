/*-------------------------------------------------------------------------
 *
 * http/call.h
 *	  One HTTP request at a time, without ever waiting for it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_CALL_H
#define MLC_HTTP_CALL_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcHttpRequest
{
	const char *method;
	const char *url;
	List	   *headers;		/* of "Name: value" */
	const char *body;			/* NULL with GET */
	const char *proxy;			/* a url; "": none; NULL: the environment's */
	const char *ca_file;		/* NULL: the system's authorities */
	int			timeout;		/* ms for all of it */
	const char *aws_scope;		/* to sign it as libcurl names it, or NULL */
	const char *aws_key;
	const char *aws_secret;
} MlcHttpRequest;

typedef struct MlcHttpAnswer
{
	long		status;			/* 0: none came, and the text says why */
	int64		retry_after;	/* s; 0: not said */
	char		text[4096];		/* how the body begins, in printable ASCII */
} MlcHttpAnswer;

typedef struct MlcHttpCall MlcHttpCall;

/* The call keeps its connection open, and ends with the current context. */
extern MlcHttpCall *mlc_call_create(void);

/* Copies the request.  The one before must have been answered. */
extern void mlc_call_start(MlcHttpCall *call, const MlcHttpRequest *request);

/* Does what can be done at once.  Returns NULL while the answer is to come. */
extern const MlcHttpAnswer *mlc_call_poll(MlcHttpCall *call);

/* Sleeps between two polls, for a caller that has nothing else to do. */
extern void mlc_call_nap(void);

#endif							/* MLC_HTTP_CALL_H */
