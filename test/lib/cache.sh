# shellcheck shell=bash
# test/lib/cache.sh
#	  What takes long to make and does not change is kept between runs in
#	  MLC_CACHE, ~/.cache/mlcache by default.  It can be removed at any time
#	  when no test runs.  Source test/lib/env.sh first.

export MLC_CACHE=${MLC_CACHE:-${XDG_CACHE_HOME:-${HOME:-/nonexistent}/.cache}/mlcache}

# Runs "COMMAND... DIRECTORY" to make $MLC_CACHE/NAME, unless that is there.  The
# directory gets its name when it is complete; a second caller waits for it.
mlc_cache()						# NAME COMMAND...
{
	local dir=$MLC_CACHE/$1 lock

	mkdir -p "$MLC_CACHE" || mlc_die "set MLC_CACHE to a directory that you can write"
	exec {lock}>"$dir.lock"
	flock "$lock"
	if [ ! -d "$dir" ]; then
		rm -rf "$dir.new"
		"${@:2}" "$dir.new"
		mv "$dir.new" "$dir"
	fi
	exec {lock}>&-
}
