
-- ======================================================================
-- Strong writers whom mlc_quarantine does not serve: their key is on its way
-- to another node, or they have too many keys to name.
-- ======================================================================

do

-- 1 key, a guard; the arguments and answer of mlc_quarantine.
--
-- While a slot moves, an entry and its guard may be on different nodes.  The
-- guard alone is one key, so redirections lead to the one place where it is or
-- may be made, and its marks travel with it.  The entry is left to the relay:
-- without a guard that vouches for it, it is no hit.
local function mlc_quarantine_guard(keys, args)
	need_keys(keys, 1, 1)
	local key = key_of_guard(keys[1])
	if not key then
		arg_error('the key must be a guard')
	end
	return mlc_quarantine({key}, args, true)
end

-- 0 keys; ns, owner, prefix...: keys that begin with one of the prefixes give
-- no hit and no lease until mlc_reopen.  1 when armed, 0 when not.
local function mlc_close_keys(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 3, 1000000)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[2])
	local prefixes = {}
	for i = 3, #args do
		prefixes[i - 2] = args[i]
	end
	closings.owners[ns] = closings.owners[ns] or {}
	closings.owners[ns][owner] = prefixes
	return near.answer(ns, is_armed(ns, armed[ns]) and 1 or 0, nil, prefixes)
end

-- 0 keys; ns -> the owners that have closed keys.
local function mlc_closers(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 1, 1)
	local list = {}
	for owner in pairs(closings.owners[args[1]] or {}) do
		list[#list + 1] = owner
	end
	return list
end

-- 0 keys; ns, applied, owner...: ends what these owners have closed.  Their
-- changes lie before applied; '' says that they have aborted.
local function mlc_reopen(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 3, 1000000)
	local ns = need_name('namespace', args[1])
	local owners = closings.owners[ns] or {}
	local applied = args[2] ~= '' and need_version('applied', args[2])
	for i = 3, #args do
		if owners[args[i]] and applied then
			closings.floors[ns] = {nonce = (get_state(ns)), version = applied}
		end
		owners[args[i]] = nil
	end
	closings.owners[ns] = next(owners) and owners or nil
	return redis.status_reply('OK')
end

-- Is the key among those that are closed in this namespace?
function closings.cover(ns, key)
	for _, prefixes in pairs(closings.owners[ns]) do
		for _, prefix in ipairs(prefixes) do
			if sub(key, 1, #prefix) == prefix then
				return true
			end
		end
	end
	return false
end

-- May a release of this version set a row?  A commit that closes keys raises
-- no floor in their guards, so the namespace has one floor for all of them.
function closings.admit(ns, nonce, version)
	local floor = closings.floors[ns]
	return not closings.owners[ns] and
		(not floor or floor.nonce ~= nonce or before(floor.version, version))
end

register('mlc_quarantine_guard', mlc_quarantine_guard, 'allow-oom')
register('mlc_close_keys', mlc_close_keys, 'allow-oom')
register('mlc_closers', mlc_closers, 'no-writes')
register('mlc_reopen', mlc_reopen, 'allow-oom')

end
