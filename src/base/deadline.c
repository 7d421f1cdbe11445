/*-------------------------------------------------------------------------
 *
 * base/deadline.c
 *	  Deadlines at which work is given up for being slow.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/deadline.h"
#include "utils/guc.h"

#ifdef MLC_TEST_BUILD
/* No name is a part of another. */
bool
mlc_deadline_applies(const char *name)
{
	const char *named = GetConfigOption("mlctest.deadlines", true, false);

	return named == NULL || strstr(named, name) != NULL;
}
#endif
