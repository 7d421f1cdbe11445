
-- ======================================================================
-- The usual hit, with the least work: mlc_get, mlc_peek and mlc_look.
--
-- Each call of a Lua function and each new table costs a good part of a GET.  So
-- the registered functions settle one case themselves: the namespace serves, no
-- purge or large strong commit is under way in it, the relay is not late, the key has
-- no merge rule, and its guard is an entry's.  The rest, and malformed calls, go to
-- mlc_get(), look() and near.peek(), with which they must agree.
--
-- The state is read on every call, because it can go, or be replaced by a master's,
-- without a call of any function.
--
-- Under callgrind a pipelined GET is 3,500 instructions, an empty function 13,000 and
-- mlc_peek 50,000, of which MGET and HMGET take 10,000 each and the reply 7,500.
-- ======================================================================

do
	local call, try				-- of redis, which has neither while we are loaded

	-- What memory says of the namespace reading.ns.  Only another function can change
	-- it, and register() then resets reading.ns.
	local state_name, nonce, term, deadline, buffer, shared, stamped

	local function is_usual(ns)
		if not armed[ns] or blocked[ns] or barriers.versions[ns] or voids.floors[ns] or closings.owners[ns] then
			return false
		end
		call, try = redis.call, redis.pcall
		state_name, nonce, term, buffer = state_key(ns), armed[ns], terms[ns], buffers[ns]
		shared, stamped = keyspace.is_shared(ns), '|||@' .. ns .. '|'
		deadline, reading.ns = reading.deadlines[ns], ns
		return true
	end

	-- Has the arming's term or the relay's deadline run out?  One reading of the clock does for both.
	local function is_overdue()
		local now = (term or deadline) and now_ms()
		return term and reading.is_outside(term, now) or deadline and reading.is_outside(deadline, now)
	end

	local function generally(callback, keys, args)
		if not before then
			bind()
		end
		return callback(keys, args)
	end

	-- The tags in what follows the versions of an entry's guard.  nil for other
	-- guards, and for an entry of another namespace.
	local function tags_in(rest)
		local tags, last = match(rest, '^||(G?[0-9a-f]*)(.*)')
		return (last == stamped or last == '||||') and (tags == '' or byte(tags) == LETTER_G) and tags or nil
	end

	local FLAGS = {['0'] = true, ['1'] = true}
	local good_token, good_lease	-- the last that were checked
	local lease_ms

	-- Answers are used again, and keep their last payload from being collected.
	local hit, hit_with_tags = {'hit', '', '', '', ''}, {'hit', '', '', '', '', ''}

	local function get(keys, args)
		local token, lease, ns, stale = args[1], args[2], args[3], args[4]
		ns = ns or not next(armed, (next(armed))) and next(armed)
		if not (ns and (ns == reading.ns or is_usual(ns)) and #keys == 1 and lease and
			(not stale or FLAGS[stale] and #args == 4)) or buffer and buffer.gives(keys[1]) then
			return generally(mlc_get, keys, args)
		end
		local key = keys[1]
		local name = guard_name(key)
		if token ~= good_token then
			good_token = need_token(token)
		end
		if lease ~= good_lease then
			good_lease, lease_ms = lease, need_ms('lease', lease, 1)
		end
		local found = try('MGET', key, name)
		local payload, text = found[1], found[2]
		local state = payload and try('HMGET', state_name, 'nonce', 'applied') or
			try('HMGET', state_name, 'nonce', 'applied', 'applying')
		local applied = state[2]
		if found.err or state[1] ~= nonce or not applied or is_overdue() then
			return generally(mlc_get, keys, args)
		elseif not payload then
			return look(ns, key, name, payload, text, token, lease_ms, nonce, applied, state[3], stale == '1')
		elseif text and (#text == PLAIN_ENTRY_LEN or tags_in(sub(text, 50))) and byte(text) ~= BAR then
			hit[2], hit[3], hit[4], hit[5] = payload, sub(text, 1, 24), sub(text, 26, 49), applied
			return hit
		end
		return mlc_get(keys, args)
	end

	local function peek(keys, args)
		local ns, with_tags, key = args[1], args[2], keys[1]
		if not (ns == reading.ns or is_usual(ns)) or #keys ~= 1 or
			with_tags and not (FLAGS[with_tags] and #args == 2) or buffer and buffer.gives(key) then
			return generally(near.peek, keys, args)
		end
		local found = call('MGET', key, guard_name(key))
		local state = try('HMGET', state_name, 'nonce', 'applied')
		local payload, text, applied = found[1], found[2], state[2]
		if state[1] ~= nonce or not applied or is_overdue() then
			return generally(near.peek, keys, args)
		elseif not payload then
			return keyspace.missed(ns, key)
		end
		local lo, hi, rest = match(text or '', '^([0-9a-f]*)|([0-9a-f]*)(.*)')
		local tags = rest == '||||||' and '' or rest and tags_in(rest)
		if not tags or #lo ~= 24 or #hi ~= 24 or shared and keyspace.is_row_of_other(ns, key) then
			return generally(near.peek, keys, args)
		end
		local answer = with_tags == '1' and hit_with_tags or hit
		answer[2], answer[3], answer[4], answer[5], hit_with_tags[6] = payload, lo, hi, applied, tags
		return answer
	end

	local MAX_HEADS = 32
	local born					-- tells this process and load of the library from all others

	-- 0 keys; ns -> {epoch, applied, prefix...}, or {} where every key needs mlc_peek.
	--
	-- A client sends this, then MGET of entries and their guards, then this again, all
	-- on one connection.  If both answers have the same epoch, nothing but the guards has
	-- decided about hits in between, except for keys that begin with one of the prefixes:
	-- those may have a merge rule, or be another namespace's.  Unlike MULTI, this works
	-- across the slots of a node.
	local function mlc_look(keys, args)
		if #keys ~= 0 or #args ~= 1 then
			return generally(arg_error, 'expected no key and the namespace')
		end
		local ns = args[1]
		if not (ns == reading.ns or is_usual(ns)) then
			return {}
		end
		local state = try('HMGET', state_name, 'nonce', 'applied')
		local heads = keyspace.heads(ns, buffer and buffer.rules or {}, MAX_HEADS)
		if state[1] ~= nonce or not state[2] or is_overdue() or not heads then
			return {}
		end
		born = born or concat(call('TIME'), '.')
		return {format('%s %.0f', born, reading.epoch), state[2], unpack(heads)}
	end

	-- Not by register(), which would reset reading.ns.
	local function register_bare(name, callback, flag)
		redis.register_function{function_name = name, callback = callback, flags = {'allow-cross-slot-keys', flag}}
	end

	register_bare('mlc_get', get, 'allow-oom')
	register_bare('mlc_fill', function(keys, args) return generally(mlc_fill, keys, args) end)
	register_bare('mlc_peek', peek, 'no-writes')
	register_bare('mlc_look', mlc_look, 'no-writes')
end
