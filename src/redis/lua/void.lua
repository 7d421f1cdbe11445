
-- ======================================================================
-- Entries that a bulk removal has declared void, and has not removed yet.
--
-- A floor is a scope and a version.  An entry or a lease in the scope counts only
-- if it is known to be no older than that version.  Under the highest version of
-- all nothing counts, and no lease is given.  The relay removes what is void in
-- steps and then lifts the floor (delivery/deliver/void.c).  The name of a floor says what
-- its scope is (delivery/deliver/scope.c).
--
-- A guard has only hashes of its tags, and that of a result of fetch() has none.
-- So the floor of a tag may hide more than its members.  Only members are removed.
--
-- Floors stand in the state, so whichever copy of the data says that a purge is
-- applied has its floor, too.  Readers go by a copy in memory, which is read
-- when the relay connects and again with the arming.
--
-- A cluster that may have stray keys has one more floor, for all keys (delivery/cluster/record.c).
-- It is in memory only, and no pass removes what it hides.
-- ======================================================================

do
	local FIELD = 'void '		-- and the name; the value is floor, since, pattern
	local TOTAL = 'ffffffffffffffffffffffff'
	local floors = voids.floors
	local stray_floors = {}		-- versions, by namespace

	-- What stands in a key for a column, by the letter of its type (model/keytype.c).
	local ANY_TEXT, INTEGER = '[0-9A-Za-z_.~@+=,%%\128-\255-]*', '%-?%d+'
	local TYPES = {
		s = INTEGER, i = INTEGER, l = INTEGER, u = '%x+%-%x+%-%x+%-%x+%-%x+', b = '[tf]',
		d = '%-?[%din]+[f-][%d%%BCinty-]+'
	}

	-- A pattern is made of literal text and of that letter in braces for each column, with a
	-- backslash before a literal brace or backslash.  -> the same for find(), and
	-- the text that all its keys begin with.
	local function compile(pattern)
		local literals, values, in_column = {''}, {}, false
		for escape, char in gmatch(pattern, '(\\?)(.)') do
			if escape == '' and char == '{' then
				values[#literals], in_column = ANY_TEXT, true
				literals[#literals + 1] = ''
			elseif in_column then
				values[#values], in_column = TYPES[char] or values[#values], char ~= '}'
			else
				literals[#literals] = literals[#literals] .. char
			end
		end
		local head = literals[1]
		for i = 1, #literals do
			literals[i] = string.gsub(literals[i], '[][^$()%%.*+?-]', '%%%0') .. (values[i] or '')
		end
		return '^' .. concat(literals) .. '$', head
	end

	-- The key of a result of fetch(): '#', a digest, ':' and the caller's key.
	local DIGEST_LEN = 32

	local function is_fetched(key)
		return sub(key, 1, 1) == '#' and sub(key, DIGEST_LEN + 2, DIGEST_LEN + 2) == ':'
	end

	-- Floors of keys are found by the length of their head, and then by the head.
	-- Floors of tags are found by the tag's number, or are under ANY.
	local ANY = 'any'
	local MOST_LOOKUPS = 8

	local function enter_tags(all, number, name, floor)
		local of_tags = all.tags or {by_number = {}, all = {}, count = 0, version = ''}
		all.tags = of_tags
		of_tags.count = of_tags.count + (of_tags.all[name] and 0 or 1)
		of_tags.version = latest(of_tags.version, floor.version)
		of_tags.by_number[number] = of_tags.by_number[number] or {}
		of_tags.by_number[number][name], of_tags.all[name] = floor, floor
	end

	-- -> the text that all keys of the floor begin with; nil for tags.
	local function enter(ns, name, value)
		local kind, text = match(name, '^mlc:(%a+) '), sub(value, 49)
		local floor, head = {version = sub(value, 1, 24)}, nil
		local all = floors[ns] or {values = {}, heads = {}}
		floors[ns], all.values[name] = all, value
		if kind == 'tags' then
			return enter_tags(all, ANY, name, floor)
		elseif kind == 'index' and sub(text, 1, 2) == 't:' then
			floor.index = 'mlc:tag:' .. ns .. ':' .. text
			return enter_tags(all, tag_of(floor.index, ns), name, floor)
		elseif kind == 'index' then
			local key = string.gsub(keyspace.unescape(sub(text, 3)), '%p', '\\%0')
			floor.pieces, head = voids.compile_glob('#' .. string.rep('?', DIGEST_LEN) .. ':' .. key)
		elseif kind == 'pattern' then
			floor.pieces, head = voids.compile_glob(text)
		else
			floor.pattern, head = compile(text)
		end
		local node = all.heads
		for _, step in ipairs({#head, head}) do
			node[step] = node[step] or {}
			node = node[step]
		end
		node[name] = floor
		return head
	end

	local function each(ns, visit)
		for name, value in pairs(floors[ns] and floors[ns].values or {}) do
			visit(name, value)
		end
	end

	-- A template is remembered for a purge of the whole server.
	local function store(ns, name, value)
		local template = match(name, '^mlc:rows %d+ (.*)') or sub(name, 1, 4) ~= 'mlc:' and name
		redis.call('HSET', state_key(ns), FIELD .. name, value)
		if template then
			redis.call('HSET', state_key(ns), 'template ' .. template, '')
		end
	end

	function voids.load(ns)
		local fields = redis.call('HGETALL', state_key(ns))
		floors[ns] = stray_floors[ns] and {values = {}, heads = {}}
		for i = 1, #fields, 2 do
			if sub(fields[i], 1, #FIELD) == FIELD then
				enter(ns, sub(fields[i], #FIELD + 1), fields[i + 1])
			end
		end
	end

	-- A version of zeros stands for none.
	function voids.hide_strays(ns, version)
		version = find(version, '[^0]') and version
		if version ~= stray_floors[ns] then
			stray_floors[ns] = version
			voids.load(ns)
		end
	end

	-- For a state that begins anew in another slot.
	function voids.store(ns)
		each(ns, function(name, value) store(ns, name, value) end)
	end

	-- For a history that ends: its versions say nothing about the next one.
	function voids.forget(ns)
		voids.load(ns)
		each(ns, function(name) redis.call('HDEL', state_key(ns), FIELD .. name) end)
		floors[ns], stray_floors[ns] = nil, nil
	end

	local function is_older(text, floor)
		local at = byte(text) == BAR and 3 or 1
		local version = sub(text, at, at + 23)
		return has_no_marks(text) and
			(floor == TOTAL or #version < 24 or find(version, '[^0-9a-f]') or before(version, floor))
	end

	-- As voids.judge(), without the floors of tags.
	local function judge_key(ns, key, text)
		local highest
		for length, heads in pairs(floors[ns].heads) do
			local named = heads[sub(key, 1, length)]
			if named then
				for _, floor in pairs(named) do
					if floor.pattern and find(key, floor.pattern) or floor.pieces and voids.has_pieces(key, floor.pieces) then
						highest = latest(highest or '', floor.version)
					end
				end
			end
		end
		if highest and text and is_older(text, highest) then
			text = false
		end
		return text, highest, highest == TOTAL
	end

	-- Is the guard under one of these floors?  The index knows for certain, unless
	-- it lies in another slot or the caller has no right to it.
	local function is_under(ns, key, text, named)
		for _, floor in pairs(named or {}) do
			if is_older(text, floor.version) and
				(tags[ns] or not floor.index or redis.pcall('ZSCORE', floor.index, key)) then
				return true
			end
		end
		return false
	end

	local function is_void_by_tag(ns, key, text, of_tags)
		local numbers = match(text, '^[^|]*|[^|]*|[^|]*|[AT]*G([0-9a-f]*)|')
		if not numbers then
			return is_fetched(key) and is_older(text, of_tags.version) and
				(of_tags.count > MOST_LOOKUPS or is_under(ns, key, text, of_tags.all))
		end
		for number in gmatch(numbers, '....') do
			if is_under(ns, key, text, of_tags.by_number[number]) then
				return true
			end
		end
		return numbers ~= '' and is_under(ns, key, text, of_tags.by_number[ANY])
	end

	-- -> the text of the key's guard, or false if that is void; the highest floor
	-- that may lie on the key, if any; and whether that lets nothing be cached.
	-- Marks always count.
	function voids.judge(ns, key, text)
		local counts, highest, total = judge_key(ns, key, text)
		if counts and stray_floors[ns] and byte(counts) ~= BAR and is_older(counts, stray_floors[ns]) then
			counts = false
		end
		local of_tags = floors[ns].tags
		if of_tags then
			highest = latest(highest or '', of_tags.version)
			counts = counts and not is_void_by_tag(ns, key, counts, of_tags) and counts
		end
		return counts, highest, total
	end

	-- The same for many guards, in place.
	function voids.sift(ns, keys, texts)
		for i = 1, floors[ns] and #keys or 0 do
			texts[i] = texts[i] and voids.judge(ns, keys[i], texts[i])
		end
	end

	-- 0 keys; ns, nonce, name, pattern, floor, since: sets the floor of a
	-- scope.  None of the removals that it stands for is older than since.
	local function mlc_void(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 6, 6)
		local ns, name = args[1], args[3]
		local floor, since = need_version('floor', args[5]), need_version('since', args[6])
		if get_state(ns) ~= args[2] then
			return wrong_nonce(ns)
		end
		local value = floor .. since .. args[4]
		store(ns, name, value)
		local head = enter(ns, name, value)
		if head then
			near.purged(ns, head)
		end
		return redis.status_reply('OK')
	end

	-- 0 keys; ns [, 'signatures'] -> {name, floor, since, name, ...}.  The word changes nothing.
	local function mlc_voids(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 2)
		local list = {}
		voids.load(args[1])
		each(args[1], function(name, value)
			local n = #list
			list[n + 1], list[n + 2], list[n + 3] = name, sub(value, 1, 24), sub(value, 25, 48)
		end)
		return list
	end

	-- 0 keys; ns, nonce, name...: lifts their floors.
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

	-- 0 keys; ns, template: its last purge is over, so mlc_templates names it no more.
	local function mlc_forget_template(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		redis.call('HDEL', state_key(args[1]), 'template ' .. args[2])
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
			local text, floor = judge_key(ns, key, found)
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

	-- 0 keys; ns, nonce, key... -> the keys whose entries may be on another node.  As
	-- mlc_reap, but a key without a guard stays, and so does another namespace's.
	local function mlc_reap_guarded(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 2 + MAX_KEYS)
		local ns, split = args[1], {}
		if get_state(ns) ~= args[2] then
			return wrong_nonce(ns)
		end
		for i = 3, floors[ns] and #args or 0 do
			local key = args[i]
			local name = guard_of_member(key)
			local text = name and if_here('MGET', name)[1]
			if text and not judge_key(ns, key, text) and not keyspace.is_foreign(ns, key, text) and
				voids.clear(ns, key, name, parse_guard(text)) and tags[ns] then
				split[#split + 1] = key
			end
		end
		return split
	end

	register('mlc_reap_guarded', mlc_reap_guarded, 'allow-oom')
	register('mlc_forget_template', mlc_forget_template, 'allow-oom')
	register('mlc_void', mlc_void, 'allow-oom')
	register('mlc_voids', mlc_voids, 'no-writes')
	register('mlc_lift', mlc_lift, 'allow-oom')
	register('mlc_reap', mlc_reap, 'allow-oom')
end
