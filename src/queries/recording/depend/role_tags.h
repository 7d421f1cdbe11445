/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/role_tags.h
 *	  The roles whose privileges and policies a stamped load depends on.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_ROLE_TAGS_H
#define MLC_DEPEND_ROLE_TAGS_H

#include "postgres.h"

/* All of these need a stamped recording. */

/* For a load that cannot tell as whom it has acted. */
extern void mlc_role_tags_any(void);

/* Call for each function that is not built in. */
extern void mlc_role_tags_function(Oid function);

/* Call for each setting in a function's SET clause. */
extern void mlc_role_tags_setting(const char *name);

/* Call at the end of the load, for the current role and the owners of views. */
extern void mlc_role_tags_finish(void);

#endif							/* MLC_DEPEND_ROLE_TAGS_H */
