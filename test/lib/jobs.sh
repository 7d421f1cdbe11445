# shellcheck shell=bash
# test/lib/jobs.sh
#	  The jobs of test/check: which tier each is in, and what must be made for it.
#
# A job is STEP or STEP:PART, and test/lib/step runs it.  "long:" before a job asks for
# its heavier loads and longer random runs, "sanitize:" for a server with assertions
# and sanitizers, and "plain:" for the library that users build, with default settings.
# Jobs start in the order of these lists, so the longest stand first.
#
# Source test/lib/env.sh first.

# A new release gets a line here, and its store-VERSION.sql and check-VERSION.sh in test/release.
MLC_RELEASES=(1.0 1.1 1.2 1.3 1.4 1.5 1.6 1.7 1.8 1.9 1.10 1.11)
# shellcheck disable=SC2034
declare -A MLC_COMMITS=(
	[1.0]=d09c537da78acc375ea7493e438fb478774a8b94
	[1.1]=48b3ea91e48e4cd1381baf4716d9fa9c3c65d6cd
	[1.2]=69d50add29e4a88ddd8dff6b5da585d6967eb168
	[1.3]=2e0d0527c449f182d4eb72892044e5e7ce3e5cc8
	[1.4]=9b387c73a3787798f8f5a06315deb903eda02053
	[1.5]=d928976d883449dc6a5ed4df554a1e48240e6af0
	[1.6]=bf6b54ef5daab8df3f020f8bda78e5da1d92e19e
	[1.7]=351e12ed0dbf12553bbe405b6f3f5c0526fda2da
	[1.8]=8d18149429e7f4c53c610a29291c7b66a86bea72
	[1.9]=d708d3289f4d250c6a723c9b21e4b8ea504d41de
	[1.10]=2b50b8d13956e6c8744ca1f834628621b072c96d
	[1.11]=89835ac74843bd57030bc2ca3a066247dee79026
)

# The TAP files whose numbers begin with a pattern.
mlc_tap_jobs() { (cd "$MLC_TOP/test/t" && { compgen -G "$1*.pl" || true; }) | sort | xargs -r printf 'tap:%.3s\n'; }

# The pattern of a file's name, or of a range of first letters such as "a-l".
mlc_regress_files() { [[ $1 = ?-? ]] && echo "sql/[$1]*.sql" || echo "sql/$1.sql"; }

mlc_tier_quick() { echo regress:{a-l,m-z} isolation lua tap:{030,001,011,022,272} layering format tree; }

# The main job: delivery, events, locks and audits.  It has four minutes with a cold build, and
# needs few packages.
mlc_tier_first() { echo isolation regress:{a-l,m-z} lua tap:{039,050,060,030,001,053,011} story tap:041; }

# The linters, and every other feature with its commonest faults, on the first tier's build.
mlc_tier_features()
{
	echo lint:{tsc,shellcheck,flake8,mypy,eslint,luacheck,perlcritic,rubocop,phpcs,loops,actionlint}
	echo queue model-rechecks format unit tree layering build-switches
	echo docs http image tap:{040,090,103,070}
	echo clients:{blocking,ioredis,holds,node,alchemy,merges,memoize,vary}
	echo django:{querysets,pages,sessions}
	echo tap:{401,028,071,211,034,061,190,202,321,012,150,160,222,272,310}
	echo tap:{394,360,330,016,196,020,300,014,032,120,240}
	echo tap:{023,134,200,027,029,022,073,174,452}
}

# Costly variants of what other files test.  Only the third tier runs them, some in their long form.
MLC_LATE_TAP=(tap:{213,092,162,212,260,323,473})
MLC_ONLY_LONG_TAP=(tap:{214,036,091,265,093,094,035,082,345,362,395,398,399,170,230,423,410})

# These need a newer PostgreSQL or Redis than Debian 12 has, so the job pg18 runs them.
MLC_ONLY_PG18_TAP=(tap:{105,800,810,811})

# The other variants and faults.  A TAP file is here unless it is listed above.
# Those from 500 to 599 run on the plain build, and five of them only in the third tier.
mlc_tier_second()
{
	echo model-deltas model-replay lint:clang-tidy build-clang pg18
	mlc_tap_jobs 5 | sed '/:52[1-3]/d; /:54[12]/d; s/^/plain:/'
	echo days:{single,topologies,upgrade,plants} tenancy:{python,node}
	echo sidecar:{scenes,start,compare,measure} tap:080 history shop plain:installcheck tap:{044,276,010}
	echo clients:{files,asyncio,node-redis,many,sessions,python_only,guests,replies,imports,sharing,tenants,pgpool,callers,deciding,templates,spans,events,mirrors,idle}
	echo django:{commands,sharing,tasks,many_to_many,gateways}
	printf 'release:%s\n' "${MLC_RELEASES[0]}" "${MLC_RELEASES[-1]}"
	mlc_tap_jobs '[0-46-9]' | grep -vxFf <(echo "$(mlc_tier_first && mlc_tier_features)" \
		"${MLC_LATE_TAP[@]}" "${MLC_ONLY_LONG_TAP[@]}" "${MLC_ONLY_PG18_TAP[@]}" | mlc_lines)
}

# What the second tier's job pg18 runs with PostgreSQL 18 and Redis 8: the sidecar's JSON file, the
# main job, the files that have cases for those versions, and the result cache.
mlc_pg18_jobs()
{
	echo sidecar:{joins,files,history} days:hosted
	mlc_tier_first
	echo tap:{602,761,601,104,711,801} "${MLC_ONLY_PG18_TAP[@]/tap:810/valkey9:810}"
	# The longer histories meet this version in the third tier.
	mlc_result_cache_jobs | mlc_lines | grep -vxE 'tap:(322|362|398|399)'
}

# The third tier comes in parts, each with a budget of an hour on two CPUs.  The part NAME is
# the tier third-NAME, and .github/workflows/check.yml has a job for it.
MLC_PARTS=(models platforms releases sanitizers sanitizers-results long-faults long-days long-reads long-results
	pg-15-16 pg-17-18 pg-19 arm64)

mlc_tier_third()
{
	local part

	for part in "${MLC_PARTS[@]}"; do
		"mlc_tier_third-$part"
	done
}

mlc_tier_third-models()
{
	echo model model-stamps model-cluster fuzz-mutants fuzz lua-mutants
	echo long:lint:{clang-tidy,shellcheck,flake8,eslint,perlcritic} long:build-clang
}

mlc_tier_third-platforms()
{
	echo fresh:{quickstart,measure,check,readme,docker} package:{trixie,forky} pgsuite patroni pg_upgrade:{trixie,forky}
}

mlc_tier_third-releases()
{
	echo clients:newest long:tenancy:{python,node}
	echo django:{suite,crawl,frameworks,migrators} clients:{examples,prisma,jest,debian-pg,cluster}
	echo "long:sites:${MLC_RELEASES[-1]}" "manual:${MLC_RELEASES[-1]}"
	printf 'release:%s\n' "${MLC_RELEASES[@]:1:${#MLC_RELEASES[@]}-2}"
}

# Between them these TAP files reach every worker, every kind of rule and every kind of Redis.
mlc_tier_third-sanitizers()
{
	echo sanitize:{regress,pgsuite,isolation,planted}
	echo sanitize:tap:{213,001,002,004,009,011,013,016,019,030,033,034,037,040,050,060,061,071,090,103}
	echo sanitize:tap:{140,170,171,180,185,190,196,200,202,211,272,278,401,403,422,450,451,452,500}
	echo sanitize:tap:{600,601,604,610,630,640,641,643,644,650,660,670}
}

mlc_tier_third-sanitizers-results()
{
	echo sanitize:{cached:regress,maintained:regress,cached:isolation}
	# 352 starts no server.
	mlc_result_cache_jobs | mlc_lines | sed -n '/:352/d; s/^tap:/sanitize:&/p'
}

mlc_tier_third-long-faults()
{
	echo long:tap:{214,036,091,265,093,035} "${MLC_LATE_TAP[@]}"
	echo long:{tap,redis8,valkey9}:{094,445,446,630,631}
	echo {redis8,valkey9}:{155,202,486,811} valkey9:810 events-on:{redis8,valkey9} redis72
	echo long:tap:{080,001,002,003,004,005,006,007,008,009,010,011,015,018,019,130}
	echo long:tap:{030,031,034,038,060,082,100,101,102,103,104,106,133,170,230,231,233,272,275,423,426,044,602}
}

mlc_tier_third-long-days()
{
	echo long:{plain:installcheck,history,storefront,shop,clients:{sessions,node,tenants},django:{commands,sharing}}
	echo plain:scenes long:plain:tap:{520,521,522,523,500,550}
	echo long:plain:{tap:{541,542,543,511},sidecar:history} long:sidecar:{scenes,start}
	echo long:days:new days:{mended,safeguards} days18:{redis8,valkey9}
}

mlc_tier_third-long-reads() { echo long:tap:{277,410,345}; }
mlc_tier_third-long-results() { echo long:tap:{362,395,398,399,322}; }

# 15.1 is the oldest release that conda-forge can install.
mlc_tier_third-pg-15-16() { echo conda:{15.1,16}; }
mlc_tier_third-pg-17-18() { echo matrix:{trixie,forky}; }
mlc_tier_third-pg-19() { echo matrix:experimental; }
mlc_tier_third-arm64() { echo arm64; }

# The tests of the result cache, with its generators of queries.  323 is about drivers.
mlc_result_cache_jobs()
{
	echo tap:{277,345,362,322}
	mlc_tap_jobs '3[3-9]'
}

# What runs with each other PostgreSQL, which is named as in the jobs conda:* and matrix:*.
mlc_matrix_jobs()				# VERSION|SUITE
{
	# clang builds for the two ends of the range.
	[[ $1 =~ ^(16|trixie|forky)$ ]] || echo long:build-clang
	echo regress isolation sidecar:{scenes,start,compare}
	echo tap:{093,277,272,030,004,010,011,014,100,101,102,104,105,106,143,163,181,182,185,278,300,310,425,426,440,450,451,452}
	echo tap:{013,473,600,601,602,604,650,761,800,801,802,803,804}

	# A sidecar with a JSON file needs PostgreSQL 18.
	[[ ! $1 =~ ^(forky|experimental)$ ]] || echo sidecar:{joins,files}

	# The second tier runs the others on PostgreSQL 18.
	if [ "$1" = forky ]; then
		echo tap:{322,362,398,399}
	else
		mlc_result_cache_jobs
	fi
}

mlc_ci_jobs() { mlc_tier_first && mlc_tier_features && mlc_tier_second; }
mlc_tier_all() { mlc_ci_jobs && mlc_tier_third; }

mlc_lines() { tr -s ' ' '\n' | awk 'NF && !seen[$0]++'; }

# Dies unless there is such a step, and the file that the job names.
mlc_check_job()					# JOB
{
	local part=${1#*:} file

	grep -q "^step_${1%%:*}()" "$MLC_TOP/test/lib/step" || mlc_die "no job $1; \"test/check -l all\" lists them"
	case $1 in
		tap:* | redis8:* | valkey9:*) file="test/t/${part}_*.pl" ;;
		regress:*) file=$(mlc_regress_files "$part") ;;
		isolation:*) file=test/isolation/specs/$part.spec ;;
		docs:*) file=docs/$part ;;
		http:*) file=test/http/${part%%.*}.py ;;
		*) return 0 ;;
	esac
	compgen -G "$MLC_TOP/$file" >/dev/null || mlc_die "no job $1: there is no $file"
}

# Prints the jobs that the words stand for, one on each line.  A word is a tier, what the names of
# listed jobs begin with, or a job, which need not be listed.
mlc_jobs_named()				# WORD...
{
	local word job

	for word; do
		job=${word#long:} job=${job#sanitize:} job=${job#plain:}
		if declare -F "mlc_tier_$word" >/dev/null; then
			"mlc_tier_$word"
		elif mlc_tier_all | mlc_lines | awk -v word="$word" '$0 == word { exact = 1 }
			index($0, word ":") == 1 { parts = parts " " $0 } END { print exact ? word : parts; exit !exact && !parts }'; then
			continue
		else
			mlc_check_job "$job"
			echo "$word"
		fi
	done | mlc_lines
}

# 1 compiles, fetches and installs, so that no server starves for that.  2 tests on servers.
# 3 runs a check of its own.
mlc_stage_of()					# JOB
{
	case ${1#long:} in
		matrix:* | conda:* | days18:* | pg18 | arm64 | fresh:check) echo 3 ;;
		build* | fetch:* | lint:* | layering | format | tree | queue | unit | model* | fuzz* | fresh:* | package:*) echo 1 ;;
		*) echo 2 ;;
	esac
}

# Prints the jobs, after those that make what they need.
mlc_jobs_with_needs()			# JOB...
{
	local job

	{
		for job in "${@#long:}"; do
			case $job in
				sanitize:*) echo build-sanitized ;;
				plain:*) echo build-plain ;;
				lua | lua:* | lua-mutants* | quickstart) ;;
				*) [ "$(mlc_stage_of "$job")" != 2 ] || echo build ;;
			esac
			job=${job#plain:}
			case ${job#sanitize:} in
				release:*) echo "build-$job" ;;
				days:upgrade | days:new) echo "build-release:${MLC_RELEASES[-1]}" ;;
				sites:*) echo "build-release:${job#*:}" ;;
				clients:alchemy | clients:spans | clients:sessions | manual:* | tap:410) echo fetch:npm fetch:sqlalchemy ;;
				clients:* | tenancy:* | events-on:* | history | tap:323 | tap:405 | tap:645 | tap:661 | tap:860) echo fetch:npm ;;
				django:many_to_many | django:suite*) echo fetch:django ;;
			esac
		done
		echo "$@"
	} | mlc_lines
}

# Prints what test/lib/queue reads: each job with its stage, and the seconds
# after which it counts as hung.  A job on servers comes MLC_REPEAT times.
mlc_jobs_staged()				# JOB...
{
	local job stage limit short run

	short=" $(mlc_ci_jobs | xargs) "
	for job; do
		# The longest jobs compute for over twenty minutes, and get two fifths of a CPU.
		stage=$(mlc_stage_of "$job") limit=$((120 * MLC_PATIENCE))
		# Compilers and linters wait for nothing, so their time depends only on the machine's load.
		[[ $short != *" $job "* || $stage != 2 ]] || limit=$((10 * MLC_PATIENCE))
		echo "$job $stage $limit"
		for ((run = 2; stage == 2 && run <= ${MLC_REPEAT:-1}; run++)); do
			echo "$job@$run $stage $limit"
		done
	done
}
