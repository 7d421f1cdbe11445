
-- ======================================================================
-- Which rules that replicate have all their rows here.
--
-- The state has a field for each such rule, so whatever loses the state or
-- brings back an older one also says that a refill is due.  A refill under way
-- is known in memory only: a promoted replica may lack rows that it has written.
-- ======================================================================
do
	local FIELD = 'complete '	-- and the id of the rule
	local running = {}			-- by namespace and rule: the token of a refill

	-- 0 keys; ns, rule, token, finished (0/1) ->
	--	 'complete'	 no refill is needed, or this one has finished
	--	 'begun'	 the refill of this token must start at the first row
	--	 'running'	 it may go on, since nothing was purged
	--	 'unarmed'
	local function mlc_refill(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 4, 4)
		local ns, rule = need_name('namespace', args[1]), need_name('rule', args[2])
		local token, finished = need_token(args[3]), need_flag('finished', args[4])
		local nonce, applied = get_state(ns)
		if not is_armed(ns, nonce) or not applied then
			return 'unarmed'
		elseif redis.call('HGET', state_key(ns), FIELD .. rule) then
			return 'complete'
		end
		running[ns] = running[ns] or {}
		if running[ns][rule] ~= token then
			running[ns][rule] = token
			return 'begun'
		elseif not finished then
			return 'running'
		end
		running[ns][rule] = nil
		redis.call('HSET', state_key(ns), FIELD .. rule, '')
		return 'complete'
	end

	-- 0 keys; ns [, rule]: the rule loses rows; without one, all do.  The
	-- state may have left with its hash slot, and then says nothing anyway.
	local function mlc_incomplete(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 2)
		local ns = need_name('namespace', args[1])
		local rules = {args[2]}
		if #rules == 0 then
			running[ns] = nil
			for i, field in ipairs(redis.pcall('HGETALL', state_key(ns))) do
				rules[#rules + 1] = i % 2 == 1 and match(field, '^' .. FIELD .. '(.+)') or nil
			end
		end
		for _, rule in ipairs(rules) do
			if running[ns] then
				running[ns][rule] = nil
			end
			redis.pcall('HDEL', state_key(ns), FIELD .. rule)
		end
		return redis.status_reply('OK')
	end

	-- 0 keys; ns, rule -> 1 if all its rows are here, else 0.
	local function mlc_refilled(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		return redis.pcall('HGET', state_key(args[1]), FIELD .. args[2]) == '' and 1 or 0
	end

	-- 0 keys; ns, relay, waiting (0/1): whether this relay has rows to load again.  Its queue
	-- ends with it, so if another relay had some, all rules lose rows.  -> 1 if so, else 0.
	local function mlc_reloading(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local state, relay, waiting = state_key(args[1]), need_name('relay', args[2]), need_flag('waiting', args[3])
		if not get_state(args[1]) then
			return 0
		end
		local lost = (redis.call('HGET', state, 'reloading') or relay) ~= relay
		if lost then
			mlc_incomplete(keys, {args[1]})
		end
		if waiting then
			redis.call('HSET', state, 'reloading', relay)
		else
			redis.call('HDEL', state, 'reloading')
		end
		return lost and 1 or 0
	end

	-- 0 keys -> 1 if the caller's ACL lets it ask for the size of any key, else 0.
	local function mlc_may_measure(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 0, 0)
		local is_known, is_allowed = pcall(redis.acl_check_cmd, 'MEMORY', 'USAGE', '')
		return is_known and is_allowed and 1 or 0
	end

	reading.STEADY.mlc_reloading = true
	register('mlc_may_measure', mlc_may_measure, 'no-writes')
	register('mlc_reloading', mlc_reloading, 'allow-oom')
	register('mlc_refilled', mlc_refilled, 'no-writes')
	register('mlc_refill', mlc_refill, 'allow-oom')
	register('mlc_incomplete', mlc_incomplete, 'allow-oom')
end
