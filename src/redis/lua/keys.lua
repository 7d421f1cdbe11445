
-- ======================================================================
-- Whose a key is, and whether it is spelled as its rule spells it.
--
-- The relay describes each rule's keys as a shape: the literal text of the
-- template, and the name and kind of each column.  Shapes are kept in memory
-- only, like the arming, and are sent before it.
--
-- A change of a row reaches one key.  A program that finds the same row under
-- another spelling ("042" for 42) must not cache it there, so its fill is
-- refused.
--
-- The relay also says which keys and tags this Redis is not fed: those of rules
-- that go to other servers, and of rules that are detached.  Nothing would remove
-- their entries, so nobody gets a lease for one, and no lease fills one.
--
-- An entry under a key of no rule names its namespace in the nonce field of
-- its guard, behind an '@'.  Other namespaces neither read nor remove it.
-- ======================================================================

do
	-- By namespace: shapes by rule, shapes by first literal and rule, and the
	-- lengths of those literals.
	local known = {}

	-- By namespace, what it is not fed: shapes as above in elsewhere and in
	-- detached, and in tags the literals between the columns of each tag.
	local unfed = {}

	-- ---------- kinds of columns ----------

	local function is_integer(text)
		return text == '0' or find(text, '^%-?[1-9]%d*$')
	end

	local function is_time(text)
		local fraction = match(text, '^[0-2]%d:%d%d:[0-5]%d(.*)$')
		return fraction == '' or fraction and #fraction <= 7 and find(fraction, '^%.%d*[1-9]$')
	end

	local function is_timestamp(text)
		local time = match(text, '^%d%d%d%d%-%d%d%-%d%d (.*)$')
		return time and is_time(time) and sub(time, 1, 2) ~= '24'
	end

	-- "like" matches any spelling of a value, and "own" tells the one that
	-- PostgreSQL prints.  Where there is no "own", only the row can tell.  "usual"
	-- matches most values that are "own", and only such as need no escaping.
	local HEX4 = '[0-9a-f][0-9a-f][0-9a-f][0-9a-f]'
	local USUAL_UUID = HEX4 .. HEX4 .. '%-' .. HEX4 .. '%-' .. HEX4 .. '%-' .. HEX4 .. '%-' .. HEX4 .. HEX4 .. HEX4
	local NUMBER = '^%s*[+-]?[%d.][%x_.xXoO+-]*%s*$'
	local KINDS = {
		row = {},
		number = {like = NUMBER},
		text = {usual = '[0-9a-zA-Z_.~@+=,-]+', own = function() return true end},
		integer = {like = NUMBER, usual = '[1-9]%d*', own = is_integer},
		decimal = {like = NUMBER, own = function(text, scale)
			local whole, fraction = match(text, '^%-?(%d+)%.(%d+)$')
			return whole and is_integer(whole) and #fraction == scale and not find(text, '^%-[0.]*$')
		end},
		char = {own = function(text, length)
			return #string.gsub(text, '[\128-\191]', '') == length
		end},
		boolean = {own = function(text) return text == 't' or text == 'f' end},
		uuid = {like = '^{?[%x-]+}?$', usual = USUAL_UUID, own = function(text)
			return string.gsub(text, '[0-9a-f]', '0') == '00000000-0000-0000-0000-000000000000'
		end},
		bytea = {own = function(text) return find(text, '^\\x[0-9a-f]*$') end},
		date = {own = function(text) return find(text, '^%d%d%d%d%-%d%d%-%d%d$') end},
		time = {like = '^[%d%s:.]+[^:]*$', own = is_time},
		timestamp = {like = '%d[^:]*$', own = is_timestamp},
		timestamptz = {like = '%d[^:]*$', own = function(text)
			return sub(text, -3) == '+00' and is_timestamp(sub(text, 1, -4))
		end}
	}

	-- ---------- reading a key by a shape ----------

	local function unescape(text)
		return (string.gsub(text, '%%(%x%x)', function(code)
			return string.char(tonumber(code, 16))
		end))
	end

	-- Is it escaped as mlc_key_render() in model/key.c does it?
	local SPECIAL = '[^0-9A-Za-z_.~@+=,\128-\255-]'

	local function is_escaped(text)
		return not find(text, SPECIAL) or text == string.gsub(unescape(text), SPECIAL, function(char)
			return format('%%%02X', byte(char))
		end)
	end

	local function is_utf8(text)
		for lead, rest in gmatch(text, '([\128-\255])([\128-\191]*)') do
			local code = byte(lead)
			if code < 194 or code > 244 or #rest ~= (code < 224 and 1 or code < 240 and 2 or 3) then
				return false
			end
		end
		return true
	end

	-- The kinds by which two rules with one prefix are told apart, as in model/keytype.c.
	local NARROW = {
		[KINDS.integer] = is_integer, [KINDS.uuid] = KINDS.uuid.own, [KINDS.boolean] = KINDS.boolean.own,
		[KINDS.date] = function(text)
			return find(text, '^%d+%-%d%d%-%d%d[ %%20BC]*$') or find(text, '^%-?infinity$')
		end
	}

	local function has_types(shape, texts)
		for i, column in ipairs(shape) do
			if NARROW[column.kind] and not NARROW[column.kind](texts[i]) then
				return false
			end
		end
		return true
	end

	-- A value may hold the literal that follows it, as in '{name}_{id}'.  Finds the stops at
	-- which the values from column i on have their types, within stops.tries attempts.
	local function find_stops(shape, key, i, at, stops)
		local after, fits = shape[i].after, NARROW[shape[i].kind]
		local stop = find(key, after, i < #shape and at or math.max(at, #key - #after + 1), true)
		while stop and stops.tries > 0 do
			stops.tries = stops.tries - 1
			if (not fits or fits(sub(key, at, stop - 1))) and
				(i == #shape or find_stops(shape, key, i + 1, stop + #after, stops)) then
				stops[i] = stop
				return stops
			end
			stop = i < #shape and find(key, after, stop + 1, true)
		end
		return nil
	end

	-- What stands between the literals, and whether all of it is well escaped.
	local function split(shape, key)
		local texts, at, escaped = {}, #shape.head + 1, true
		local stops = #shape > 1 and find_stops(shape, key, 1, at, {tries = 1000})
		for i, column in ipairs(shape) do
			local from = i < #shape and at or math.max(at, #key - #column.after + 1)
			local stop = stops and stops[i] or find(key, column.after, from, true)
			if not stop then
				return nil
			end
			texts[i] = sub(key, at, stop - 1)
			escaped = escaped and is_escaped(texts[i])
			at = stop + #column.after
		end
		return (#shape > 0 or at > #key) and texts or nil, escaped
	end

	local NO_SHAPES = {}

	-- Calls visit(shape, texts, escaped) for each shape that fits, until one returns true.
	local function any_fit(shapes, key, visit)
		for length in pairs(shapes.lengths) do
			for _, shape in pairs(shapes.by_head[sub(key, 1, length)] or NO_SHAPES) do
				local texts, escaped = split(shape, key)
				if texts and visit(shape, texts, escaped) then
					return true
				end
			end
		end
		return false
	end

	local function is_given(shapes, key)
		return shapes and any_fit(shapes, key, function(_, _, escaped) return escaped end)
	end

	-- The text of a field of a JSON object.  A number keeps its digits.
	local function field(payload, name)
		local fine, row = pcall(cjson.decode, payload)
		local value = fine and type(row) == 'table' and row[name]
		if type(value) == 'number' then
			local _, stop = find(payload, '"' .. name .. '":', 1, true)
			return stop and match(payload, '^%s*([%d.eE+-]+)', stop + 1)
		end
		return type(value) == 'string' and value or nil
	end

	-- Does the text stand for a value of the column?  "ann:cart" in the key
	-- "user:ann:cart" need not: that may be a free key beside "user:{name}".
	local function names_value(shape, column, text, payload, tagged)
		if column.kind.like then
			return find(unescape(text), column.kind.like)
		elseif is_escaped(text) or not payload or
			not tagged and not find(text, sub(shape.head, -1), 1, true) then
			return true
		end
		local value = field(payload, column.name)
		return value and string.lower(value) == string.lower(unescape(text))
	end

	local function is_own(column, text, payload)
		if not is_escaped(text) or not is_utf8(text) then
			return false
		elseif column.kind.own then
			return column.kind.own(unescape(text), column.size)
		end
		return payload and field(payload, column.name) == unescape(text)
	end

	-- For a key that begins as the shape does: is it surely spelled right, without taking it apart?
	local function is_usual(shape, key)
		return shape.usual and find(key, shape.usual, #shape.head + 1)
	end

	-- 'own' or 'wrong' if the texts stand for a row, by how they are spelled.  nil if they need not.
	local function spelling(shape, texts, payload, tagged)
		local own = true
		for i, column in ipairs(shape) do
			if not names_value(shape, column, texts[i], payload, tagged) then
				return nil
			end
			own = own and is_own(column, texts[i], payload)
		end
		return own and 'own' or 'wrong'
	end

	-- ---------- what the other files ask ----------

	keyspace.unescape = unescape

	-- Has the key the shape of this rule, and may it be spelled as the rule does?
	function keyspace.spells(ns, rule, key)
		local shape = known[ns] and known[ns].by_rule[rule]
		if not shape or sub(key, 1, #shape.head) ~= shape.head then
			return false
		elseif is_usual(shape, key) then
			return true, true
		end
		local texts, escaped = split(shape, key)
		for i, column in ipairs(escaped and shape or {}) do
			if column.kind.own and not is_own(column, texts[i]) then
				return true, false
			end
		end
		return escaped, escaped
	end

	keyspace.is_utf8 = is_utf8

	-- Would the fill cache a row under a key that its changes do not reach?
	-- payload is false where the fill says that there is no row.  Also returns
	-- what keyspace.stamp() would, since each fill needs both.
	function keyspace.check_spelling(ns, key, payload, tagged)
		local shapes, wrong, given = known[ns], false, false
		if not shapes then
			return false
		end
		for length in next, shapes.lengths do
			for _, shape in next, shapes.by_head[sub(key, 1, length)] or NO_SHAPES do
				if is_usual(shape, key) then
					return false
				end
				local texts, escaped = split(shape, key)
				local spelled = texts and spelling(shape, texts, payload, tagged)
				if spelled == 'own' then
					return false
				end
				wrong, given = wrong or spelled == 'wrong', given or texts and escaped
			end
		end
		return wrong, not given and '@' .. ns or nil
	end

	-- The shape of a strong rule that gives the key, and whether any shapes are known.
	function keyspace.strong_shape(ns, key)
		local found
		return known[ns] and any_fit(known[ns], key, function(shape, texts, escaped)
			found = shape
			return escaped and shape.strong and has_types(shape, texts)
		end) and found, known[ns] ~= nil
	end

	local LETTER_R = 114

	-- PostgreSQL's own loaders fill keys of rules only, and have checked them.
	function keyspace.is_loader(token)
		local first = byte(token)
		return first == LETTER_M and find(token, '^mlcache%-') or first == LETTER_R and find(token, '^relay%-')
	end

	-- The refiller shows no reader what it finds, and must get on while the relay is late.
	function keyspace.is_refiller(token)
		return find(token, '^mlcache%-refill%-')
	end

	local DAY_MS = 86400000		-- as MLC_DEFAULT_EXPIRY in base/interval.h

	-- The ttl of a fill that names none.  PostgreSQL's own loaders know their rule, and mean it.
	function keyspace.default_ttl(ns, key, token)
		if byte(key) == HASH then
			return read_sets.has(key) and read_sets.LIFE_MS or 0
		end
		local is_permanent = keyspace.is_loader(token) or known[ns] and known[ns].any_permanent and
			any_fit(known[ns], key, function(shape, texts, escaped)
				return escaped and shape.permanent and has_types(shape, texts)
			end)
		return is_permanent and 0 or DAY_MS
	end

	-- A document that is found by its read set can be loaded by PostgreSQL only.
	function keyspace.needs_loader(ns, key, token)
		return known[ns] and known[ns].any_recorded and not keyspace.is_loader(token) and
			any_fit(known[ns], key, function(shape, texts, escaped)
				return escaped and shape.recorded and has_types(shape, texts)
			end)
	end

	-- Is it an application's key, under a rule with the action delete?
	function keyspace.is_only_deleted(ns, key)
		return known[ns] and known[ns].any_delete and
			any_fit(known[ns], key, function(shape, texts) return shape.delete and has_types(shape, texts) end)
	end

	-- The keys of a detached rule may be those of another rule by now.
	function keyspace.is_unfed(ns, key)
		local of = unfed[ns]
		return of and (any_fit(of.elsewhere, key, function(shape, texts, escaped)
			return (escaped or shape.delete) and has_types(shape, texts)
		end) or is_given(of.detached, key) and not is_given(known[ns], key))
	end

	local function has_literals(tag, literals)
		local at, last = #literals[1] + 1, literals[#literals]
		if #literals == 1 or sub(tag, 1, at - 1) ~= literals[1] then
			return tag == literals[1]
		end
		for i = 2, #literals - 1 do
			local from = find(tag, literals[i], at, true)
			if not from then
				return false
			end
			at = from + #literals[i]
		end
		return #tag - #last + 1 >= at and sub(tag, #tag - #last + 1) == last
	end

	function keyspace.has_unfed_tags(ns)
		return unfed[ns] and #unfed[ns].tags > 0
	end

	function keyspace.is_unfed_tag(ns, tag)
		for _, literals in ipairs(unfed[ns].tags) do
			if has_literals(tag, literals) then
				return true
			end
		end
		return false
	end

	-- What the guard of a new entry is to say of its owner, if anything.
	function keyspace.stamp(ns, key)
		return known[ns] and not is_given(known[ns], key) and '@' .. ns or nil
	end

	function keyspace.is_stamped_by_other(ns, text)
		local owner = text and match(text, '^[^@]*|@([^|]*)|$')
		return owner and owner ~= ns
	end

	-- Does a rule of another namespace give the key, and none of ours?  Memory
	-- is shared by all databases of this Redis, so its state must be in this one.
	function keyspace.is_row_of_other(ns, key)
		for other, shapes in pairs(known) do
			if other ~= ns and is_given(shapes, key) and select(2, get_state(other)) then
				return not is_given(known[ns], key)
			end
		end
		return false
	end

	-- Are the shapes of another namespace known?
	function keyspace.is_shared(ns)
		local first = next(known)
		return first and (first ~= ns or next(known, first))
	end

	-- The first literals of all rules of other namespaces, and of these rules of ours.
	-- nil if they are more than the limit.
	function keyspace.heads(ns, rules, limit)
		local heads = {}
		for other, shapes in pairs(known) do
			for rule in pairs(other == ns and rules or shapes.by_rule) do
				heads[#heads + 1] = shapes.by_rule[rule] and shapes.by_rule[rule].head
				if #heads > limit then
					return nil
				end
			end
		end
		return heads
	end

	-- Is the entry that has this guard another namespace's?
	function keyspace.is_foreign(ns, key, text)
		return keyspace.is_stamped_by_other(ns, text) or keyspace.is_row_of_other(ns, key)
	end

	-- ---------- what the relay tells ----------

	local function no_shapes()
		return {by_rule = {}, by_head = {}, lengths = {}}
	end

	local function shapes_of(ns)
		known[ns] = known[ns] or no_shapes()
		return known[ns]
	end

	local function add(shapes, shape)
		shapes.by_rule[shape.rule] = shape
		shapes.by_head[shape.head] = shapes.by_head[shape.head] or {}
		shapes.by_head[shape.head][shape.rule] = shape
		shapes.lengths[#shape.head] = true
	end

	-- Gives the shape the columns that stand in args from first to last.
	local function read_columns(shape, args, first, last)
		for i = first, last, 4 do
			if i + 3 > last or not KINDS[args[i + 1]] then
				arg_error('a column has a name, a known kind, a size and a literal')
			end
			shape[#shape + 1] = {
				name = args[i], kind = KINDS[args[i + 1]], size = tonumber(args[i + 2]), after = args[i + 3]
			}
		end
		return shape
	end

	local function forget(shapes, rule)
		if shapes.by_rule[rule] then
			shapes.by_head[shapes.by_rule[rule].head][rule] = nil
			shapes.by_rule[rule] = nil
		end
	end

	-- For a namespace that has lost its claim.  Its shapes would slow down the hits of all others.
	function keyspace.forget(ns)
		known[ns], unfed[ns] = nil, nil
		blocked[ns] = nil
	end

	-- 0 keys; ns, rule...: forgets the shapes of all other rules.
	local function mlc_keep_shapes(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1000000)
		local shapes, kept = shapes_of(need_name('namespace', args[1])), {}
		for i = 2, #args do
			kept[args[i]] = true
		end
		for rule in pairs(shapes.by_rule) do
			if not kept[rule] then
				forget(shapes, rule)
			end
		end
		return redis.status_reply('OK')
	end

	local FLAGS = {strong = true, recorded = true, delete = true, permanent = true}

	-- 0 keys; ns, rule [, first literal, then for each column: name, kind, size,
	-- literal after it, then up to three of FLAGS].  Sets the shape of a rule, or forgets it.
	local function mlc_shape(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 1000000)
		local ns, rule, head = need_name('namespace', args[1]), args[2], args[3]
		local shape = head and {head = head, rule = rule}
		while #args % 4 ~= 3 and shape and FLAGS[args[#args]] do
			shape[table.remove(args)] = true
		end
		read_columns(shape, args, 4, #args)
		local shapes = shapes_of(ns)
		forget(shapes, rule)
		if shape then
			if #shape == 1 and shape[1].kind.usual then
				shape.usual = '^' .. shape[1].kind.usual .. string.gsub(shape[1].after, '%p', '%%%0') .. '$'
			end
			add(shapes, shape)
			shapes.any_recorded = shapes.any_recorded or shape.recorded
			shapes.any_delete = shapes.any_delete or shape.delete
			shapes.any_permanent = shapes.any_permanent or shape.permanent
		end
		return redis.status_reply('OK')
	end

	-- 0 keys; ns, then for each template: kind, n, and n arguments.  Replaces what the
	-- namespace is not fed.  The kinds 'key', 'delete' and 'detached' take a shape as
	-- mlc_shape does, and 'tag' takes the literals around its columns.
	local function mlc_unfed(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1000000)
		local of = {elsewhere = no_shapes(), detached = no_shapes(), tags = {}}
		local at = 2
		while at <= #args do
			local kind, n = args[at], find(args[at + 1] or '', '^[1-9]%d*$') and tonumber(args[at + 1])
			local last = n and at + 1 + n
			if not n or last > #args then
				arg_error('a template has a kind, a count and so many arguments')
			elseif kind == 'tag' then
				of.tags[#of.tags + 1] = {unpack(args, at + 2, last)}
			elseif kind == 'key' or kind == 'delete' or kind == 'detached' then
				add(kind == 'detached' and of.detached or of.elsewhere,
					read_columns({head = args[at + 2], rule = at, delete = kind == 'delete'}, args, at + 3, last))
			else
				arg_error('kind must be key, delete, detached or tag')
			end
			at = last + 1
		end
		unfed[need_name('namespace', args[1])] = #args > 1 and of or nil
		return redis.status_reply('OK')
	end

	-- For a namespace that has blocked some keys.  Free keys are never among them, since a
	-- value of set() has no row to fall back on.
	function keyspace.is_blocked(ns, key)
		if blocked[ns].all then
			return byte(key) == HASH or is_given(known[ns], key)
		end
		local shape = keyspace.strong_shape(ns, key)
		return shape and blocked[ns].rules[shape.rule]
	end

	-- 0 keys; ns, nonce, all (0/1), strong rule...: from now on programs get 'unarmed' for the keys of
	-- these rules.  With all, that holds for every rule and every cached query.  PostgreSQL's own
	-- loaders are served as before.
	local function mlc_block(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 1000000)
		local of = {all = need_flag('all', args[3]), rules = {}}
		if get_state(args[1]) ~= args[2] then
			return wrong_nonce(args[1])
		end
		for i = 4, #args do
			of.rules[args[i]] = true
		end
		blocked[args[1]] = (of.all or #args > 3) and of or nil
		return redis.status_reply('OK')
	end

	-- 0 keys; ns, set (0/1) -> 1 where the state says that all entries are UTF-8.
	local function mlc_utf8(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		if need_flag('set', args[2]) then
			redis.call('HSET', state_key(args[1]), 'encoding', 'UTF-8')
		end
		return redis.call('HGET', state_key(args[1]), 'encoding') and 1 or 0
	end

	register('mlc_shape', mlc_shape, 'allow-oom')
	register('mlc_unfed', mlc_unfed, 'allow-oom')
	register('mlc_block', mlc_block, 'no-writes')
	register('mlc_keep_shapes', mlc_keep_shapes, 'allow-oom')
	register('mlc_utf8', mlc_utf8, 'allow-oom')
end
