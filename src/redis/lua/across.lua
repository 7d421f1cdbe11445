
-- ======================================================================
-- Calls of sessions for keys in many hash slots of one master.
--
-- A call may declare keys of one hash slot only.  So these functions declare none: their
-- arguments are the number of keys, the keys, and those of the function that they stand for.
--
-- Redis therefore redirects nobody.  A command on a key that is not here fails inside, and
-- so does one on a missing key whose hash slot is leaving.  That costs this key alone, and
-- the caller is told.  Each key's first command goes through try_in_slot().
-- ======================================================================

do
	local function split(args)
		local n = find(args[1] or '', '^[1-9]%d*$') and tonumber(args[1])
		if not n or n > MAX_KEYS or n >= #args then
			arg_error('expected a number from 1 to %d, and so many keys', MAX_KEYS)
		end
		return {unpack(args, 2, n + 1)}, {unpack(args, n + 2)}
	end

	local function has_failed(reply)
		return type(reply) == 'table' and reply.err ~= nil
	end

	-- mlc_mget.  The answer for a key that is not wholly here is the error that it has met.
	local function mlc_mget_across(keys, args)
		need_args(args, 3, 4)
		local names = guard_names(keys)
		local token, lease_ms, ns = need_token(args[1]), need_ms('lease', args[2], 1), args[3]
		local stale = args[4] and need_flag('stale', args[4])
		local nonce, applied, applying = get_state(ns)
		local serves = is_armed(ns, nonce) and not barriers.stands(ns, applied) and applied
		local answers = {}
		for i, key in ipairs(keys) do
			local found = try_in_slot('MGET', key, names[i])
			if found.err or not serves then
				answers[i] = found.err and found or {'unarmed'}
			else
				local fine, answer = pcall(look, ns, key, names[i], found[1], found[2], token, lease_ms,
					nonce, applied, applying, stale)
				answers[i] = (fine or has_failed(answer)) and answer or {err = answer}
			end
		end
		return answers
	end

	-- Replaces the guard.  Raises an error if it is not here.
	local function mark(name, gone, only, after, owner, now)
		local text = marked_text(exchange(name, only), gone, only, after, owner, 0, now)
		if text ~= only then
			redis.call('SET', name, text)
		end
	end

	-- ns, owner, remember (0/1): mlc_quarantine without a nonce or a deadline.
	-- -> {its answer, number...}: the numbers, from 1, are those of keys that have no mark.
	local function mlc_quarantine_across(keys, args)
		need_args(args, 3, 3)
		local ns, owner = need_namespace(args[1]), need_name('owner', args[2])
		local after = need_flag('remember', args[3]) and armed[ns] and only_mark_text(owner, '0', armed[ns])
		local only, names, now = only_mark_text(owner, '0'), guard_names(keys), now_ms()
		if evicts_marks(now) then
			return redis.error_reply('MLCEVICT maxmemory-policy ' .. policy .. ' may evict marks')
		end
		local result = {0}
		for i, key in ipairs(keys) do
			local removed = try_in_slot('UNLINK', key)

			-- The caller would go on to mark the guard alone, and leave the entry for good.
			if has_failed(removed) and not redis.acl_check_cmd('UNLINK', key) then
				return removed
			end
			if has_failed(removed) or not pcall(mark, names[i], removed == 1, only, after, owner, now) then
				result[#result + 1] = i
			end
		end
		result[1] = near.answer(ns, is_armed(ns, armed[ns]) and 1 or 0, keys)
		return result
	end

	-- mlc_release -> the number of keys.  If a mark may be left, the others end all the same, and
	-- the answer is an error, for which the caller asks for a sweep.
	local function mlc_release_across(keys, args)
		local n, given = #keys, #args > 4
		need_args(args, given and 4 + 2 * n or 4, given and 4 + 2 * n or 4)
		local only, names = only_mark_text(need_name('owner', args[2]), '0'), guard_names(keys)
		local tell, left = need_flag('tell', args[4]), 0
		for i, key in ipairs(keys) do
			local found = try_in_slot('MGET', names[i])
			local is_ended = not found.err
			if found[1] == only and not tell then
				is_ended = not has_failed(redis.pcall('UNLINK', key, names[i]))
			elseif is_ended then
				is_ended = pcall(mlc_release, {key},
					{args[1], args[2], args[3], args[4], args[3 + 2 * i], args[4 + 2 * i]})
			end
			left = left + (is_ended and 0 or 1)
		end
		return left == 0 and n or redis.error_reply(format('MLCLEFT %d of the keys are not here', left))
	end

	-- mlc_pending, or nil if a key is not here: its changes would be at another master.
	local function mlc_pending_across(keys, args)
		local pending = keyspace.pending(keys, args)
		for _, key in ipairs(keys) do
			if has_failed(try_in_slot('EXISTS', key)) then
				return nil
			end
		end
		return pending
	end

	local function register_across(name, callback, flag)
		reading.STEADY[name] = true
		register(name, function(keys, args)
			need_keys(keys, 0, 0)
			return callback(split(args))
		end, flag)
	end

	register_across('mlc_mget_across', mlc_mget_across, 'allow-oom')
	register_across('mlc_quarantine_across', mlc_quarantine_across, 'allow-oom')
	register_across('mlc_release_across', mlc_release_across, 'allow-oom')
	register_across('mlc_pending_across', mlc_pending_across, 'no-writes')
end
