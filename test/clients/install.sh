# shellcheck shell=bash
# test/clients/install.sh
#	  Installs the clients in a clean place, from built packages or from a git URL.
#
# Source test/lib/suite.sh first, and call mlc_work.

. "$MLC_TOP/test/npm/modules.sh"

offline=(-q --no-index --no-build-isolation --no-cache-dir --disable-pip-version-check)

make_installation()				# from-packages|from-git DIR
(
	local python node

	mkdir "$2" "$MLC_WORK/checkout"
	cd "$MLC_WORK" || exit
	mlc_copy_tree checkout
	if [ "$1" = from-git ]; then
		git -C checkout init -q
		git -C checkout add -A
		git -C checkout -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm copy
		node=git+file://$MLC_WORK/checkout python="$node#subdirectory=clients/python"
	else
		"$MLC_PYTHON" -m pip wheel "${offline[@]}" --no-deps ./checkout/clients/python
		npm pack --silent ./checkout/clients/node >/dev/null
		python=$(echo "$PWD"/mlcache-*.whl) node=$(echo "$PWD"/mlcache-*.tgz)
	fi
	cd "$2" || exit
	ln -s "$MLC_NODE_MODULES" node_modules
	mkdir app
	cd app || exit
	"$MLC_PYTHON" -m venv --system-site-packages --without-pip venv
	venv/bin/python -m pip install "${offline[@]}" "$python"
	echo '{}' >package.json
	npm install --silent --allow-git=root --cache "$MLC_WORK/npm-cache" "$node"
	[ "$(find . -name py.typed -o -name index.d.ts | wc -l)" = 2 ] || mlc_die "the types do not come $1"
)

# Goes into a copy of the installation, which the jobs of a check make once.  The drivers are
# the system's for Python, and lie above it for Node.
install_clients()				# from-packages|from-git
{
	local shared=${MLC_CHECK:-$MLC_WORK}

	npm_modules
	MLC_CACHE=$shared mlc_cache "$1" make_installation "$1"
	cp -a "$shared/$1" "$MLC_WORK/installed"
	cd "$MLC_WORK/installed/app" || exit
	export NODE_PATH=$PWD/node_modules:$MLC_NODE_MODULES
}
