/*-------------------------------------------------------------------------
 *
 * writeback/site/change.c
 *	  What a batch does to a row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/site/bytes.h"
#include "writeback/site/change.h"

void
mlc_site_change_add_step(MlcSiteChange *change, MlcSiteColumn *column, MlcSiteVerb verb, int64 stamp, const char *value)
{
	MlcSiteStep step = {column ? column->merge.name : NULL, column, verb, stamp, value};

	change->steps = lappend(change->steps, memcpy(palloc(sizeof(step)), &step, sizeof(step)));
}

MlcSiteChange *
mlc_site_change_copy(const MlcSiteChange *change)
{
	MlcSiteChange *copy = memcpy(palloc(sizeof(MlcSiteChange)), change, sizeof(MlcSiteChange));

	copy->key = mlc_bytes_of(mlc_bytes_datum(change->key));
	copy->steps = NIL;
	foreach_ptr(MlcSiteStep, step, change->steps)
	{
		MlcSiteStep *own = memcpy(palloc(sizeof(MlcSiteStep)), step, sizeof(MlcSiteStep));

		if (step->value && step->value != mlc_bytes_unknown)
			own->value = pstrdup(step->value);
		copy->steps = lappend(copy->steps, own);
	}
	return copy;
}
