/*-------------------------------------------------------------------------
 *
 * commit/roles.c
 *	  Tells the relays of other databases that roles have changed.
 *
 * Roles and their memberships decide which policies apply, in every database.  A
 * relay decodes only the commits of its own, so it hears of the others through
 * shared memory, and then purges its read sets.  A crash purges them anyway.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "commit/roles.h"
#include "shm/directory.h"
#include "storage/sinval.h"
#include "utils/syscache.h"

static bool
has_changed_roles(void)
{
	SharedInvalidationMessage *messages;
	bool		init_file;
	int			n = xactGetCommittedInvalidationMessages(&messages, &init_file);

	for (int i = 0; i < n; i++)
		if (messages[i].id == AUTHOID || messages[i].id == AUTHMEMROLEMEM)
			return true;
	return false;
}

static void
xact_event(XactEvent event, void *arg)
{
	static TransactionId changer = InvalidTransactionId;

	if (event == XACT_EVENT_COMMIT && TransactionIdIsValid(changer) && !MLC_FAULT_SKIP("roles-tell"))
		mlc_directory_tell_roles(changer);
	changer = event == XACT_EVENT_PRE_COMMIT && has_changed_roles() ? GetTopTransactionIdIfAny() : InvalidTransactionId;
}

void
mlc_roles_init(void)
{
	RegisterXactCallback(xact_event, NULL);
}
