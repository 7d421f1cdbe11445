
-- ======================================================================
-- The latest removals of read sets, for clients that keep copies of them.
--
-- A client asks once in each request what has gone since it last asked.  A log
-- begins with the first such question, and lies in memory only.  Whatever may remove
-- entries without naming them ends it, and then every client drops all its copies.
--
-- It is one text of keys joined by spaces, held in pieces by their offsets, so that
-- a removal of many keys costs no step for each.  A cursor is the offset of a piece.
-- ======================================================================

do
	local KEPT_BYTES = 512 * 1024
	local logs = {}				-- by namespace
	local begun = 0

	local function append(log, piece)
		log.pieces[log.to] = piece
		log.to = log.to + #piece + 1
		while log.to - log.from > KEPT_BYTES do
			local oldest = log.from
			log.from = oldest + #log.pieces[oldest] + 1
			log.pieces[oldest] = nil
		end
	end

	function read_sets.removed(ns, keys)
		local log = logs[ns]
		for i = 1, log and #keys or 0 do
			if read_sets.has(keys[i]) then
				append(log, keys[i])
			end
		end
	end

	-- Any key that begins with this text may have gone.
	function read_sets.purged(ns, head)
		if read_sets.has(head) or sub(read_sets.PREFIX, 1, #head) == head then
			logs[ns] = nil
		end
	end

	-- 0 keys; ns, keys joined by spaces: the relay has removed these by UNLINK, which
	-- costs less than a function.
	local function mlc_unlinked(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		if logs[args[1]] then
			append(logs[args[1]], args[2])
		end
		return redis.status_reply('OK')
	end

	-- 0 keys; ns, template: the relay has removed the keys of this template by a scan.
	local function mlc_purged(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		read_sets.purged(args[1], args[2])
		return redis.status_reply('OK')
	end

	local function log_of(ns, nonce)
		if not logs[ns] or logs[ns].nonce ~= nonce then
			begun = begun + 1
			logs[ns] = {nonce = nonce, name = format('%s.%.0f.%d', nonce, now_ms(), begun),
				from = 0, to = 0, pieces = {}}
		end
		return logs[ns]
	end

	-- For how long the namespace serves read sets without word from the relay.
	local function ms_left(ns)
		local now, left = now_ms(), read_sets.LIFE_MS
		for _, term in pairs({terms[ns], reading.deadlines[ns]}) do
			left = math.min(left, now < term.from and 0 or term.to - now)
		end
		return left
	end

	-- 0 keys; ns, the beginning of its holder's name, cursor ('' at first) ->
	--	 {'some', cursor, applied, ms, keys}	these keys, joined by spaces, have gone
	--	 {'all', cursor, applied, ms, ''}		any may have gone
	--	 {'unarmed'}							use no copy
	-- The other copies may be used for ms at most.  A cluster always says 'unarmed'.
	local function mlc_since(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns, holder = args[1], args[2]
		local nonce, applied = get_state(ns)
		local claim, left = claims[ns], ms_left(ns)
		if not is_armed(ns, nonce) or not applied or left <= 0 or tags[ns] or
			barriers.stands(ns, applied) or not claim or not is_held_by(claim, holder) then
			return {'unarmed'}
		end
		if blocked[ns] and blocked[ns].all then
			return {'unarmed'}
		end
		local log, gone = log_of(ns, nonce), {}
		local cursor = format('%s/%.0f', log.name, log.to)
		local name, at = match(args[3], '^([^/]*)/(%d+)$')
		at = name == log.name and tonumber(at)
		while at and log.pieces[at] do
			gone[#gone + 1] = log.pieces[at]
			at = at + #log.pieces[at] + 1
		end
		if at ~= log.to then
			return {'all', cursor, applied, left, ''}
		end
		return {'some', cursor, applied, left, concat(gone, ' ')}
	end

	register('mlc_unlinked', mlc_unlinked, 'allow-oom')
	register('mlc_purged', mlc_purged, 'allow-oom')
	register('mlc_since', mlc_since, 'allow-oom')
end
