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

# A TAP file is named NNN_topic.pl, and its job is tap:topic.
mlc_tap_file() { echo "test/t/[0-9][0-9][0-9]_$1.pl"; }
mlc_tap_jobs() { (cd "$MLC_TOP/test/t" && printf '%s\n' [0-9]*.pl) | sed 's/^[0-9]*_\(.*\)\.pl$/tap:\1/'; }

# The pattern of a file's name, or of a range of first letters such as "a-l".
mlc_regress_files() { [[ $1 = ?-? ]] && echo "sql/[$1]*.sql" || echo "sql/$1.sql"; }

mlc_tier_quick()
{
	echo regress:{a-l,m-z} isolation lua tap:{reads,relay_killed,changes,replicate_toast,watch} layering format tree
}

# The main job: delivery, events, locks and audits.  It has four minutes with a cold build, and
# needs few packages.
mlc_tier_first()
{
	echo isolation regress:{a-l,m-z} lua tap:{stream_order,locks,audit,reads,relay_killed,locks_reads,changes} story
	echo tap:stream_gaps
}

# The linters, and every other feature with its commonest faults, on the first tier's build.
mlc_tier_features()
{
	echo lint:{tsc,shellcheck,flake8,mypy,eslint,luacheck,perlcritic,rubocop,phpcs,loops,actionlint}
	echo queue model-rechecks format unit tree layering build-switches
	echo docs http image tap:{strong,cluster,sentinel,alerts}
	echo clients:{blocking,ioredis,holds,node,alchemy,merges,memoize,vary}
	echo django:{querysets,pages,sessions}
	echo tap:{delete,redis_refusals,health,sites_rules,fetch,auditor,merge,standby_l1,application,weak,connections}
	echo tap:{lock_keeper,refill,watch,subscriber}
	echo tap:{incremental,rechecks,results,refresh,buffer,prerequisites,synchronous_apply,visibility,look,reads_and_ddl}
	echo tap:{roles,dump,no_redis,holds,late_change,detach,replicate_toast,prometheus,advise,filters}
}

# Costly variants of what other files test.  Only the third tier runs them, some in their long form.
MLC_LATE_TAP=(tap:{sites_members,cluster_histories,many_databases,sites_schema,sites_repair,results_drivers}
	tap:relay_memory)
MLC_ONLY_LONG_TAP=(tap:{sites_faults,master_stops,cluster_load,sites_compare,cluster_fetch,cluster_day,server_stops}
	tap:{audit_lost,functions_random,rechecks_history,incremental_history,standby_history}
	tap:{outer_join_history,documents_random,random_ddl,async_histories,every_way})

# These need a newer PostgreSQL or Redis than Debian 12 has, so the job pg18 runs them.
MLC_ONLY_PG18_TAP=(tap:{failover_slot_lost,virtual_columns,cluster_databases,cluster_atomic_load})

# These run on the plain build, and the second list only in the third tier.
MLC_PLAIN_TAP=(tap:{ddl_twins,lock_endings,lock_transfers,busy_day,replica_reads,merge_order,sites_day}
	tap:{subscriber_gaps,subscriber_all_tables})
MLC_LATE_PLAIN_TAP=(tap:{busy_two_servers,busy_sentinel,busy_cluster,sites_busy,sites_migrations})

# The other variants and faults.  A TAP file is here unless it is listed above.
mlc_tier_second()
{
	echo model-deltas model-replay lint:clang-tidy build-clang pg18
	echo "${MLC_PLAIN_TAP[@]/#/plain:}"
	echo days:{single,topologies,upgrade,plants} tenancy:{python:odd,python:even,node}
	echo sidecar:{scenes,start,compare,measure} tap:histories history shop plain:installcheck
	echo tap:{slow_loads,directory,timeline}
	echo clients:{files,asyncio,node-redis,many,sessions,python_only,guests,replies,imports,sharing,tenants,pgpool,callers,deciding,templates,spans,events,mirrors,idle}
	echo django:{commands,callers,sharing,tasks,many_to_many,gateways}
	printf 'release:%s\n' "${MLC_RELEASES[0]}" "${MLC_RELEASES[-1]}"
	mlc_tap_jobs | grep -vxFf <(echo "$(mlc_tier_first && mlc_tier_features)" \
		"${MLC_LATE_TAP[@]}" "${MLC_ONLY_LONG_TAP[@]}" "${MLC_ONLY_PG18_TAP[@]}" \
		"${MLC_PLAIN_TAP[@]}" "${MLC_LATE_PLAIN_TAP[@]}" | mlc_lines)
}

# What the second tier's job pg18 runs with PostgreSQL 18 and Redis 8: the sidecar's JSON file, the
# main job, the files that have cases for those versions, and the result cache.
mlc_pg18_jobs()
{
	echo sidecar:{joins,files,history} days:hosted
	mlc_tier_first
	echo tap:{relay_oracle,replaced_key,imports,failover_slot,standby_identity,event_triggers_off}
	echo "${MLC_ONLY_PG18_TAP[@]/tap:cluster_databases/valkey9:cluster_databases}"
	# The longer histories meet this version in the third tier.
	mlc_result_cache_jobs | mlc_lines | grep -vxE 'tap:(results_history|rechecks_history|standby_history|outer_join_history)'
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
	echo sanitize:tap:{sites_members,relay_killed,postgres_killed,redis_restarted,slot,changes,large_transaction,refresh}
	echo sanitize:tap:{standby,reads,warm,fetch,tags_in_l1,strong,locks,audit,auditor,health,cluster,sentinel}
	echo sanitize:tap:{large_values,documents_random,documents_relay,purge_steps,convoys,merge,buffer,holds,standby_l1}
	echo sanitize:tap:{sites_rules,watch,read_sets_precision,delete,preview,overlap,migration_harm,calls_give_way}
	echo sanitize:tap:{filters,ddl_twins}
	echo sanitize:tap:{restart_point,imports,other_decoding,left_to_monitor,cluster_handover,locked_reads,apply_rules}
	echo sanitize:tap:{redeployed_copy,application_keys,event_truth,compare,late_readers}
}

mlc_tier_third-sanitizers-results()
{
	echo sanitize:{cached:regress,maintained:regress,cached:isolation}
	# results_admission starts no server.
	mlc_result_cache_jobs | mlc_lines | sed -n '/:results_admission$/d; s/^tap:/sanitize:&/p'
}

mlc_tier_third-long-faults()
{
	echo long:tap:{sites_faults,master_stops,cluster_load,sites_compare,cluster_fetch,server_stops} "${MLC_LATE_TAP[@]}"
	echo long:{tap,redis8,valkey9}:{cluster_day,cluster_listing,cluster_moves,cluster_handover,cluster_record}
	echo {redis8,valkey9}:{cluster_calls,standby_l1,coverage,cluster_atomic_load} valkey9:cluster_databases
	echo events-on:{redis8,valkey9} redis72
	echo long:tap:{histories,relay_killed,postgres_killed,redis_emptied,redis_restarted,redis_paused,redis_full}
	echo long:tap:{redis_refuses,redis_failover,slot,timeline,changes,network,pitr,standby,two_databases}
	echo long:tap:{reads,store,fetch,layout,audit,audit_lost,tls,acl,synchronous_standby,sentinel,failover_slot}
	echo long:tap:{switchover,test_databases,documents_random,random_ddl,migrations,schema_dump,watch,read_sets_model}
	echo long:tap:{async_histories,shortcut,slow_loads,relay_oracle}
}

mlc_tier_third-long-days()
{
	echo long:{plain:installcheck,history,storefront,shop,clients:{sessions,node,tenants},django:{commands,sharing}}
	echo plain:scenes long:plain:tap:{busy_day,busy_two_servers,busy_sentinel,busy_cluster,ddl_twins,subscriber_gaps}
	echo long:plain:{tap:{sites_busy,sites_migrations,sites_day,lock_transfers},sidecar:history}
	echo long:sidecar:{scenes,start}
	echo long:days:new days:{mended,safeguards} days18:{redis8,valkey9}
}

mlc_tier_third-long-reads() { echo long:tap:{read_sets_random,every_way,functions_random}; }
mlc_tier_third-long-results()
{
	echo long:tap:{rechecks_history,incremental_history,standby_history,outer_join_history,results_history}
}

# 15.1 is the oldest release that conda-forge can install.
mlc_tier_third-pg-15-16() { echo conda:{15.1,16}; }
mlc_tier_third-pg-17-18() { echo matrix:{trixie,forky}; }
mlc_tier_third-pg-19() { echo matrix:experimental; }
mlc_tier_third-arm64() { echo arm64; }

# The tests of the result cache, with its generators of queries.  results_drivers is about drivers.
mlc_result_cache_jobs()
{
	echo tap:{read_sets_random,functions_random,rechecks_history,results_history}
	echo tap:{results,results_standby,results_functions,results_libraries,results_text_rows,results_unknown}
	echo tap:{results_costs,results_notes,results_admission,rechecks,max_age,passed_clock,results_reasons}
	echo tap:{results_monitoring,incremental_attempts,results_harm,results_budget,read_set_budget,set_clauses}
	echo tap:{results_advice,results_unrelated,result_verify,ddl_costs,plpgsql_check,incremental,incremental_history}
	echo tap:{incremental_account,standby_rows,standby_history,outer_join_history}
}

# What runs with each other PostgreSQL, which is named as in the jobs conda:* and matrix:*.
mlc_matrix_jobs()				# VERSION|SUITE
{
	# clang builds for the two ends of the range.
	[[ $1 =~ ^(16|trixie|forky)$ ]] || echo long:build-clang
	echo regress isolation sidecar:{scenes,start,compare}
	echo tap:{cluster_fetch,read_sets_random,watch,reads,redis_restarted,timeline,changes,visibility,tls,acl}
	echo tap:{synchronous_standby,failover_slot,failover_slot_lost,switchover,unwanted_wal,maintenance}
	echo tap:{purge_steps_cluster,purge_roster,convoys,read_sets_precision,synchronous_apply,subscriber,wake_ups}
	echo tap:{shortcut,cluster_down,migration_harm,calls_give_way,filters}
	echo tap:{large_transaction,relay_memory,restart_point,imports,relay_oracle,other_decoding,event_truth,replaced_key}
	echo tap:{virtual_columns,event_triggers_off,rewritten_tables,sites_new_majors,renamed_globals}

	# A sidecar with a JSON file needs PostgreSQL 18.
	[[ ! $1 =~ ^(forky|experimental)$ ]] || echo sidecar:{joins,files}

	# The second tier runs the others on PostgreSQL 18.
	if [ "$1" = forky ]; then
		echo tap:{results_history,rechecks_history,standby_history,outer_join_history}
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
		tap:* | redis8:* | valkey9:*) file=$(mlc_tap_file "$part") ;;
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
				clients:alchemy | clients:spans | clients:sessions | manual:* | tap:every_way) echo fetch:npm fetch:sqlalchemy ;;
				clients:* | tenancy:* | events-on:* | history) echo fetch:npm ;;
				tap:results_drivers | tap:libraries | tap:deploy_tools | tap:compare_libraries | tap:tags) echo fetch:npm ;;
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
