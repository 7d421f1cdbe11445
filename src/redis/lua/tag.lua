
-- ======================================================================
-- Free keys and tags: what no rule's template finds again.
--
-- A free key is one that no rule gives: mlcache.set() makes its entry, the
-- relay delivers it, and its guard names the namespace that set it (keys.lua).
--
-- A tag is an index, the sorted set "mlc:tag:<ns>:<what>", whose members are
-- keys and whose scores are the times (ms) at which their entries are gone at
-- the latest; what is "t:<tag>" for a tag, "k:<key>" for all that fetch() has
-- cached under a key, and "f" for the free keys.  Braces in it are escaped, so
-- that no index can be taken for a guard.  Callers name indexes as keys.
--
-- In a Redis Cluster there is one of them for each slot, so that it goes with
-- the slot of its members: "mlc:state:{<number>}tag:<ns>:<what>", where the
-- number is the lowest whose digits are a hash tag for the slot.  A slot that is
-- on its way may have members on one side and their index on the other: what is
-- not here is no sign then that it is not there.  listing.lua knows which slots have one.
--
-- A key enters its indexes with its lease, not with its entry: then nothing
-- can be filled that an invalidation of the tag has not met.  Indexes never
-- expire, since what can expire can be evicted.  Members that are dead are
-- taken out little by little: by score, and at random where there is none.
--
-- A key's guard tells its tags, too: for who keeps copies elsewhere, and so that
-- a key that is set again has its last tags only.  It is 'G' and four hex digits
-- a tag, a hash of it; 'G' alone says that there is none.  A guard without, of
-- whoever filled without naming any, says nothing of tags.
-- ======================================================================

local MAX_INDEXES = 100
local MAX_MEMBERS = 250000	-- of an index in a Redis Cluster, which MIGRATE moves in one piece
local TRIM = 8				-- members looked at when one comes in
local FOREVER = 'inf'

local function guard_of_member(key)
	local fine, name = pcall(guard_name, key)
	return fine and name or nil
end

-- Takes a member out if it is dead, else says when it will be.
local function look_after(index, key, now)
	local name = guard_of_member(key)
	local left = name and redis.pcall('PTTL', name) or -2
	if type(left) == 'table' then
		return 0				-- on its way
	elseif left ~= -2 then
		redis.call('ZADD', index, left == -1 and FOREVER or now + left, key)
		return 0
	elseif name and type(redis.pcall('EXISTS', key, name)) == 'table' then
		return 0				-- here is one of both sides, it may be on the other
	end
	return redis.call('ZREM', index, key)
end

-- Looks after a few members, but for one.	-> how many went.
local function trim(index, now, count, but)
	local went = 0
	local dead = redis.pcall('ZRANGEBYSCORE', index, '-inf', '(' .. format('%.0f', now), 'LIMIT', 0, count)
	if dead.err then
		return 0				-- the index is on its way
	end
	for _, key in ipairs(dead) do
		went = went + look_after(index, key, now)
	end
	local some = redis.call('ZRANDMEMBER', index, 2, 'WITHSCORES')
	for i = 1, #some, 2 do
		if some[i + 1] == FOREVER and some[i] ~= but then
			went = went + look_after(index, some[i], now)
		end
	end
	return went
end

local TAG_SEED = 116		-- 't', the kind of index

-- The tag whose index it is, nil where it is no tag's.
local function tag_text(index, ns)
	local prefix = ns .. ':t:'
	local rest = match(index, '^mlc:tag:(.*)$') or match(index, '^mlc:state:{%d+}tag:(.*)$')
	return rest and sub(rest, 1, #prefix) == prefix and keyspace.unescape(sub(rest, #prefix + 1)) or nil
end

-- Its number: as mlc_l1_tag() in l1/gate.c counts it, and the two must agree.
local function tag_of(index, ns)
	local tag = tag_text(index, ns)
	if not tag then
		return nil
	end
	local number = TAG_SEED
	for i = 1, #tag do
		number = (number * 257 + byte(tag, i)) % 65521
	end
	return format('%04x', number)
end

-- What a guard says of tags, when these are its indexes, from the first on; ''
-- where one of them is no tag's.
local function tags_text(indexes, first, ns)
	local text = 'G'
	for i = first, #indexes do
		local number = tag_of(indexes[i], ns)
		if not number then
			return ''
		end
		text = text .. number
	end
	return text
end

-- May a key whose guard says so have the tag?
local function may_have_tag(tags, number)
	for i = 2, #tags, 4 do
		if sub(tags, i, i + 3) == number then
			return true
		end
	end
	return tags == '' or not number
end

-- The indexes of keys from the second on learn of the first.  That comes first,
-- lest the last member of an index goes, which could not be made again while
-- its slot is on its way.
local function enter_indexes(keys, now, life)
	local gone = life == 0 and FOREVER or format('%.0f', now + life)
	for i = 2, #keys do
		redis.call('ZADD', keys[i], 'GT', gone, keys[1])
		listing.add(keys[i])
	end
	for i = 2, #keys do
		trim(keys[i], now, TRIM, keys[1])
	end
end

-- Would the first of keys enter an index that is full, even after trimming?  Only in a cluster can
-- one be.
local function has_full_index(ns, keys, now)
	for i = 2, tags[ns] and #keys or 0 do
		local size = call_if_here('ZCARD', keys[i])
		if type(size) == 'number' and size >= MAX_MEMBERS and size - trim(keys[i], now, TRIM) >= MAX_MEMBERS and
			not (redis.acl_check_cmd('ZSCORE', keys[i], keys[1]) and redis.call('ZSCORE', keys[i], keys[1])) then
			return true
		end
	end
	return false
end

-- 1 key and its indexes; ns, nonce, version, ttl (ms, 0 = none), payload ->
-- {set, skipped, deleted}, as mlc_apply's op 'r' does; what would need an index
-- that may be evicted, or is full, is deleted instead.
local function mlc_set(keys, args)
	need_keys(keys, 1, 1 + MAX_INDEXES)
	need_args(args, 5, 5)
	local key = keys[1]
	local name = guard_name(key)
	local current, applied = get_state(args[1])
	if current ~= args[2] then
		return wrong_nonce(args[1])
	end
	local version = need_version('version', args[3])
	local ttl = need_ms('time to live', args[4], 0)

	-- A value from before a purge must not come back, since the application may have consumed it.
	applied = applied and latest(applied, redis.call('HGET', state_key(args[1]), 'purged') or '')
	local now = now_ms()
	local text = redis.call('MGET', name)[1]
	if keyspace.is_row_of_other(args[1], key) then
		return {0, 1, 0}
	elseif keyspace.is_stamped_by_other(args[1], text) then
		text = false			-- its versions say nothing about ours
	elseif voids.floors[args[1]] then
		text = voids.judge(args[1], key, text)
	end
	local action, guard = decide('r', version, text, applied, now)
	if action == 'set' and (evicts_marks(now) or has_full_index(args[1], keys, now)) then
		action = 'delete'
	end
	if action == 'skip' and guard then
		if guard.lo == version then
			enter_indexes(keys, now, ttl)	-- in a cluster it may have come without
		end
		return {0, 1, 0}
	end
	local plan = new_plan()
	if action == 'set' then
		enter_indexes(keys, now, ttl)
		put(plan, key, args[5], ttl)
		put(plan, name, entry_text(version, version, false, tags_text(keys, 3, args[1]),
			keyspace.stamp(args[1], key)), ttl)
	else
		clear(plan, key, name, guard)
	end
	run(plan)
	return {action == 'set' and 1 or 0, action == 'skip' and 1 or 0, action == 'delete' and 1 or 0}
end

-- As mlc_apply for one key, but another namespace's entry stays.
local function mlc_unset(keys, args)
	need_keys(keys, 1, 1)
	need_args(args, 6, 6)
	if keyspace.is_foreign(args[1], keys[1], redis.call('MGET', guard_name(keys[1]))[1]) then
		return {0, 1, 0}
	end
	return mlc_apply(keys, args)
end

-- 1 key [and the index of free keys]; ns, nonce, version, ttl (ms, 0 = none): the
-- entry, if it is there and older than version, lives so long from now on.
-- -> 1 or 0.  Its other indexes find out when they look after it.
local function mlc_touch(keys, args)
	need_keys(keys, 1, 2)
	need_args(args, 4, 4)
	local key, index = keys[1], keys[2]
	local name = guard_name(key)
	if get_state(args[1]) ~= args[2] then
		return wrong_nonce(args[1])
	end
	local version = need_version('version', args[3])
	local ttl = need_ms('time to live', args[4], 0)
	local text = redis.call('MGET', name)[1]
	local guard = not keyspace.is_foreign(args[1], key, text) and parse_guard(text)
	if not guard or guard.lo == '' or guard.absent or not before(guard.lo, version) then
		return 0
	end
	for _, touched in ipairs({key, name}) do
		if ttl > 0 then
			redis.call('PEXPIRE', touched, print_ms(ttl))
		else
			redis.call('PERSIST', touched)
		end
	end
	if index then
		look_after(index, key, now_ms())
	end
	return 1
end

-- 1 key; ns [, with tags (0/1) [, 'past': a barrier]] -> {'hit', payload, lo, hi, applied [, tags]},
-- {'miss'} or {'unarmed'}.  Takes no lease: for keys that nobody can load.	 Tags
-- are what the guard says of them.
local function mlc_peek(keys, args)
	need_keys(keys, 1, 1)
	need_args(args, 1, args[3] == 'past' and 3 or 2)
	local key = keys[1]
	local name = guard_name(key)
	-- Before the state, which is in another slot: Redis 8 looks a key of a slot that
	-- is on its way up in the slot of the command before.
	local found = redis.call('MGET', key, name)
	local nonce, applied = get_state(args[1])
	if not is_armed(args[1], nonce) or not applied or barriers.stands(args[1], applied) and not args[3] then
		return {'unarmed'}
	end
	-- A free key that is not there stays a miss.  Of a rule's key, that could be taken for "no such row".
	if reading.has_lapsed(args[1], key, found[2]) and (found[1] or not keyspace.stamp(args[1], key)) then
		return {'unarmed'}
	end
	if blocked[args[1]] and keyspace.is_blocked(args[1], key) then
		return {'unarmed'}
	end
	local guard = found[1] and not keyspace.is_foreign(args[1], key, found[2]) and
		parse_guard(found[2])
	if not guard or guard.lo == '' or guard.absent then
		return keyspace.missed(args[1], key)
	end
	-- A free key has a stamp, and is not closed with a rule that begins like it.
	if closings.owners[args[1]] and guard.nonce == '' and closings.cover(args[1], key) or
		voids.floors[args[1]] and not voids.judge(args[1], key, found[2]) then
		return {'miss'}
	end
	return {'hit', found[1], guard.lo, guard.hi, applied,
		args[2] and need_flag('with tags', args[2]) and guard.tags or nil}
end

-- 1 index; ns, cursor, count, version: one step through its members; entries
-- that are older than version go, and leases, but no marks, and nothing that has
-- been set with other tags since.
-- -> {next cursor, members that went}.	 What was filled by who may have seen the
-- version stays: that is what lo says.
local function mlc_untag(keys, args)
	need_keys(keys, 1, 1)
	need_args(args, 4, 4)
	need_name('namespace', args[1])
	local index, version = keys[1], need_version('version', args[4])
	local number = tag_of(index, args[1])
	local count = need_cursor(args[2], args[3])
	local page = redis.call('ZSCAN', index, args[2], 'COUNT', count)
	local members, now, went = page[2], now_ms(), 0
	for i = 1, #members, 2 do
		local key = members[i]
		local name = guard_of_member(key)
		local text = name and redis.call('MGET', name)[1]
		local guard = parse_marked_guard(text, now)
		if guard and not may_have_tag(guard.tags, number) or
			keyspace.is_stamped_by_other(args[1], text) then
			redis.call('ZREM', index, key)
		elseif not guard or guard.lo == '' or before(guard.lo, version) then
			if name then
				-- key by key: in a cluster, a command is for one slot
				local plan = new_plan()
				clear(plan, key, name, guard)
				run(plan)
			end
			redis.call('ZREM', index, key)
			went = went + 1
		end
	end
	return {page[1], went}
end

-- 1 key and its indexes; token, lease_ms, ns, ttl (ms, 0 = the default) -> as mlc_get,
-- for a key with tags: with a lease it enters the indexes.	 ttl is that of the
-- fill to come.  'unarmed' where the indexes may be evicted, and no lease while one is full.
local function mlc_get_tagged(keys, args)
	need_keys(keys, 2, 1 + MAX_INDEXES)
	need_args(args, 4, 4)
	local key, ns = keys[1], args[3]
	local name = guard_name(key)
	local token = need_token(args[1])
	local lease_ms = need_ms('lease', args[2], 1)
	local ttl = need_ms('time to live', args[4], 0)
	local nonce, applied, applying = get_state(ns)
	local now = now_ms()
	if not is_armed(ns, nonce) or not applied or barriers.stands(ns, applied) or evicts_marks(now) then
		return {'unarmed'}
	end
	for i = 2, keyspace.has_unfed_tags(ns) and #keys or 0 do
		local tag = tag_text(keys[i], ns)
		if tag and keyspace.is_unfed_tag(ns, tag) then
			return {'quarantined'}
		end
	end
	local found = redis.call('MGET', key, name)
	local answer = look(ns, key, name, found[1], found[2], token, lease_ms, nonce, applied, applying,
		nil, function()
			return not has_full_index(ns, keys, now) and tags_text(keys, 2, ns)
		end)
	if answer[1] == 'lease' then
		ttl = ttl > 0 and ttl or keyspace.default_ttl(ns, key, token)
		enter_indexes(keys, now, ttl > 0 and lease_ms + ttl or 0)
	end
	return answer
end

do
	local scans = {}		-- by namespace: listing.writes() when its last scan began, and whether that met an index

	-- Is there a reason to begin a scan?  The state's field "indexed" outlasts this library's
	-- memory.  It stays until a whole scan has met no index.
	local function begin_scan(ns)
		local writes = listing.writes(ns)
		local state = try_in_slot('HMGET', state_key(ns), 'nonce', 'indexed')
		if not state[2] and writes == (scans[ns] and scans[ns].writes or 0) then
			return false
		end
		if state[1] and not state[2] then
			redis.call('HSET', state_key(ns), 'indexed', 1)
		end
		scans[ns] = {writes = writes, has_met = false}
		return true
	end

	-- A step of a scan that is made only while there may be indexes.  On one Redis, that of the
	-- free keys needs none.
	local function scan_if_needed(args, pattern)
		local ns, cursor, found = args[1], '0', {}
		local free = not tags[ns] and 'mlc:tag:' .. ns .. ':f'
		if args[2] ~= '0' or begin_scan(ns) then
			cursor, found = scan(args, free and 'mlc:tag:' .. ns .. ':[tk]:*' or pattern)
			local current = scans[ns] or {has_met = true}
			current.has_met = current.has_met or #found > 0
			if cursor == '0' and not current.has_met then
				try_in_slot('HDEL', state_key(ns), 'indexed')
			end
		end
		found[#found + 1] = free or nil
		return cursor, found
	end

	-- 0 keys; ns, cursor, count [, only if needed (0/1)]: one step of a scan for indexes, each of which
	-- is looked after a little.  Dead holders of locks go too.  -> {next cursor, members that went}.
	local function mlc_tidy(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 4)
		local ns = need_name('namespace', args[1])
		local step = args[4] and need_flag('only if needed', args[4]) and scan_if_needed or scan
		local cursor, indexes = step(args, (tags[ns] and 'mlc:state:{*}tag:' or 'mlc:tag:') .. ns .. ':*')
		local now, went = now_ms(), 0
		held.sweep(tags[ns] and '{' .. ns .. '}' or ns, now)
		for _, index in ipairs(indexes) do
			local some = trim(index, now, 10 * TRIM)
			if some > 0 then
				listing.drop_if_empty(index)
			end
			went = went + some
		end
		return {cursor, went}
	end

	register('mlc_tidy', mlc_tidy, 'allow-oom')
end

-- ---------- tags: an index for each slot ----------

local function slots_of(text)
	if not find(text, '^[%d ]+$') then
		arg_error('slots must be numbers')
	end
	local numbers = {}
	for number in gmatch(text, '%d+') do
		numbers[#numbers + 1] = number
	end
	return numbers
end

-- Removes a member's entry or lease, unless it is no older than version, or has
-- another tag by now.	-> is it no member any more; is some of it on another node.
local function untag(ns, key, number, version, now)
	local fine, name = pcall(guard_name, key)
	if not fine then
		return true, false
	end
	local text = redis.pcall('GET', name)
	local plain = type(text) == 'string' and text
	local guard = parse_marked_guard(plain, now)
	if guard and not may_have_tag(guard.tags, number) or keyspace.is_stamped_by_other(ns, plain) then
		return true, false
	end
	if guard and guard.lo ~= '' and not before(guard.lo, version) then
		return false, false
	end
	-- a command with two keys fails where a slot is on its way and one is not here
	if has_no_marks(plain) and type(redis.pcall('UNLINK', key, name)) ~= 'table' then
		return true, false
	end
	local whole = type(redis.pcall('EXISTS', key, name)) ~= 'table'
	remove(key, name, text, '', now)
	return whole, not whole
end

-- One step through the indexes of these slots, from the one at this place.  args begin with ns,
-- what, version and count.  -> as mlc_untag_slots.
local function untag_slots(args, numbers, at, cursor, is_listed)
	local tail = need_name('namespace', args[1]) .. ':' .. args[2]
	local version = need_version('version', args[3])
	local count, call, now = need_cursor(cursor, args[4]), redis.pcall, now_ms()
	local tag = tag_of('mlc:tag:' .. tail, args[1])
	local looked, went, elsewhere, missing = 0, 0, {}, {}
	while at <= #numbers and looked < count do
		local index = 'mlc:state:{' .. numbers[at] .. '}tag:' .. tail
		local n = try_in_slot('EXISTS', index)
		local page = n ~= 0 and type(n) ~= 'table' and
			call('ZSCAN', index, cursor, 'COUNT', count)
		local err = type(n) == 'table' and n.err or page and page.err
		cursor = '0'
		if err then
			-- A missing privilege, or a cluster that is down, must not look like slots that have left.
			if find(err, 'NOPERM', 1, true) or find(err, 'ACL failure', 1, true) or
				find(err, 'user executing the script', 1, true) or find(err, 'cluster is down', 1, true) then
				return redis.error_reply(err)
			end
			if not find(err, 'WRONGTYPE', 1, true) then
				missing[#missing + 1] = numbers[at]
			end
		elseif page then
			local members = page[2]
			for i = 1, #members, 2 do
				local gone, split = untag(args[1], members[i], tag, version, now)
				if gone then
					call('ZREM', index, members[i])
					went = went + 1
				elseif split then
					elsewhere[#elsewhere + 1] = members[i]
				end
			end
			looked = looked + #members / 2
			cursor = page[1]
			listing.drop_if_empty(index)
		elseif is_listed then
			listing.drop(index)
		end
		if cursor == '0' then
			at = at + 1
		end
	end
	return {cursor, went, elsewhere, at - 1, missing}
end

-- 0 keys; ns, what, version, count, skip, cursor, slots: mlc_untag for the indexes
-- of that name in these slots of this node, which are given by the numbers in
-- the indexes' names, with blanks between.	 A step ends when so many members have
-- been looked at; the next one is to skip so many slots, and begins with cursor.
-- -> {next cursor, members that went, {key...}, slots to skip, {number...}}: the keys
-- are those of which some may be on another node, the numbers those of slots
-- that are not here, or are on their way and have no index here.
register('mlc_untag_slots', function(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 7, 7)
	return untag_slots(args, slots_of(args[7]), need_ms('slots to skip', args[5], 0) + 1, args[6])
end, 'allow-oom')

-- 0 keys; ns, what, version, count, token: the first step of mlc_untag_slots for the slots
-- that this listing has.  Never after ASKING, which would make an index that has yet to
-- arrive look gone.  -> that answer, and then the slots that are left.  MLCNONCE without the listing.
register('mlc_untag_listed', function(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 5, 5)
	local numbers = listing.numbers(args[1], args[5], args[2])
	if not numbers then
		return redis.error_reply('MLCNONCE no such listing of indexes in namespace ' .. args[1])
	elseif #numbers == 0 then
		return {'0', 0, {}, 0, {}, ''}
	end
	local answer = untag_slots(args, numbers, 1, '0', true)
	answer[6] = not answer.err and concat(numbers, ' ', answer[4] + 1) or nil
	return answer
end, 'allow-oom')

-- 0 keys; ns, what, slots -> how many of these slots have an index of that name, or
-- may have.
local function mlc_indexes(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 3, 3)
	local tail = need_name('namespace', args[1]) .. ':' .. args[2]
	local found = 0
	for _, number in ipairs(slots_of(args[3])) do
		if redis.pcall('EXISTS', 'mlc:state:{' .. number .. '}tag:' .. tail) ~= 0 then
			found = found + 1
		end
	end
	return found
end

-- 1 index; key, ttl (ms, 0 = none): enters the key.  For one that is set while its
-- slot is on its way, where index and entry may be on different nodes.
local function mlc_enter(keys, args)
	need_keys(keys, 1, 1)
	need_args(args, 2, 2)
	local ttl = need_ms('time to live', args[2], 0)
	guard_name(args[1])
	listing.add(keys[1])
	return redis.call('ZADD', keys[1], 'GT', ttl == 0 and 'inf' or format('%.0f', now_ms() + ttl), args[1])
end

register('mlc_get_tagged', mlc_get_tagged, 'allow-oom')
register('mlc_set', mlc_set)
register('mlc_unset', mlc_unset)
register('mlc_untag', mlc_untag, 'allow-oom')
register('mlc_touch', mlc_touch, 'allow-oom')
function near.peek(keys, args)
	local answer, buffer = mlc_peek(keys, args), buffers[args[1]]
	return buffer and answer[1] ~= 'unarmed' and buffer.peek(keys[1], answer) or answer
end
register('mlc_indexes', mlc_indexes, 'no-writes')
register('mlc_enter', mlc_enter, 'allow-oom')
