
-- ======================================================================
-- The position from which deletions are still to be repeated (delivery/deliver/pending.c).
-- ======================================================================

do
	local NOTHING = '000000000000000000000000'

	-- 0 keys; ns -> the position, or ''.
	local function mlc_repeat_from(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1)
		return redis.call('HGET', state_key(args[1]), 'pending') or ''
	end

	-- 0 keys; ns, nonce, position (all zero: none).
	local function mlc_set_repeat_from(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		if get_state(args[1]) ~= args[2] then
			return wrong_nonce(args[1])
		elseif need_version('position', args[3]) == NOTHING then
			redis.call('HDEL', state_key(args[1]), 'pending')
		else
			redis.call('HSET', state_key(args[1]), 'pending', args[3])
		end
		return redis.status_reply('OK')
	end

	reading.STEADY.mlc_set_repeat_from = true
	register('mlc_repeat_from', mlc_repeat_from, 'no-writes')
	register('mlc_set_repeat_from', mlc_set_repeat_from, 'allow-oom')
end
