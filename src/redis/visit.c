/*-------------------------------------------------------------------------
 *
 * redis/visit.c
 *	  Files that remember which Redis servers a database has used.
 *
 * Each record is a file in the directory "mlcache" of the data directory.  Its
 * name holds the fields of MlcVisit, so a change of state is one rename.  Its
 * content is the server's name and then the name and value of each setting, each
 * ended by a NUL.  That includes the password, as the catalog beside it does.  The
 * relay's notes come last, in the form of settings.
 *
 * Files are used since they outlive DROP EXTENSION and DROP DATABASE, and can be
 * read without a database.
 *
 * Locks: none.  Whoever finds a file gone has nothing to do for it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "base/list.h"
#include "commands/defrem.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "redis/datafile.h"
#include "redis/members.h"
#include "redis/visit.h"
#include "storage/fd.h"

/* By MlcVisitNote.  Each name has a blank, which no option's has. */
static const char *const notes[] = {"first purges", "has moved", "last process", "cluster record"};

static const char *const endings[] = {"used", "moved", "left", "refused"};

static char *
path_of(const MlcVisit *visit)
{
	return psprintf(MLC_DATA_DIRECTORY "/%u-%u-%016llx-%016llx.%s", visit->dbid,
					visit->serverid, (unsigned long long) visit->place,
					(unsigned long long) visit->id, endings[visit->state]);
}

static bool
parse_name(const char *name, MlcVisit *visit)
{
	unsigned long long place;
	unsigned long long id;
	char		ending[16];

	if (sscanf(name, "%u-%u-%llx-%llx.%15s", &visit->dbid, &visit->serverid,
			   &place, &id, ending) != 5)
		return false;
	visit->place = place;
	visit->id = id;
	for (int i = 0; i < (int) lengthof(endings); i++)
		if (strcmp(ending, endings[i]) == 0)
		{
			visit->state = (MlcVisitState) i;
			return true;
		}
	return false;
}

List *
mlc_visit_list(Oid dbid)
{
	DIR		   *dir = AllocateDir(MLC_DATA_DIRECTORY);
	List	   *visits = NIL;
	struct dirent *entry;
	MlcVisit	visit;

	if (dir == NULL && errno == ENOENT)
		return NIL;
	while ((entry = ReadDirExtended(dir, MLC_DATA_DIRECTORY, WARNING)) != NULL)
		if (parse_name(entry->d_name, &visit) &&
			(!OidIsValid(dbid) || visit.dbid == dbid))
			visits = lappend(visits, memcpy(palloc(sizeof(visit)), &visit, sizeof(visit)));
	FreeDir(dir);
	return visits;
}

MlcVisit *
mlc_visit_find(const MlcServer *server, MlcVisitState state)
{
	ListCell   *lc;

	foreach(lc, mlc_visit_list(MyDatabaseId))
	{
		MlcVisit   *visit = lfirst(lc);

		if (visit->serverid == server->serverid && visit->place == server->place &&
			visit->state == state)
			return visit;
	}
	return NULL;
}

/* The next text of a record; "" behind the last. */
static char *
next_text(StringInfo content)
{
	char	   *text = content->data + content->cursor;

	content->cursor = Min(content->cursor + (int) strlen(text) + 1, content->len);
	return text;
}

static void
add_text(StringInfo content, const char *text)
{
	appendBinaryStringInfo(content, text, (int) strlen(text) + 1);
}

/* As mlc_visit_note(). */
static char *
find_note(StringInfo content, MlcVisitNote kind)
{
	if (content->len == 0)
		return content->data;
	content->cursor = 0;
	(void) next_text(content);
	while (content->cursor < content->len)
	{
		char	   *option = next_text(content);
		char	   *value = next_text(content);

		if (strcmp(option, notes[kind]) == 0)
			return value;
	}
	return NULL;
}

/* A NULL note leaves that as it is. */
static void
store(const MlcServer *server, const MlcVisit *visit, MlcVisitNote kind, const char *note)
{
	StringInfo	old = mlc_datafile_read(path_of(visit));
	StringInfo	content = makeStringInfo();
	ListCell   *lc;

	/* take_over() writes a server's record while the relay writes others. */
	char	   *temporary = psprintf(MLC_DATA_DIRECTORY "/%u-%u.tmp", MyDatabaseId, server->serverid);

	add_text(content, server->name);
	foreach(lc, server->settings)
	{
		DefElem    *def = lfirst(lc);

		add_text(content, def->defname);
		add_text(content, defGetString(def));
	}
	for (MlcVisitNote each = 0; each < lengthof(notes); each++)
	{
		const char *text = note && each == kind ? note : find_note(old, each);

		if (text == NULL)
			continue;
		add_text(content, notes[each]);
		add_text(content, text);
	}
	if (old->len != content->len || memcmp(old->data, content->data, old->len) != 0)
		mlc_datafile_write(path_of(visit), temporary, content);
}

void
mlc_visit_record(const MlcServer *server, MlcVisitState state, uint64 id)
{
	MlcVisit	visit = {MyDatabaseId, server->serverid, server->place, id, state};

	store(server, &visit, MLC_NOTE_JOINING, NULL);
}

char *
mlc_visit_note(const MlcServer *server, MlcVisitNote kind)
{
	MlcVisit   *visit = mlc_visit_find(server, MLC_VISIT_USED);

	return find_note(visit ? mlc_datafile_read(path_of(visit)) : makeStringInfo(), kind);
}

char *
mlc_visit_search_note(MlcVisitNote kind, const char *prefix)
{
	ListCell   *lc;

	foreach(lc, mlc_visit_list(MyDatabaseId))
	{
		char	   *note = find_note(mlc_datafile_read(path_of(lfirst(lc))), kind);

		if (note && strncmp(note, prefix, strlen(prefix)) == 0)
			return note;
	}
	return NULL;
}

void
mlc_visit_set_note(const MlcServer *server, MlcVisitNote kind, const char *note)
{
	MlcVisit   *visit = mlc_visit_find(server, MLC_VISIT_USED);

	if (visit)
		store(server, visit, kind, note);
}

MlcServer *
mlc_visit_server(const MlcVisit *visit)
{
	StringInfo	content = mlc_datafile_read(path_of(visit));
	char	   *name = next_text(content);
	List	   *settings = NIL;
	MlcServer  *server;

	while (content->cursor < content->len)
	{
		char	   *option = next_text(content);
		Node	   *value = (Node *) makeString(next_text(content));

		if (strchr(option, ' ') == NULL)
			settings = lappend(settings, makeDefElem(option, value, -1));
	}
	server = mlc_server_make(visit->dbid, visit->serverid, name, settings);
	return server->place == visit->place ? server : NULL;
}

/* A rename that a crash undoes is made again, so it need not be durable. */
void
mlc_visit_set_state(MlcVisit *visit, MlcVisitState state)
{
	char	   *from = path_of(visit);

	visit->state = state;
	if (rename(from, path_of(visit)) != 0)
		mlc_datafile_complain("rename", from);
}

void
mlc_visit_remove(const MlcVisit *visit)
{
	mlc_datafile_remove(path_of(visit));

	/* A server that has returned to a url has two records of it. */
	foreach_ptr(MlcVisit, other, mlc_visit_list(visit->dbid))
	{
		if (other->serverid == visit->serverid && other->place == visit->place)
			return;
	}
	mlc_members_forget(mlc_members_key(visit->serverid, visit->place));
}
