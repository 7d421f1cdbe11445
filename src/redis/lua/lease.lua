
-- 1 key; token -> 1, or 0 if that lease is over.  A reader that will not fill ends its lease, so
-- that nobody waits for the deadline.  What others have stored or leased since then stays.
register('mlc_give_back', function(keys, args)
	need_keys(keys, 1, 1)
	need_args(args, 1, 1)
	local name, token = guard_name(keys[1]), need_token(args[1])
	local guard = parse_guard(redis.call('MGET', name)[1])
	if not guard or guard.token ~= token or guard.standing > 0 then
		return 0
	end
	return redis.call('UNLINK', name)
end, 'allow-oom')
