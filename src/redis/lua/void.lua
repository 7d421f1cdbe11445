
-- ======================================================================
-- Entries that a purge has declared void, and has not removed yet.
--
-- A floor is a pattern of keys and a version.  An entry or a lease under such a
-- key counts only if it is known to be no older than that version.  Under the
-- highest version of all nothing counts, and no lease is given.  The relay
-- removes what is void in steps and then lifts the floor (deliver/void.c).
--
-- Floors stand in the state, so whichever copy of the data says that a purge is
-- applied has its floor, too.  Readers go by a copy in memory, which is read
-- when the relay connects and again with the arming.
-- ======================================================================

do
	local FIELD = 'void '		-- and the template; the value is floor, since, pattern
	local TOTAL = 'ffffffffffffffffffffffff'
	local floors = voids.floors

	-- A pattern is made of literal text and of '{}' for each column, with a
	-- backslash before a literal brace or backslash.  -> the same for find(), and
	-- the text that all its keys begin with.
	local function compile(pattern)
		local literals = {''}
		for escape, char in gmatch(pattern, '(\\?)(.)') do
			if escape == '' and char == '{' then
				literals[#literals + 1] = ''
			elseif escape ~= '' or char ~= '}' then
				literals[#literals] = literals[#literals] .. char
			end
		end
		local head = literals[1]
		for i = 1, #literals do
			literals[i] = string.gsub(literals[i], '[][^$()%%.*+?-]', '%%%0')
		end
		return '^' .. concat(literals, '[0-9A-Za-z_.~@+=,%%\128-\255-]*') .. '$', head
	end

	-- Floors are found by the length of their head, and then by the head.
	local function enter(ns, template, value)
		local pattern, head = compile(sub(value, 49))
		local node = floors
		for _, step in ipairs({ns, #head, head}) do
			node[step] = node[step] or {}
			node = node[step]
		end
		node[template] = {pattern = pattern, version = sub(value, 1, 24), value = value}
		return head
	end

	local function each(ns, visit)
		for _, heads in pairs(floors[ns] or {}) do
			for _, templates in pairs(heads) do
				for template, floor in pairs(templates) do
					visit(template, floor.value)
				end
			end
		end
	end

	function voids.load(ns)
		local fields = redis.call('HGETALL', state_key(ns))
		floors[ns] = nil
		for i = 1, #fields, 2 do
			if sub(fields[i], 1, #FIELD) == FIELD then
				enter(ns, sub(fields[i], #FIELD + 1), fields[i + 1])
			end
		end
	end

	-- For a state that begins anew in another slot.
	function voids.store(ns)
		each(ns, function(template, value)
			redis.call('HSET', state_key(ns), FIELD .. template, value, 'template ' .. template, '')
		end)
	end

	-- For a history that ends: its versions say nothing about the next one.
	function voids.forget(ns)
		voids.load(ns)
		each(ns, function(template) redis.call('HDEL', state_key(ns), FIELD .. template) end)
		floors[ns] = nil
	end

	-- -> the text of the key's guard, or false if that is void; the key's floor,
	-- if it has one; and whether that lets nothing be cached.  Marks always count.
	function voids.judge(ns, key, text)
		local highest
		for length, heads in pairs(floors[ns]) do
			local templates = heads[sub(key, 1, length)]
			if templates then
				for _, floor in pairs(templates) do
					if find(key, floor.pattern) then
						highest = latest(highest or '', floor.version)
					end
				end
			end
		end
		if highest and text and has_no_marks(text) then
			local at = byte(text) == BAR and 3 or 1
			local version = sub(text, at, at + 23)
			if highest == TOTAL or #version < 24 or find(version, '[^0-9a-f]') or
				before(version, highest) then
				text = false
			end
		end
		return text, highest, highest == TOTAL
	end

	-- The same for many guards, in place.
	function voids.sift(ns, keys, texts)
		for i = 1, floors[ns] and #keys or 0 do
			texts[i] = texts[i] and voids.judge(ns, keys[i], texts[i])
		end
	end

	-- 0 keys; ns, nonce, template, pattern, floor, since: sets the floor of a
	-- template.  None of the purges that it stands for is older than since.
	local function mlc_void(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 6, 6)
		local ns, template = args[1], args[3]
		local floor, since = need_version('floor', args[5]), need_version('since', args[6])
		if get_state(ns) ~= args[2] then
			return wrong_nonce(ns)
		end
		local value = floor .. since .. args[4]
		redis.call('HSET', state_key(ns), FIELD .. template, value, 'template ' .. template, '')
		near.purged(ns, enter(ns, template, value))
		return redis.status_reply('OK')
	end

	-- 0 keys; ns -> {template, floor, since, template, ...}.
	local function mlc_voids(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1)
		local list = {}
		voids.load(args[1])
		each(args[1], function(template, value)
			local n = #list
			list[n + 1], list[n + 2], list[n + 3] = template, sub(value, 1, 24), sub(value, 25, 48)
		end)
		return list
	end

	-- 0 keys; ns, nonce, template...: lifts their floors.
	local function mlc_lift(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 1000000)
		if get_state(args[1]) ~= args[2] then
			return wrong_nonce(args[1])
		end
		for i = 3, #args do
			redis.call('HDEL', state_key(args[1]), FIELD .. args[i])
		end
		voids.load(args[1])
		return redis.status_reply('OK')
	end

	-- In a cluster a command is for one slot, and its key may be on another node.
	local function if_here(command, name)
		local reply = try_in_slot(command, name)
		if type(reply) ~= 'table' or not reply.err then
			return reply
		elseif not find(reply.err, 'non local key', 1, true) then
			error(reply)
		end
		return {}
	end

	-- 0 keys; ns, nonce, key... -> how many names went.  Of keys under a floor it
	-- removes guards that are void, and entries that no other guard vouches for.
	local function mlc_reap(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 2 + MAX_KEYS)
		local ns = args[1]
		if get_state(ns) ~= args[2] then
			return wrong_nonce(ns)
		elseif not floors[ns] then
			return 0
		end
		keys = {unpack(args, 3)}
		local names, doomed, went = guard_names(keys), {}, 0
		local texts = not tags[ns] and redis.call('MGET', unpack(names))
		for i, key in ipairs(keys) do
			local found = (texts or if_here('MGET', names[i]))[texts and i or 1]
			local text, floor = voids.judge(ns, key, found)
			if floor and not is_entry(text) and not keyspace.is_row_of_other(ns, key) then
				doomed[#doomed + 1] = key
				doomed[#doomed + 1] = not (text and parse_guard(text)) and names[i] or nil
			end
		end
		if texts then
			return #doomed > 0 and redis.call('UNLINK', unpack(doomed)) or 0
		end
		for _, name in ipairs(doomed) do
			went = went + (if_here('UNLINK', name) == 1 and 1 or 0)
		end
		return went
	end

	register('mlc_void', mlc_void, 'allow-oom')
	register('mlc_voids', mlc_voids, 'no-writes')
	register('mlc_lift', mlc_lift, 'allow-oom')
	register('mlc_reap', mlc_reap, 'allow-oom')
end
