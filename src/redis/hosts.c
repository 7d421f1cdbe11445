/*-------------------------------------------------------------------------
 *
 * redis/hosts.c
 *	  The address that each host name had last, for all processes.
 *
 * With it a session that begins while DNS is silent finds Redis where the
 * others found it.  When the table is full, its entries are replaced in turn.
 * Nothing is remembered if the library is not preloaded.
 *
 * Locks: one of its own, a leaf, which guards all fields.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "redis/hosts.h"

#define MAX_HOSTS 256

typedef struct KnownHost
{
	char		name[256];		/* DNS has no longer ones */
	char		address[MLC_ADDRESSES_LEN];
	int64		began;
} KnownHost;

static struct
{
	uint32		entered;		/* names so far */
	KnownHost	hosts[MAX_HOSTS];
}		   *table = NULL;
static LWLock *lock;

void
mlc_hosts_init(void)
{
	static const MlcArea area = {
		.name = "mlcache hosts",
		.on_demand = sizeof(*table),
		.tranche = "mlcache hosts",
		.memory = (void **) &table,
		.lock = &lock
	};

	mlc_area_want(&area);
}

static KnownHost *
find(const char *host)
{
	for (uint32 i = 0; i < Min(table->entered, MAX_HOSTS); i++)
		if (strcmp(table->hosts[i].name, host) == 0)
			return &table->hosts[i];
	return NULL;
}

void
mlc_hosts_remember(const char *host, const char *address, int64 began)
{
	KnownHost  *known;

	if (table == NULL || strlen(host) >= sizeof(known->name))
		return;
	LWLockAcquire(lock, LW_EXCLUSIVE);
	known = find(host);
	if (known == NULL || known->began <= began)
	{
		known = known ? known : &table->hosts[table->entered++ % MAX_HOSTS];
		strlcpy(known->name, host, sizeof(known->name));
		strlcpy(known->address, address, sizeof(known->address));
		known->began = began;
	}
	LWLockRelease(lock);
}

bool
mlc_hosts_recall(const char *host, char *address)
{
	KnownHost  *known;

	if (table == NULL)
		return false;
	LWLockAcquire(lock, LW_SHARED);
	known = find(host);
	strlcpy(address, known ? known->address : "", MLC_ADDRESSES_LEN);
	LWLockRelease(lock);
	return address[0] != '\0';
}
