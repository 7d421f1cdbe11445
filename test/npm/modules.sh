# shellcheck shell=bash
# test/npm/modules.sh
#	  npm_modules installs the packages of test/npm/package-lock.json below
#	  MLC_CACHE, never into the checkout, and exports their directory as
#	  MLC_NODE_MODULES.  A caller who has them already sets that variable.
#
# Source test/lib/env.sh first.
. "$MLC_TOP/test/lib/cache.sh"

export npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false

npm_install()					# DIRECTORY
{
	mkdir "$1" && cp "$MLC_TOP"/test/npm/package{,-lock}.json "$1" || exit
	(cd "$1" && npm ci --engine-strict --include=dev --prefer-offline --ignore-scripts --fetch-retries=5 --loglevel=error) || exit
}

npm_modules()
{
	local name

	[ -z "${MLC_NODE_MODULES:-}" ] || return 0
	name=npm-$(sha256sum <"$MLC_TOP/test/npm/package-lock.json" | cut -c 1-12)
	(mlc_cache "$name" npm_install) || return 1
	export MLC_NODE_MODULES=$MLC_CACHE/$name/node_modules
}
