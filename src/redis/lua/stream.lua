
-- ======================================================================
-- The stream of events: its gaps, and how far near caches have followed it.
--
-- The relay appends events with plain commands.  The state has the stream's cap for as
-- long as no change has been left out: mlc_disarm removes it with the history, and so
-- does a relay that has no stream.
-- ======================================================================

do
	local STREAM = 'mlc:events'

	local function has_neighbors(ns)
		for other, claim in pairs(claims) do
			if other ~= ns and claims[ns] and claim.db == claims[ns].db then
				return true
			end
		end
		return false
	end

	-- XADD alone is refused when memory is full, and trims only a little at a time.
	local function append(cap, ...)
		redis.call('XADD', STREAM, 'MAXLEN', '~', cap, 'LIMIT', 0, '*', ...)
	end

	-- 0 keys; ns, cap (0 = no stream), here (0/1), version, rule...: the relay goes on with
	-- this cap.  After a gap, or if a lower cap makes one, the stream says that all copies
	-- must go.  here: this node has the stream's slot.
	local function mlc_stream(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 4, 1000000)
		local ns, cap, here = args[1], need_ms('cap', args[2], 0), need_flag('here', args[3])
		local version = need_version('version', args[4])
		local was = tonumber(redis.call('HGET', state_key(ns), 'stream')) or 0
		if here and cap > 0 and (was == 0 or cap < was) then
			for i = 5, #args do
				append(args[2], 'op', 'truncate', 'version', version, 'rule', args[i])
			end
			append(args[2], 'op', 'invalidate_pattern', 'pattern', '*', 'version', version, 'rule', 0)
		elseif here and cap == 0 and was > 0 and not has_neighbors(ns) then
			redis.pcall('XADD', STREAM, 'NOMKSTREAM', 'MAXLEN', 1, '*',
				'op', 'invalidate_pattern', 'pattern', '*', 'version', version, 'rule', 0)
		end
		if cap > 0 then
			redis.call('HSET', state_key(ns), 'stream', args[2])
		elseif was > 0 then
			redis.call('HDEL', state_key(ns), 'stream')
		end
		return redis.status_reply('OK')
	end

	local LEASE_MS = 1000		-- as in lock/followers.c
	local followers = {}		-- by namespace and name; in memory only

	local function live_followers(ns, now)
		local all = followers[ns] or {}
		for name, follower in pairs(all) do
			if math.abs(now - follower.heard) > LEASE_MS then
				all[name] = nil
			end
		end
		return all
	end

	-- A near cache has acted on all events up to this id.  With '' it serves no copy.
	function barriers.follow(ns, name, id, serves)
		local ms, now = tonumber(match(id, '^(%d+)%-%d+$')), now_ms()
		if not ms and id ~= '' then
			arg_error('expected the id of an event')
		end
		local known = followers[ns] and followers[ns][name]
		if ms and serves then
			followers[ns] = known and followers[ns] or live_followers(ns, now)
			followers[ns][name] = {id = id, ms = ms, heard = now}
		elseif known and not ms then
			followers[ns][name] = nil
		end
	end

	-- 0 keys; ns, time (0 at first) -> 0 if no near cache serves copies behind a barrier,
	-- or lacks an event from before the first call.  Else the time to ask again with.
	local function mlc_lagging(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local ns, time, now = args[1], tonumber(args[2]) or arg_error('time must be a number'), now_ms()
		local all, at_end = live_followers(ns, now), {}
		if next(all) and barriers.stands(ns, (select(2, get_state(ns)))) then
			return -1			-- the events are yet to come
		end
		if time <= 0 then
			-- Ids stay ahead of a clock that was set back.
			for _, follower in pairs(all) do
				time = math.max(time, now, follower.ms)
			end
		end
		for _, follower in pairs(all) do
			if follower.ms <= time and not at_end[follower.id] then
				if redis.call('XREAD', 'COUNT', 1, 'STREAMS', STREAM, follower.id) then
					return time
				end
				at_end[follower.id] = true
			end
		end
		return 0
	end

	register('mlc_lagging', mlc_lagging, 'no-writes')
	register('mlc_stream', mlc_stream, 'allow-oom')
end
