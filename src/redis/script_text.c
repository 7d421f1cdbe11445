/*-------------------------------------------------------------------------
 *
 * redis/script_text.c
 *	  The files of lua/, joined into the text of the function library.
 *
 * mlcache.lua comes first, since FUNCTION LOAD wants its "#!lua" line at the
 * top.  The others follow in the order of their names, as the tests and the
 * linter join them.  The Makefile stops if a file is not listed here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/script.h"

const char	mlc_script_text[] = {
#embed "lua/mlcache.lua" suffix(,)
#embed "lua/across.lua" suffix(,)
#embed "lua/cluster.lua" suffix(,)
#embed "lua/glob.lua" suffix(,)
#embed "lua/hit.lua" suffix(,)
#embed "lua/keys.lua" suffix(,)
#embed "lua/lease.lua" suffix(,)
#embed "lua/listing.lua" suffix(,)
#embed "lua/lock.lua" suffix(,)
#embed "lua/merge_decimal.lua" suffix(,)
#embed "lua/merge_gc.lua" suffix(,)
#embed "lua/merge_json.lua" suffix(,)
#embed "lua/merge_kinds.lua" suffix(,)
#embed "lua/merge_open.lua" suffix(,)
#embed "lua/merge_read.lua" suffix(,)
#embed "lua/merge_seal.lua" suffix(,)
#embed "lua/missed.lua" suffix(,)
#embed "lua/near.lua" suffix(,)
#embed "lua/overwrite.lua" suffix(,)
#embed "lua/refill.lua" suffix(,)
#embed "lua/repeat.lua" suffix(,)
#embed "lua/share.lua" suffix(,)
#embed "lua/since.lua" suffix(,)
#embed "lua/stream.lua" suffix(,)
#embed "lua/tag.lua" suffix(,)
#embed "lua/tenure.lua" suffix(,)
#embed "lua/void.lua" suffix(,)
#embed "lua/waiver.lua" suffix(,)
#embed "lua/writer.lua" suffix(,)
	'\0'
};
