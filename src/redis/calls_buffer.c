/*-------------------------------------------------------------------------
 *
 * redis/calls_buffer.c
 *	  Reads what the functions of write-back answer.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/calls_buffer.h"
#include "redis/cluster.h"

#define OPERAND_SHAPE "[iisss"
#define OPERAND_ELEMENTS 5

/* No namespace has a slash, so this is never the name of a state. */
char *
mlc_call_buffer_head(const char *ns, int slot)
{
	if (slot < 0)
		return psprintf("mlc:state:buffer/%s", ns);
	return psprintf("mlc:state:{%u}buffer/%s", mlc_cluster_tag(slot), ns);
}

bool
mlc_call_read_buffer(const MlcReply *reply, MlcBufferState *state)
{
	MlcReply  **next;

	if (reply == NULL || !mlc_call_fits(reply, "[ssiiiiiiiiiii"))
		return false;
	next = reply->elements;
	state->writer = (*next++)->str;
	state->id = (*next++)->str;
	state->time = (*next++)->integer;
	state->total = (*next++)->integer;
	state->open = (*next++)->integer;
	state->keys = (*next++)->integer;
	state->oldest = (*next++)->integer;
	state->percent = (*next++)->integer;
	state->evicts = (*next++)->integer != 0;
	state->batch = (*next++)->integer;
	state->batch_changes = (*next++)->integer;
	state->batch_total = (*next++)->integer;
	state->kept = (*next)->integer;
	return true;
}

List *
mlc_call_read_pending(const MlcReply *reply)
{
	List	   *operands = NIL;

	if (!mlc_call_fits(reply, "[s"))
		return NIL;
	for (size_t at = 1; at < reply->nelements; at += OPERAND_ELEMENTS)
	{
		MlcPendingOperand *operand = palloc(sizeof(MlcPendingOperand));
		MlcReply	rest = *reply;

		rest.elements += at;
		rest.nelements -= at;
		if (!mlc_call_fits(&rest, OPERAND_SHAPE))
			return NIL;
		operand->writer = reply->elements[0]->str;
		operand->key = rest.elements[0]->integer - 1;
		operand->batch = rest.elements[1]->integer;
		operand->column = rest.elements[2];
		operand->value = rest.elements[3];
		operand->stamp = strtoi64(rest.elements[4]->str, NULL, 10);
		operands = lappend(operands, operand);
	}
	return operands;
}
