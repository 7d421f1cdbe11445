
-- ======================================================================
-- Strong writers beside the general mlc_quarantine and mlc_release: they have just
-- one key, their key is on its way to another node, they have too many keys to name,
-- or they commit together.
-- ======================================================================

do

-- A session names itself in hex digits and '-', which are quicker to check than any name.
local function is_session(owner)
	return #owner <= 64 and find(owner, '^[0-9a-f-]+$')
end

-- mlc_quarantine, with less work for the usual call: one key, no nonce, deadline or payload.
local function quarantine(keys, args)
	local ns, key, owner = args[1], keys[1], args[3]
	local usual = #keys == 1 and #args == 4 and args[2] == '' and args[4] == '0' and
		armed[ns] and is_session(owner)
	local now = usual and now_ms()
	if not usual or evicts_marks(now) then
		return mlc_quarantine(keys, args)
	end
	local name, mark = guard_name(key), only_mark_text(owner, '0')
	redis.call('UNLINK', key)
	local old = exchange(name, mark)
	if old and not has_no_marks(old) then
		redis.call('SET', name, marked_text(old, false, mark, nil, owner, 0, now))
	end
	return near.answer(ns, terms[ns] and has_run_out(ns) and 0 or 1, keys)
end

-- Ends a committed owner's mark with one command, if no other stands beside it.
-- Otherwise the guard keeps its text, and the caller must go on to mlc_release.
local function release_only_mark(ns, name, owner, version)
	if is_overtaken(ns, version) then
		return false
	end
	local old = exchange(name, released_text(version), 'PX', RELEASED_MS)
	if old == only_mark_text(owner, '0') then
		return true
	end
	if old then
		redis.call('SET', name, old)
	end
	return false
end

local ONE_DELETED = {0, 1, 0}

-- mlc_release, likewise: one key of a commit that tells its version and has no payload.
local function release(keys, args)
	local ns, owner, version = args[1], args[2], args[3]
	local usual = #keys == 1 and #args == 4 and args[4] == '1' and version ~= '' and
		armed[ns] and is_session(owner) and need_version('version', version)
	if usual and release_only_mark(ns, guard_name(keys[1]), owner, version) then
		return ONE_DELETED
	end
	return mlc_release(keys, args)
end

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

-- What the calls of a convoy begin with: n keys; ns, kinds, an owner for each key.
-- kinds has a digit for each key: 1 for tell, plus 2 if its release has a payload.
-- A key may come several times, with different owners.
local function need_convoy(keys, args)
	local n = need_keys(keys, 1, MAX_KEYS)
	need_args(args, 2 + n, 2 + 4 * n)
	if #args[2] ~= n or not find(args[2], '^[0-3]*$') then
		arg_error('expected a digit from 0 to 3 for each key')
	end
	for i = 3, 2 + n do
		if args[i] == '' or #args[i] > 64 then
			need_name('owner', args[i])
		end
	end
	-- A pattern would cost as much as the mark.  These three would spoil a guard.
	local owners = concat(args, '', 3, 2 + n)
	if find(owners, '|', 1, true) or find(owners, ',', 1, true) or find(owners, '=', 1, true) then
		need_name('owner', owners)
	end
	return n, need_namespace(args[1]), args[2], guard_names(keys)
end

-- mlc_quarantine for several commits, without deadlines -> a digit for each key:
-- 1 if it is marked, 0 if its owner has to ask mlc_quarantine, as where near caches
-- hold the key.  The number of their directory follows, if there is one.
local function mlc_quarantine_many(keys, args)
	local n, ns, kinds, names = need_convoy(keys, args)
	need_args(args, 2 + n, 2 + n)
	local now = now_ms()
	if evicts_marks(now) or not armed[ns] or has_run_out(ns) then
		return string.rep('0', n)
	end
	local texts = redis.call('MGET', unpack(names))
	local writes = find(kinds, '[23]')
	local puts, marked = {}, {}
	for i = 1, n do
		local name, owner = names[i], args[2 + i]
		local old, text = marked[name] or texts[i], only_mark_text(owner, '0')
		local after = writes and find(kinds, '^[23]', i) and only_mark_text(owner, '0', armed[ns])
		if after or old and byte(old, -1) ~= BAR then
			local gone = after and redis.call('UNLINK', keys[i]) == 1
			text = marked_text(old, gone, text, after, owner, 0, now)
		end
		marked[name] = text
		puts[2 * i - 1] = name
		puts[2 * i] = text
	end
	redis.call('UNLINK', unpack(keys))
	redis.call('MSET', unpack(puts))
	if not near.directories[ns] then
		return string.rep('1', n)
	end
	local digits = {}
	for i = 1, n do
		digits[i] = near.is_held(ns, keys[i]) and '0' or '1'
	end
	return concat(digits) .. format('%.0f', near.number(ns))
end

-- mlc_release for several commits.  After the owners come a version for each key
-- ('' = aborted), then ttl and payload for each key that has one.  -> n.
local function mlc_release_many(keys, args)
	local n, ns, kinds, names = need_convoy(keys, args)
	local at = 2 + 2 * n
	local usual = find(kinds, '^1*$')
	local payloads = usual and 0 or select(2, string.gsub(kinds, '[23]', ''))
	need_args(args, at + 2 * payloads, at + 2 * payloads)
	local hex = find(concat(args, '', 3 + n, at), '^[0-9a-f]*$')
	for i = 3 + n, at do
		if args[i] ~= '' and (#args[i] ~= 24 or not hex) then
			need_version('version', args[i])
		end
	end
	for i = at + 1, #args, 2 do
		need_ms('time to live', args[i], 0)
	end
	for i = 1, n do
		local kind, owner, version = usual and '1' or sub(kinds, i, i), args[2 + i], args[2 + n + i]
		local done = kind == '1' and version ~= '' and release_only_mark(ns, names[i], owner, version)
		if kind == '2' or kind == '3' then
			at = at + 2
			mlc_release({keys[i]}, {ns, owner, version, kind == '3' and '1' or '0', args[at - 1], args[at]})
		elseif not done then
			mlc_release({keys[i]}, {ns, owner, version, kind})
		end
	end
	return n
end

register('mlc_quarantine', quarantine, 'allow-oom')
register('mlc_release', release, 'allow-oom')
register('mlc_quarantine_many', mlc_quarantine_many, 'allow-oom')
register('mlc_release_many', mlc_release_many, 'allow-oom')
register('mlc_quarantine_guard', mlc_quarantine_guard, 'allow-oom')
register('mlc_close_keys', mlc_close_keys, 'allow-oom')
register('mlc_closers', mlc_closers, 'no-writes')
register('mlc_reopen', mlc_reopen, 'allow-oom')

end
