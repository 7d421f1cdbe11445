
-- ======================================================================
-- Near caches: the directory of who holds a copy of which strong key.
--
-- A granter in PostgreSQL (near/granter.c) opens the directory under a random
-- number.  It is kept in memory, so it is neither evicted nor replicated.  The
-- answer to each strong commit carries the number, by which the commit can tell
-- that a directory has been lost.
--
-- Each cache listens on the channel "mlc:near:<id>", and the granter on
-- "mlc:near:<number>".  The messages to a cache are numbered, and its holds are
-- among them.  So it cannot take a new hold without having seen all that it was
-- told before.
--
-- An entry stays until the cache has acknowledged its removal.  Otherwise a
-- second writer of the key would find no holder and overtake the first.
-- ======================================================================

do
	local MAX_CACHES = 4096
	local ENTRY_BYTES = 250		-- of memory for an entry, beside its key
	local ABANDONED_MS = 5000	-- of silence, by a granter or a cache without a hold
	local SHARED = 0			-- an entry for which no message is under way

	local directories = near.directories
	local wanted = {}			-- namespaces where a cache waits for a granter

	-- ---------- messages ----------

	-- One that cannot be published leaves a gap, which ends the cache's hold.
	local function send(cache, text)
		cache.sent = cache.sent + 1
		redis.pcall('PUBLISH', 'mlc:near:' .. cache.id, format('%.0f ', cache.sent) .. text)
		return cache.sent
	end

	local function tell_granter(dir, ...)
		redis.call('PUBLISH', 'mlc:near:' .. dir.number, concat({...}, ' '))
	end

	-- ---------- entries ----------

	local function remove_entry(dir, cache, key)
		local holders = dir.lines[key]
		holders[cache], cache.keys[key] = nil, nil
		if not next(holders) then
			dir.lines[key] = nil
		end
		cache.count = cache.count - 1
		dir.bytes = dir.bytes - ENTRY_BYTES - #key
	end

	local function remove_entries(dir, cache)
		for key in pairs(cache.keys) do
			remove_entry(dir, cache, key)
		end
		cache.keys = {}
	end

	local function remove_cache(dir, cache)
		remove_entries(dir, cache)
		dir.caches[cache.id], dir.emptying[cache] = nil, nil
		dir.count = dir.count - 1
	end

	local function recall(dir, cache, keys)
		cache.owed = send(cache, 'drop ' .. concat(keys, '\n'))
		cache.recalls[cache.owed] = keys
		for _, key in ipairs(keys) do
			cache.keys[key] = cache.owed
		end
		dir.told = dir.told + 1
	end

	-- Until it has acknowledged this, the cache counts as a holder of every key.
	local function recall_all(dir, cache)
		remove_entries(dir, cache)
		cache.owed = send(cache, 'all')
		dir.emptying[cache], cache.recalls[cache.owed] = cache.owed, {}
		dir.told = dir.told + 1
	end

	-- Returns the caches that may still have one of the keys, as a table's keys.
	local function recall_keys(dir, keys, step)
		local lists = {}
		for i = 1, #keys, step or 1 do
			local key = keys[i]
			if dir.lines[key] then
				for cache in pairs(dir.lines[key]) do
					local list = lists[cache] or {}
					list[#list + 1] = cache.keys[key] == SHARED and key or nil
					lists[cache] = list
				end
			end
		end
		for cache, list in pairs(lists) do
			if #list > 0 then
				recall(dir, cache, list)
			end
		end
		return lists
	end

	-- Empties the caches that have read keys which may begin with the prefix.
	local function recall_prefix(dir, prefix)
		for _, cache in pairs(dir.caches) do
			for head in pairs(cache.heads) do
				if cache.count > 0 and sub(head, 1, #prefix) == sub(prefix, 1, #head) then
					recall_all(dir, cache)
				end
			end
		end
	end

	-- Takes some keys from the cache that has most.
	local function make_room(dir)
		local largest, keys = nil, {}
		for _, cache in pairs(dir.caches) do
			largest = largest and largest.count >= cache.count and largest or cache
		end
		if largest.acked < largest.owed then
			return
		end
		for key in pairs(largest.keys) do
			keys[#keys + 1] = key
			if #keys >= MAX_KEYS or #keys >= largest.count / 16 then
				return recall(dir, largest, keys)
			end
		end
	end

	local function add_entry(dir, cache, key, head)
		if not cache.keys[key] then
			if dir.bytes + ENTRY_BYTES + #key > dir.budget then
				make_room(dir)
				return false
			end
			dir.lines[key] = dir.lines[key] or {}
			dir.lines[key][cache] = true
			dir.bytes = dir.bytes + ENTRY_BYTES + #key
			cache.count = cache.count + 1
		end
		cache.keys[key], cache.heads[head] = SHARED, true
		return true
	end

	-- Empties a standby that has entered keys which are not strong, since the stream may not tell of them in time.
	local function recall_eventual(dir, cache)
		if cache.streams and cache.seat then
			cache.streams = false
			recall_all(dir, cache)
		end
	end

	-- ---------- directories ----------

	-- For how many ms may the cache's hold last, by the clock of this server?
	local function time_left(cache, now)
		return cache.seat and math.max(0, math.min(cache.ends - now, cache.length)) or 0
	end

	local function has_holds(dir, now)
		for _, cache in pairs(dir.caches) do
			if time_left(cache, now) > 0 then
				return true
			end
		end
		return false
	end

	-- It goes on naming its holders until their holds are over.
	local function close(ns, dir)
		for _, cache in pairs(dir.closed and {} or dir.caches) do
			send(cache, 'over')
		end
		dir.closed = true
		if not has_holds(dir, now_ms()) then
			directories[ns] = nil
		end
	end

	-- The nonce under which the namespace serves this holder, or nil.
	local function serving(ns, holder)
		local nonce, applied = get_state(ns)
		local claim = claims[ns]
		return is_armed(ns, nonce) and applied and claim and claim.holder == holder and
			not claim.heir and nonce or nil
	end

	-- ---------- what the other files ask ----------

	-- Tells the holders of the keys, or of all that have one of the prefixes, and
	-- returns a strong commit's answer.  That is plain without a directory, else
	--	 HELD <armed> <directory> <ms that the holds may last> [<seat> <message>]...
	function near.answer(ns, plain, keys, prefixes)
		local dir = directories[ns]
		if not dir then
			return plain
		end
		local holders = keys and recall_keys(dir, keys) or {}
		if not keys then
			for _, prefix in ipairs(prefixes or {''}) do
				recall_prefix(dir, prefix)
			end
		end
		for cache in pairs(dir.emptying) do
			holders[cache] = true
		end
		local words, longest = {'HELD', plain == 1 and '1' or '0', dir.number, '0'}, 0
		local now = next(holders) and now_ms()
		for cache in pairs(holders) do
			words[#words + 1] = format('%s %.0f', cache.seat, cache.owed)
			longest = math.max(longest, time_left(cache, now))
			words[4] = longest
		end
		return {ok = concat(words, ' ')}
	end

	-- Would near.answer() name a holder of the key?
	function near.is_held(ns, key)
		local dir = directories[ns]
		return dir and (dir.lines[key] or next(dir.emptying))
	end

	function near.number(ns)
		return directories[ns] and tonumber(directories[ns].number) or 0
	end

	-- These three are for changes that nobody waits for.  With a step, only every
	-- step-th element of the list is a key.
	function near.removed(ns, keys, step)
		if not step then
			read_sets.removed(ns, keys)
		end
		if directories[ns] then
			recall_keys(directories[ns], keys, step)
		end
	end

	-- From now on merged changes reach the keys of these rules without a commit.
	function near.buffered(ns, rules)
		for rule in pairs(directories[ns] and rules or {}) do
			if directories[ns].rules[rule] then
				return recall_prefix(directories[ns], '')
			end
		end
	end

	function near.purged(ns, prefix)
		read_sets.purged(ns, prefix)
		local dir = directories[ns]
		if not dir then
			return
		end
		recall_prefix(dir, prefix)
		-- The stream tells of a pattern before all of its entries have gone.
		for _, cache in pairs(dir.caches) do
			recall_eventual(dir, cache)
		end
	end

	-- Has a cache asked for a granter since the relay last came by?
	function near.is_wanted(ns)
		local dir, asked = directories[ns], wanted[ns]
		if dir and (dir.closed or now_ms() - dir.tended > ABANDONED_MS + dir.length) then
			close(ns, dir)
		end
		wanted[ns] = nil
		return asked
	end

	-- ---------- what caches call ----------

	-- The namespace, its directory and the cache, as far as they exist.
	local function find_cache(ns, id)
		ns = ns ~= '' and need_namespace(ns) or default_namespace()
		local dir = ns and directories[ns]
		local cache = dir and dir.caches[id]
		if not cache then
			need_token(id)
		end
		return ns, dir, cache
	end

	local function need_message(text, cache)
		if not find(text, '^%d+$') or cache and tonumber(text) > cache.sent then
			arg_error('expected the number of a message that was sent')
		end
		return tonumber(text)
	end

	-- The granter gets one question of a cache at a time, and none before the cache
	-- has acknowledged what it had been told when it asked.
	local function pass_question(dir, cache)
		if cache.question and not cache.passed and cache.acked >= cache.due then
			tell_granter(dir, 'ask', cache.seat or '0', cache.id, cache.question, cache.name)
			cache.question, cache.passed = nil, true
		end
	end

	local function acknowledge(dir, cache, number)
		if number <= cache.acked then
			return
		end
		for message = cache.acked + 1, number do
			for _, key in ipairs(cache.recalls[message] or {}) do
				if cache.keys[key] == message then
					remove_entry(dir, cache, key)
				end
			end
			dir.acked = dir.acked + (cache.recalls[message] and 1 or 0)
			cache.recalls[message] = nil
		end
		if dir.emptying[cache] and dir.emptying[cache] <= number then
			dir.emptying[cache] = nil
		end
		if cache.acked < cache.owed then
			tell_granter(dir, 'ack', cache.seat, format('%.0f', number))
		end
		cache.acked = number
	end

	-- 0 keys; ns, id, last message handled, question, name ->
	--	 {'asked'}			a hold for this question may follow on the channel
	--	 {'wait', why}		ask again
	--	 {'over'}			begin empty, under a new id
	--	 {'refused', why}	there are no holds here
	local function mlc_near_ask(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 5, 5)
		local ns, dir, cache = find_cache(args[1], args[2])
		local number, question = need_message(args[3], cache), need_token(args[4])
		if next(tags) then
			return {'refused', 'a Redis Cluster gives no holds'}
		elseif not cache and number > 0 or cache and dir.closed then
			return {'over'}
		elseif not cache and not (ns and armed[ns] and claims[ns]) then
			return {'wait', 'the server is not armed'}
		end
		-- The granter may have died without closing its directory.
		wanted[ns] = true
		if not dir or dir.closed then
			return {'wait', 'no granter runs'}
		elseif not cache and dir.count >= MAX_CACHES then
			return {'wait', 'too many near caches'}
		elseif not cache then
			local name = string.gsub(sub(args[5] ~= '' and args[5] or args[2], 1, 63), '[^ -~]', '?')
			cache = {id = args[2], name = name, sent = 0, acked = 0, owed = 0, count = 0,
				keys = {}, heads = {}, recalls = {}}
			dir.caches[cache.id], dir.count = cache, dir.count + 1
		end
		if reading.is_late(ns) then
			recall_eventual(dir, cache)
		end
		acknowledge(dir, cache, number)
		pass_question(dir, cache)
		cache.question, cache.due, cache.heard = question, cache.owed, dir.tended
		pass_question(dir, cache)
		return {'asked'}
	end

	-- 0 keys; ns, id, last message handled -> 1, or 0 if the cache is not known.
	local function mlc_near_ack(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local _, dir, cache = find_cache(args[1], args[2])
		local number = need_message(args[3], cache)
		if cache then
			acknowledge(dir, cache, number)
			pass_question(dir, cache)
		end
		return cache and 1 or 0
	end

	-- 0 keys; ns, id: the cache uses no copy under this id any more.
	local function mlc_near_leave(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local _, dir, cache = find_cache(args[1], args[2])
		if cache then
			remove_cache(dir, cache)
			tell_granter(dir, 'leave', cache.seat or '0')
		end
		return cache and 1 or 0
	end

	-- On what terms may the cache keep the key: 'held', 'eventual' or 'no'?
	local function enter(ns, dir, cache, key)
		local shape, known = keyspace.strong_shape(ns, key)
		if buffers[ns] and buffers[ns].gives(key) then
			return 'no'		-- merged changes reach it without a commit or an event
		elseif not shape then
			return known and 'eventual' or 'no'
		end
		return cache and cache.seat and not dir.closed and dir.rules[shape.rule] and
			not find(key, '\n', 1, true) and add_entry(dir, cache, key, shape.head) and 'held' or 'no'
	end

	local function with_terms(ns, dir, cache, key, answer)
		local found = answer[1] == 'hit' or answer[1] == 'absent'
		local kind = answer[1] ~= 'unarmed' and
			enter(ns, dir, (found or answer[1] == 'lease') and cache, key) or 'no'
		local ttl = found and kind == 'held' and redis.call('PTTL', guard_name(key)) or -1
		return {kind, ttl == -1 and 0 or math.max(ttl, 1), answer}
	end

	-- n keys; token, lease_ms, ns, id [, stale] -> for each key {terms, ms that a held
	-- copy may live or 0, what mlc_get answers}.
	local function mlc_near_get(keys, args)
		need_args(args, 4, 5)
		local ns, dir, cache = find_cache(args[3], args[4])
		local answers = mlc_mget(keys, {args[1], args[2], ns or '-', args[5]})
		for i = 1, #keys do
			answers[i] = with_terms(ns, dir, cache, keys[i], answers[i])
		end
		return answers
	end

	-- What mlc_get answers if it is cached that there is no such row.  It is not asked
	-- where it would give a lease, since the caller may have no right to write.
	local function absence(ns, key)
		local payload, text = unpack(redis.call('MGET', key, guard_name(key)))
		local void = voids.floors[ns] and not voids.judge(ns, key, text)
		local guard = not (payload or void or keyspace.is_stamped_by_other(ns, text)) and parse_guard(text)
		local answer = guard and guard.absent and mlc_mget({key}, {'near', '1', ns})[1]
		return answer and answer[1] == 'absent' and answer
	end

	-- 1 key; ns, id -> {terms, ms, what mlc_peek answers with tags}.  A strong key may
	-- also be 'absent'.
	local function mlc_near_peek(keys, args)
		need_args(args, 2, 2)
		local ns, dir, cache = find_cache(args[1], args[2])
		local answer = near.peek(keys, {ns or '-', '1'})
		if answer[1] == 'miss' and not answer[2] and keyspace.strong_shape(ns, keys[1]) then
			answer = absence(ns, keys[1]) or answer
		end
		return with_terms(ns, dir, cache, keys[1], answer)
	end

	-- n keys; ns, id -> the terms of each, for guarded reads that follow this call.
	local function mlc_near_enter(keys, args)
		need_args(args, 2, 2)
		local ns, dir, cache = find_cache(args[1], args[2])
		local kinds = {}
		for i = 1, need_keys(keys, 1, MAX_KEYS) do
			kinds[i] = cache and not reading.has_lapsed(ns, keys[i]) and enter(ns, dir, cache, keys[i]) or 'no'
			if kinds[i] == 'eventual' then
				cache.streams = true
			end
		end
		return kinds
	end

	-- ---------- what the granter calls ----------

	local function own_directory(keys, args, min, max)
		need_keys(keys, 0, 0)
		need_args(args, min, max)
		local dir = directories[args[1]]
		return dir and dir.number == args[2] and not dir.closed and dir
	end

	local function empty_caches(dir)
		for _, cache in pairs(dir.caches) do
			if cache.seat then
				recall_all(dir, cache)
			end
		end
	end

	-- 0 keys; ns, number, holder -> 1; 0 while the holds of another directory last;
	-- -1 if the namespace does not serve the holder.
	local function mlc_near_open(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns = args[1]
		need_message(args[2])
		local dir = {number = args[2], holder = args[3], nonce = serving(ns, args[3]),
			tended = now_ms(), length = 0, caches = {}, count = 0, lines = {}, emptying = {},
			rules = {}, bytes = 0, budget = 0, told = 0, acked = 0}
		if not dir.nonce or tags[ns] then
			return -1
		end
		tell_granter(dir, 'open')		-- fails here if PostgreSQL may not publish
		if directories[ns] then
			close(ns, directories[ns])
		end
		directories[ns] = directories[ns] or dir
		return directories[ns] == dir and 1 or 0
	end

	-- 0 keys; ns, number, rule...: those whose commits come to this server.
	local function mlc_near_rules(keys, args)
		local dir, rules = own_directory(keys, args, 2, 1000000), {}
		if not dir then
			return 0
		end
		for i = 3, #args do
			rules[args[i]] = true
		end
		for rule in pairs(dir.rules) do
			if not rules[rule] then
				empty_caches(dir)
				break
			end
		end
		dir.rules = rules
		return 1
	end

	-- 0 keys; ns, number, id, seat, question, ms, version -> 1, or 0 if the directory
	-- is gone.  With 0 ms the question is not answered.
	local function mlc_near_grant(keys, args)
		local dir = own_directory(keys, args, 7, 7)
		local cache, length = dir and dir.caches[args[3]], need_ms('hold', args[6], 0)
		if cache and length > 0 and serving(args[1], dir.holder) == dir.nonce then
			local now = now_ms()
			cache.length = math.max(math.ceil(length * 1.05), time_left(cache, now))
			cache.seat, cache.ends, dir.length = args[4], now + cache.length, length
			send(cache, concat({'hold', args[5], args[6], args[7]}, ' '))
		end
		if cache then
			cache.passed = false
			pass_question(dir, cache)
		end
		return dir and 1 or 0
	end

	-- 0 keys; ns, number, budget in bytes, the seats whose holds have run out...
	-- -> {caches, bytes, messages told, acknowledged}, the latter two since the last
	-- call; {} if the directory is gone.  Only the granter's clock ends a hold.
	local function mlc_near_tend(keys, args)
		local dir, lapsed = own_directory(keys, args, 3, 1000000), {}
		if not dir then
			return {}
		end
		dir.tended, dir.budget = now_ms(), need_message(args[3])
		for i = 4, #args do
			lapsed[args[i]] = true
		end
		for _, cache in pairs(dir.caches) do
			if lapsed[cache.seat] or not cache.seat and dir.tended - cache.heard > ABANDONED_MS then
				send(cache, 'over')
				remove_cache(dir, cache)
			end
		end
		-- A new nonce may stand for a purge.
		local nonce = serving(args[1], dir.holder)
		if nonce and nonce ~= dir.nonce then
			dir.nonce = nonce
			empty_caches(dir)
		end
		local figures = {dir.count, dir.bytes, dir.told, dir.acked}
		dir.told, dir.acked = 0, 0
		return figures
	end

	-- 0 keys; ns, number: no more holds are granted.
	local function mlc_near_close(keys, args)
		local dir = own_directory(keys, args, 2, 2)
		if dir then
			close(args[1], dir)
		end
		return 1
	end

	-- ---------- for people ----------

	local function is_buffered(buffer, key)
		for at = buffer.next, buffer.last + 1 do
			if merging.batch.has(buffer.sealed[at] or buffer.open, key) then
				return true
			end
		end
		return false
	end

	-- 1 key; ns -> {kind, name, state, ...}: who has the key, as far as Redis knows.
	local function mlc_lines(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 1, 1)
		local ns, key, lines, now = need_namespace(args[1]), keys[1], {}, now_ms()
		local function add(kind, name, state)
			local n = #lines
			lines[n + 1], lines[n + 2], lines[n + 3] = kind, name, state
		end
		local guard = parse_marked_guard(redis.call('MGET', guard_name(key))[1], now)
		for owner in pairs(guard and guard.marks or {}) do
			add('transaction', owner, 'Exclusive')
		end
		for owner, prefixes in pairs(closings.owners[ns] or {}) do
			for _, prefix in ipairs(prefixes) do
				if sub(key, 1, #prefix) == prefix then
					add('transaction', owner, 'Exclusive')
					break
				end
			end
		end
		local seen = #lines == 0 and near.peek(keys, {ns})[1]
		add('redis', '', (seen == 'hit' or seen == 'miss' and absence(ns, key)) and 'Shared' or 'Invalid')
		for cache in pairs(directories[ns] and directories[ns].lines[key] or {}) do
			add('near cache', cache.name, time_left(cache, now) > 0 and 'Shared' or 'Invalid')
		end
		if buffers[ns] and is_buffered(buffers[ns], key) then
			add('buffer', '', 'Modified')
		end
		return lines
	end

	-- None of these says no-writes, so that a replica refuses them.
	register('mlc_near_ask', mlc_near_ask, 'allow-oom')
	register('mlc_near_ack', mlc_near_ack, 'allow-oom')
	register('mlc_near_leave', mlc_near_leave, 'allow-oom')
	register('mlc_near_get', mlc_near_get, 'allow-oom')
	register('mlc_near_peek', mlc_near_peek, 'allow-oom')
	register('mlc_near_enter', mlc_near_enter, 'allow-oom')
	register('mlc_near_open', mlc_near_open, 'allow-oom')
	register('mlc_near_rules', mlc_near_rules, 'allow-oom')
	register('mlc_near_grant', mlc_near_grant, 'allow-oom')
	register('mlc_near_tend', mlc_near_tend, 'allow-oom')
	register('mlc_near_close', mlc_near_close, 'allow-oom')
	register('mlc_lines', mlc_lines, 'allow-oom')
end
