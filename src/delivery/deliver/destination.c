/*-------------------------------------------------------------------------
 *
 * delivery/deliver/destination.c
 *	  Puts destinations and their targets together, and takes them apart.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/guest.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/reopen.h"
#include "delivery/deliver/spare.h"
#include "delivery/deliver/tenure.h"
#include "delivery/deliver/term.h"
#include "utils/memutils.h"

List	   *mlc_destinations = NIL;

MlcDestination *
mlc_destination_create(const MlcDestinationKind *kind, MlcServer *server, MemoryContext context)
{
	MlcDestination *destination = MemoryContextAllocZero(context, kind->size);
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	mlc_destinations = lappend(mlc_destinations, destination);
	MemoryContextSwitchTo(old);
	destination->kind = kind;
	destination->server = server;
	server->options.login = &server->options;
	destination->context = context;
	destination->unsure = kind->discover != NULL;
	(void) mlc_destination_add_target(destination);
	return destination;
}

void
mlc_destination_destroy(MlcDestination *destination)
{
	while (destination->targets != NIL)
		mlc_destination_drop_target(destination, linitial(destination->targets));
	mlc_destinations = list_delete_ptr(mlc_destinations, destination);
	MemoryContextDelete(destination->context);
}

MlcTarget *
mlc_destination_add_target(MlcDestination *destination)
{
	MlcTarget  *target = mlc_target_create(destination->server, destination->kind->target_size);
	MemoryContext old = MemoryContextSwitchTo(target->context);

	target->dialect = destination->kind->dialect;
	target->pipeline = mlc_pipeline_create();
	target->frontier = palloc0(sizeof(MlcFrontier));
	target->term = mlc_term_create();
	target->spare = mlc_spare_create();
	target->tenure = palloc0(sizeof(MlcTenure));
	target->arming = mlc_arming_create();
	target->reopen = mlc_reopen_create();
	if (destination->targets != NIL)
	{
		MlcTarget  *first = linitial(destination->targets);

		target->sibling = first->sibling;
		if (first->guest)
			mlc_guest_attach(target, first->guest->declared);
	}
	MemoryContextSwitchTo(destination->context);
	destination->targets = lappend(destination->targets, target);
	MemoryContextSwitchTo(old);
	return target;
}

void
mlc_destination_drop_target(MlcDestination *destination, MlcTarget *target)
{
	ListCell   *lc;

/* The newest target takes its turn, as a promoted replica takes its master's. */
	foreach(lc, destination->targets)
	{
		if (lfirst(lc) == target)
			lfirst(lc) = llast(destination->targets);
	}
	destination->targets = list_delete_last(destination->targets);
	mlc_term_depose(target);
	mlc_target_destroy(target);
}

MlcDestination *
mlc_destination_of(MlcTarget *target)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->server == target->server)
			return destination;
	}
	elog(ERROR, "target \"%s\" has no destination", target->label);
}

void
mlc_destination_rename(MlcDestination *destination, const char *name)
{
	MemoryContext old = MemoryContextSwitchTo(destination->context);
	MlcServer  *server = destination->server;
	MlcVisit   *visit = mlc_visit_find(server, MLC_VISIT_USED);

	foreach_ptr(MlcTarget, target, destination->targets)
		target->label = psprintf("%s%s", name, target->label + strlen(server->name));
	server->name = pstrdup(name);
	MemoryContextSwitchTo(old);
	if (visit)
		mlc_visit_record(server, MLC_VISIT_USED, visit->id);
}
