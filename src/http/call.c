/*-------------------------------------------------------------------------
 *
 * http/call.c
 *	  The only file that knows libcurl.
 *
 * Redirections are not followed, since they would take the secrets along.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <curl/curl.h>
#include <signal.h>

#include "base/process.h"
#include "http/call.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/wait_event.h"

void
mlc_call_nap(void)
{
	mlc_process_nap(2);
}

struct MlcHttpCall
{
	CURLM	   *multi;
	CURL	   *easy;
	struct curl_slist *headers;
	MlcHttpAnswer answer;
	MemoryContextCallback at_reset;
};

static void
require(bool done)
{
	if (!done)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("libcurl could not set up a request")));
}

static void
destroy(void *arg)
{
	MlcHttpCall *call = arg;

	curl_multi_remove_handle(call->multi, call->easy);
	curl_easy_cleanup(call->easy);
	curl_multi_cleanup(call->multi);
	curl_slist_free_all(call->headers);
}

MlcHttpCall *
mlc_call_create(void)
{
	MlcHttpCall *call = palloc0(sizeof(MlcHttpCall));

	call->at_reset.func = destroy;
	call->at_reset.arg = call;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &call->at_reset);
	require((call->easy = curl_easy_init()) != NULL);
	require((call->multi = curl_multi_init()) != NULL);
	return call;
}

/* Line ends and tabs become blanks, and other bytes are left out. */
static void
append_printable(char *text, size_t size, const char *data, size_t count)
{
	size_t		len = strlen(text);

	for (size_t i = 0; i < count && len < size - 1; i++)
		if (data[i] >= ' ' && data[i] <= '~')
			text[len++] = data[i];
		else if (data[i] == '\n' || data[i] == '\t')
			text[len++] = ' ';
	text[len] = '\0';
}

static size_t
keep_text(char *data, size_t size, size_t count, void *arg)
{
	MlcHttpAnswer *answer = arg;

	append_printable(answer->text, sizeof(answer->text), data, count);
	return count;
}

#define SET(option, value) \
	require(curl_easy_setopt(call->easy, CURLOPT_##option, value) == CURLE_OK)

void
mlc_call_start(MlcHttpCall *call, const MlcHttpRequest *request)
{
	ListCell   *lc;

	memset(&call->answer, 0, sizeof(call->answer));
	curl_easy_reset(call->easy);
	curl_slist_free_all(call->headers);
	call->headers = NULL;
	foreach(lc, request->headers)
		require((call->headers = curl_slist_append(call->headers, lfirst(lc))) != NULL);

	SET(URL, request->url);
	if (request->body)
		SET(COPYPOSTFIELDS, request->body);
	SET(CUSTOMREQUEST, request->method);
	SET(HTTPHEADER, call->headers);
	SET(USERAGENT, "mlcache");
	SET(TIMEOUT_MS, (long) request->timeout);
	SET(WRITEFUNCTION, keep_text);
	SET(WRITEDATA, &call->answer);
	SET(NOSIGNAL, 1L);

	/*
	 * After a timeout libcurl would keep a connection of HTTP/2, even if it
	 * has gone silent.  HTTP/2 would also drop the header Connection.
	 */
	SET(HTTP_VERSION, (long) CURL_HTTP_VERSION_1_1);
	if (request->proxy)
	{
		SET(PROXY, request->proxy);
		SET(NOPROXY, "");
	}

	/* Without this a timeout waits for the thread that looks up the host. */
	SET(QUICK_EXIT, 1L);
	if (request->ca_file)
		SET(CAINFO, request->ca_file);
	if (request->aws_scope)
	{
		SET(AWS_SIGV4, request->aws_scope);
		SET(USERNAME, request->aws_key);
		SET(PASSWORD, request->aws_secret);
	}
	require(curl_multi_add_handle(call->multi, call->easy) == CURLM_OK);
}

const MlcHttpAnswer *
mlc_call_poll(MlcHttpCall *call)
{
	MlcHttpAnswer *answer = &call->answer;
	sigset_t	all;
	sigset_t	before;
	CURLMcode	code;
	CURLMsg    *message;
	curl_off_t	retry_after = 0;
	int			left;

	/* A thread that libcurl starts inherits the mask, and gets no signals. */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	code = curl_multi_perform(call->multi, &left);
	pthread_sigmask(SIG_SETMASK, &before, NULL);

	if (code != CURLM_OK)
		strlcpy(answer->text, curl_multi_strerror(code), sizeof(answer->text));
	else if ((message = curl_multi_info_read(call->multi, &left)) == NULL)
		return NULL;
	else if (message->data.result != CURLE_OK)
		strlcpy(answer->text, curl_easy_strerror(message->data.result),
				sizeof(answer->text));
	else
	{
		curl_easy_getinfo(call->easy, CURLINFO_RESPONSE_CODE, &answer->status);
		curl_easy_getinfo(call->easy, CURLINFO_RETRY_AFTER, &retry_after);
		answer->retry_after = retry_after;
	}
	curl_multi_remove_handle(call->multi, call->easy);
	return answer;
}
