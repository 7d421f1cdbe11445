
-- ======================================================================
-- Gaps in the stream of events.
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

	register('mlc_stream', mlc_stream, 'allow-oom')
end
