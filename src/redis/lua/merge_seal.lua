
-- ======================================================================
-- Write-back: the flusher's side of a buffer.  It adopts the buffer, seals
-- batches, and says which are committed.
--
-- The head of a buffer is the hash "mlc:state:buffer/<ns>", or in a cluster
-- "mlc:state:{<tag>}buffer/<ns>".  Batch n is "<head>/<n>".  None of them
-- expires, and no purge or pattern takes such a name for a key or a guard.
--
--	 id, lineage	 which buffer this is, and which database has adopted it
--	 token			 of the last adoption
--	 number			 of the open batch
--	 total			 changes that were taken before the open batch, lost ones too
--	 done, done_total  the last batch that was committed, and the total with it
--	 <n>			 "changes keys bytes since total" of each sealed batch
--
-- A process takes changes only for a buffer that it has in memory.  So after a
-- restart or a promotion it takes none until the flusher has adopted it again.
-- In memory, sealed[first .. next - 1] are committed and sealed[next .. last] wait.
-- ======================================================================

;(function()
	local EMPTY = '0 0 0'
	local BATCH_BYTES = 1024	-- what a kept batch counts beside its changes
	local DROPS_A_CALL = 100

	-- Redis searches a hash linearly until it has hundreds of fields, or has had a
	-- value above hash-max-listpack-value.  A batch that is likely to get more than a
	-- few keys is given such a value for a moment.
	local LISTPACK_KEYS = 8
	local LISTPACK_VALUE = 64

	local adopted = {}			-- by head; "buffers" has those that take changes
	local handed_over = {}		-- by id: the total that the replaced library had
	local waiting = {}			-- by head: the token under which each key was told

	local function digits(number)
		return format('%.0f', number)
	end

	local function need_number(text)
		return find(text, '^%-?%d+$') and tonumber(text) or arg_error('expected a whole number')
	end

	local function new_batch(head, number, header, since)
		local changes, keys, bytes = match(header, '^(%d+) (%d+) (%d+)$')
		return {name = head .. '/' .. digits(number), number = number, header = header,
			changes = tonumber(changes), keys = tonumber(keys), bytes = tonumber(bytes), since = since}
	end

	-- Seals the open batch, unless it is empty, and opens the one with this number.
	-- While a slot moves no key can be made in it, so that is tried first.
	local function seal(buffer, number, version)
		local old, new = buffer.open, new_batch(buffer.head, number, EMPTY, '0')
		redis.call('UNLINK', new.name)
		if old.keys > LISTPACK_KEYS then
			redis.call('HSET', new.name, 'open', string.rep(' ', LISTPACK_VALUE + 1))
		end
		redis.call('HSET', new.name, 'open', EMPTY)
		if old.changes > 0 then
			buffer.total, buffer.last = buffer.total + old.changes, buffer.last + 1
			buffer.sealed[buffer.last], old.total, old.from = old, buffer.total, version
			old.header = format('%d %d %d', old.changes, old.keys, old.bytes)
			redis.call('HSET', old.name, 'sealed', old.header)
			redis.call('HDEL', old.name, 'open')
			redis.call('HSET', buffer.head, digits(old.number),
				concat({old.header, old.since, digits(old.total)}, ' '))
		elseif old.number ~= number then
			redis.call('UNLINK', old.name)
		end
		redis.call('HSET', buffer.head, 'number', digits(number), 'total', digits(buffer.total))
		new.counters, new.counted = {}, old.counters or {}	-- keys that were hot are likely to stay so
		buffer.open, old.counters, old.counted = new, nil, nil
		merging.add_ballast(old.changes)
	end

	-- The batches up to this number were committed no later than the version.
	local function note_committed(buffer, number, version)
		while buffer.next <= buffer.last and buffer.sealed[buffer.next].number <= number do
			local batch = buffer.sealed[buffer.next]
			redis.call('HSET', buffer.head, 'done', digits(batch.number), 'done_total', digits(batch.total))
			batch.to, batch.committed_at = version, now_ms()
			buffer.next, buffer.kept = buffer.next + 1, buffer.kept + batch.bytes + BATCH_BYTES
		end
	end

	local function forget(buffer)
		adopted[buffer.head] = nil
		if buffers[buffer.ns] == buffer then
			buffers[buffer.ns] = nil
		end
	end

	local function is_intact(buffer)
		return redis.pcall('HGET', buffer.head, 'token') == buffer.token and
			redis.pcall('HGET', buffer.open.name, 'open') == buffer.open.header
	end

	-- Removes a buffer from Redis, unless it has changes that are not committed.
	local function erase(buffer)
		if buffer.next > buffer.last and buffer.open.changes == 0 and is_intact(buffer) then
			for i = buffer.first, buffer.last do
				redis.pcall('UNLINK', buffer.sealed[i].name)
			end
			redis.call('UNLINK', buffer.head, buffer.open.name)
			forget(buffer)
			waiting[buffer.head] = nil
		end
	end

	-- ---------- adopting ----------

	-- The relay arms a new master only when the old one has stopped serving.
	local function need_standing(ns, holder)
		if not (armed[ns] and claims[ns] and claims[ns].holder == holder) then
			error({err = 'MLCNONCE the relay of this database has not armed the server'})
		end
	end

	-- 1 head; ns, holder -> {id or '', lineage, done, done_total, 1 if this process
	-- has had the buffer before}.
	local function mlc_buffer_find(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 2, 2)
		need_standing(args[1], args[2])
		local head = redis.call('HMGET', keys[1], 'id', 'lineage', 'done', 'done_total')
		return {head[1] or '', head[2] or '', tonumber(head[3] or 0), tonumber(head[4] or 0),
			(adopted[keys[1]] or handed_over[head[1]]) and 1 or 0}
	end

	-- 0 keys; id, total -> {}.  The library that this one has just replaced had the buffer
	-- intact.  Only memory may hold this, since a dump or a replica may lack changes.
	local function mlc_buffer_hand_over(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		handed_over[args[1]] = need_number(args[2])
		return {}
	end

	local function load_batches(buffer)
		local fields, head = redis.call('HGETALL', buffer.head), {}
		for i = 1, #fields, 2 do
			local header, since, total = match(fields[i + 1], '^(%d+ %d+ %d+) (%d+) (%d+)$')
			if header then
				local batch = new_batch(buffer.head, tonumber(fields[i]), header, since)
				buffer.last = buffer.last + 1
				buffer.sealed[buffer.last], batch.total = batch, tonumber(total)
			end
			head[fields[i]] = fields[i + 1]
		end
		table.sort(buffer.sealed, function(a, b) return a.number < b.number end)
		local number = head.number or '0'
		local open = redis.call('HMGET', buffer.head .. '/' .. number, 'open', 'since', 'base')
		local more = tonumber(open[1])
		buffer.open = new_batch(buffer.head, tonumber(number), (more and open[3] or open[1]) or EMPTY, open[2] or '0')
		buffer.open.changes = buffer.open.changes + (more or 0)
		buffer.total = tonumber(head.total or 0)
	end

	local function read_rules(args, from)
		local rules, closed = {}, {}
		if (#args - from + 1) % 6 ~= 0 then
			arg_error('a column has a rule, a name, a merge rule, a kind, a size and a scale')
		end
		for i = from, #args, 6 do
			rules[args[i]] = rules[args[i]] or {}
			if args[i + 1] == '' then
				closed[rules[args[i]]] = true
			else
				merging.batch.add_column(rules[args[i]], merging.column(unpack(args, i + 1, i + 5)))
			end
		end
		return rules, closed
	end

	-- 1 head; token, any number of keys -> {}.  These keys have changes that wait in
	-- PostgreSQL's queue, or with the token '' no longer.  An adoption forgets those
	-- that were not told under its token beforehand.
	local function mlc_buffer_waiting(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 2, 1000000)
		local told = waiting[keys[1]] or {}
		waiting[keys[1]] = told
		for i = 2, #args do
			told[args[i]] = args[1] ~= '' and args[1] or nil
		end
		return {}
	end

	local function keep_waiting(head, token)
		local told = {}
		for key, its in pairs(waiting[head] or {}) do
			told[key] = its == token and token or nil
		end
		waiting[head] = told
		return told
	end

	-- 1 head; ns, holder, token, id, lineage, writer, the last batch that PostgreSQL
	-- has applied, the highest total that it knows of, its version, then six
	-- arguments for each column.  Without columns the buffer is only to be emptied.
	-- A column without a name closes its rule: it is shown, but takes no changes.
	--
	-- What is pending is sealed under its own number, since the master that this
	-- one replaces may have sealed it so.  Only then is the number raised.
	local function mlc_buffer_adopt(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 9, 1000000)
		need_standing(args[1], args[2])
		local known, total = need_number(args[7]), need_number(args[8])
		local rules, closed = read_rules(args, 10)
		local buffer = {
			head = keys[1], ns = args[1], holder = args[2], token = args[3], id = args[4],
			writer = args[6], version = need_version('version', args[9]), rules = rules, closed = closed,
			sealed = {}, first = 1, next = 1, last = 0, kept = 0, known = {}, known_bytes = 0,
			stamp = 0, skew = 0, max_keys = 0, max_bytes = 0, erase = erase
		}
		local former = adopted[buffer.head]
		load_batches(buffer)
		local following = buffer.open.number + (buffer.open.changes > 0 and 1 or 0)
		seal(buffer, math.max(following, known + 1), buffer.version)
		for i = 1, buffer.last do
			buffer.sealed[i].inherited = true	-- under other rules, or committed who knows when
		end
		note_committed(buffer, known, buffer.version)
		if former then
			forget(former)
			total = math.max(total, former.id == buffer.id and former.total + former.open.changes or 0)
		end
		buffer.total = math.max(buffer.total, total, handed_over[buffer.id] or 0)
		handed_over[buffer.id] = nil
		redis.call('HSET', buffer.head, 'id', buffer.id, 'lineage', args[5], 'token', buffer.token,
			'total', digits(buffer.total))
		adopted[buffer.head], buffer.waiting = buffer, keep_waiting(buffer.head, buffer.token)
		if next(buffer.rules) then
			merging.serve(buffer)
			buffers[buffer.ns] = buffer
			near.buffered(buffer.ns, buffer.rules)
		end
		return {}
	end

	-- ---------- step by step ----------

	-- Readers need a committed batch until the relay has passed it.  A failover of
	-- PostgreSQL needs it until the standbys have it, and for the window in case one
	-- is not connected.  When memory is short, one of those two is enough.
	local function drop_kept(buffer, standbys, window)
		local _, applied = get_state(buffer.ns)
		local now = now_ms()
		for i = buffer.first, math.min(buffer.next - 1, buffer.first + DROPS_A_CALL) do
			local batch = buffer.sealed[i]
			local copied, old = not before(standbys, batch.to), now - batch.committed_at >= window
			if not applied or before(applied, batch.to) or
				not (copied and old or (copied or old) and buffer.kept > buffer.max_bytes) then
				break
			end
			redis.call('UNLINK', batch.name)
			redis.call('HDEL', buffer.head, digits(batch.number))
			buffer.sealed[i], buffer.first = nil, i + 1
			buffer.kept = buffer.kept - batch.bytes - BATCH_BYTES
		end
	end

	-- Works out whether the buffer takes changes and how many.  -> {writer, id, the
	-- time in microseconds, total, changes in the open batch, pending keys, stamp of
	-- the oldest change, percent full, 1 if keys may be evicted, then of the first
	-- batch that waits: number (0: none), changes, total; bytes kept}.
	local function review(buffer)
		local open, first, time = buffer.open, buffer.sealed[buffer.next], redis.call('TIME')
		local keys, bytes = 0, 0
		for i = buffer.next, buffer.last do
			keys, bytes = keys + buffer.sealed[i].keys, bytes + buffer.sealed[i].bytes
		end
		bytes = bytes + math.max(0, buffer.kept - 2 * buffer.max_bytes)
		buffer.room_keys, buffer.room_bytes = buffer.max_keys - keys, buffer.max_bytes - bytes
		policy_at = 0
		local evicts = evicts_marks(now_ms())
		buffer.takes = buffer.max_keys > 0 and not evicts
		local used = not buffer.takes and 0 or buffer.full and 1 or
			math.max((keys + open.keys) / buffer.max_keys, (bytes + open.bytes) / buffer.max_bytes)
		return {buffer.writer, buffer.id, time[1] * 1000000 + time[2], buffer.total, open.changes,
			keys + open.keys, tonumber((first or open).since), 100 * math.min(used, 1),
			evicts and 1 or 0, first and first.number or 0, first and first.changes or 0,
			first and first.total or 0, buffer.kept}
	end

	-- 1 head; token, action, the last batch committed, the version of that commit,
	-- PostgreSQL's version, that of its standbys, window (ms), most keys (0: take no
	-- changes), most bytes, microseconds that this clock is behind -> as review(), or
	-- {} if the buffer must be adopted first.  The action is "look", "erase", or
	-- "seal", which seals only if no batch waits.
	local function mlc_buffer_step(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 10, 10)
		local buffer = adopted[keys[1]]
		local claim = buffer and claims[buffer.ns]
		if not buffer or buffer.token ~= args[1] or claim and claim.holder ~= buffer.holder or
			not is_intact(buffer) then
			return {}
		end
		buffer.version, buffer.max_keys, buffer.max_bytes, buffer.skew =
			need_version('version', args[5]), need_number(args[8]), need_number(args[9]), need_number(args[10])
		note_committed(buffer, need_number(args[3]), need_version('commit', args[4]))
		drop_kept(buffer, need_version('standbys', args[6]), need_number(args[7]))
		if args[2] == 'seal' and buffer.next > buffer.last and buffer.open.changes > 0 then
			seal(buffer, buffer.open.number + 1, buffer.version)
		elseif args[2] == 'erase' then
			erase(buffer)
		end
		local state = review(buffer)
		buffer.full = false
		return state
	end

	-- 0 keys; ns, holder -> as review(), or {} where the holder has no buffer.
	local function mlc_buffer_state(keys, args)
		need_args(args, 2, 2)
		local buffer = buffers[args[1]]
		return buffer and buffer.holder == args[2] and is_intact(buffer) and review(buffer) or {}
	end

	register('mlc_buffer_find', mlc_buffer_find, 'allow-oom')
	register('mlc_buffer_hand_over', mlc_buffer_hand_over, 'allow-oom')
	register('mlc_buffer_adopt', mlc_buffer_adopt, 'allow-oom')
	register('mlc_buffer_waiting', mlc_buffer_waiting, 'allow-oom')
	register('mlc_buffer_step', mlc_buffer_step, 'allow-oom')
	register('mlc_buffer_state', mlc_buffer_state, 'no-writes')
end)()
