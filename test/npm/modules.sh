# shellcheck shell=bash
# test/npm/modules.sh
#	  npm_modules installs the packages of test/npm/package-lock.json below
#	  MLC_WORK, never into the checkout, and exports their directory as
#	  MLC_NODE_MODULES.  A caller who has them already sets that variable.
#
# Source test/lib/env.sh first, and call mlc_work.

export npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false

npm_modules()
{
	[ -z "${MLC_NODE_MODULES:-}" ] || return 0
	mkdir -p "$MLC_WORK/npm"
	cp "$MLC_TOP"/test/npm/package{,-lock}.json "$MLC_WORK/npm"
	(cd "$MLC_WORK/npm" && npm ci --include=dev --prefer-offline --ignore-scripts \
		--fetch-retries=5 --loglevel=error) || return 1
	export MLC_NODE_MODULES=$MLC_WORK/npm/node_modules
}
