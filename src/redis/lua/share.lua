
-- ======================================================================
-- Which events of the stream fit into its share of maxmemory, which is a quarter.
--
-- Redis cannot trim a stream by size, and its own measure includes the consumer groups.  So a
-- ledger in memory has the count, the bytes and the last id of the newest events, in chunks.
-- There is one for each numbered database, whichever namespaces append there, and they have the
-- share between them.  The state has a copy in its field "stream ledger", for another process.
--
-- Nothing is estimated.  An event that no ledger has seen counts for nothing, and goes with the
-- chunk after it.  The stream is trimmed by id, so a ledger that is out of date cuts no event
-- that fits.
-- ======================================================================

do
	local PARTS = 5				-- of maxmemory, since the allocator rounds up by as much as a quarter
	local EVENT_BYTES = 56		-- beside its key and payload
	local CHUNK_BYTES = 65536
	local CHUNK_EVENTS = 500	-- the readers of a chunk get pages that suit the next one
	local CHUNKS = 32			-- a large ledger has larger chunks, so that its copy stays small
	local LOOK_BYTES = 1048576	-- appended between two looks at maxmemory
	local PAGE_BYTES = 1000000	-- as in the clients
	local UNLIMITED = 1 / 0		-- there is no math.huge while a library loads
	local ledgers = {}
	local maxmemory, unseen_bytes = UNLIMITED, 0

	-- -> the reply, or nil.  What the ACL forbids is not tried, since Redis would log that.
	local function try(...)
		local is_known, is_allowed = pcall(redis.acl_check_cmd, ...)
		local reply = is_known and is_allowed and redis.pcall(...)
		return not (type(reply) == 'table' and reply.err) and reply or nil
	end

	local function set_maxmemory(bytes)
		maxmemory = bytes == 0 and UNLIMITED or bytes or maxmemory
	end

	local function database_of(ns)
		return claims[ns] and claims[ns].db or '0'
	end

	-- cut_at is added while the share keeps the stream short: the maxmemory of that time.
	local function empty_ledger()
		return {chunks = {}, count = 0, bytes = 0}
	end

	function share.reset(ns)
		ledgers[database_of(ns)] = empty_ledger()
		return ledgers[database_of(ns)]
	end

	local function ms_of(chunk)
		return chunk and tonumber(match(chunk.id, '^%d+')) or 0
	end

	-- -> the ledger.  The state's copy replaces it if that knows of later events, as after a failover.
	local function restore(ns)
		local ledger = ledgers[database_of(ns)] or empty_ledger()
		redis.call('TIME')		-- as in try_in_slot(), since the state has another slot
		local is_read, copy = pcall(cjson.decode, try('HGET', state_key(ns), 'stream ledger'))
		redis.call('TIME')
		if is_read and ms_of(copy.chunks[#copy.chunks]) > ms_of(ledger.chunks[#ledger.chunks]) then
			ledger = copy
		end
		ledgers[database_of(ns)] = ledger
		return ledger
	end

	-- A stream may have what the others leave of the share, and at least an equal part.
	local function room_of(ledger)
		local whole, streams, taken = maxmemory / PARTS, 1, 0
		for _, other in pairs(ledgers) do
			if other ~= ledger and other.bytes > 0 then
				streams, taken = streams + 1, taken + other.bytes
			end
		end
		return math.max(whole - taken, whole / streams)
	end

	-- Forgets the chunks beyond the cap or the share, but never the newest.
	-- -> the lowest id that may stay, if the share has decided.
	local function shorten(ledger, cap)
		local chunks, room, dropped = ledger.chunks, room_of(ledger), nil
		while #chunks > 1 and (ledger.bytes > room or ledger.count - chunks[1].count >= cap) do
			dropped = table.remove(chunks, 1)
			ledger.count, ledger.bytes = ledger.count - dropped.count, ledger.bytes - dropped.bytes
		end
		if ledger.count >= cap then
			ledger.cut_at = nil
		elseif dropped then
			ledger.cut_at = maxmemory
			local ms, sequence = match(dropped.id, '^(%d+)%-(%d+)$')
			return format('%s-%.0f', ms, sequence + 1)
		end
	end

	-- Appends the last of so many events, whose keys and payloads have so many bytes, and trims.
	function share.append_last(ns, cap, count, bytes, stream, ...)
		if unseen_bytes >= LOOK_BYTES then		-- the relay tells maxmemory only once a second
			set_maxmemory(tonumber(match(try('INFO', 'memory') or '', '\nmaxmemory:(%d+)')))
			unseen_bytes = 0
		end
		local ledger = ledgers[database_of(ns)] or restore(ns)
		local chunk = ledger.chunks[#ledger.chunks]
		bytes = bytes + count * EVENT_BYTES
		if not chunk or chunk.bytes + bytes > math.max(CHUNK_BYTES, ledger.bytes / CHUNKS) or
				chunk.count + count > math.max(CHUNK_EVENTS, ledger.count / CHUNKS) then
			chunk = {count = 0, bytes = 0, id = '0-0'}
			table.insert(ledger.chunks, chunk)
		end
		chunk.count, chunk.bytes = chunk.count + count, chunk.bytes + bytes
		ledger.count, ledger.bytes = ledger.count + count, ledger.bytes + bytes
		unseen_bytes = unseen_bytes + bytes
		local lowest = shorten(ledger, tonumber(cap))
		chunk.id = redis.call('XADD', stream, lowest and 'MINID' or 'MAXLEN', '~', lowest or cap, 'LIMIT', 0, ...)
	end

	-- Trims the selected database's stream between appends.  The first XTRIM removes nothing.  If
	-- Redis refuses it, the ledger still counts all events.
	local function trim(ledger, stream)
		if ledger.bytes > room_of(ledger) and type(call_if_here('XTRIM', stream, 'MINID', 0)) == 'number' then
			-- Only appending trims to a cap, since another namespace may have a higher one.
			redis.call('XTRIM', stream, 'MINID', shorten(ledger, UNLIMITED) or 0)
		end
	end

	-- Takes in a new maxmemory.  -> how many events the stream has if its share keeps it below the
	-- cap, else 0; the ledger's copy.
	function share.review(ns, stream, exists, cap, new_maxmemory)
		local ledger = exists and restore(ns) or share.reset(ns)
		set_maxmemory(new_maxmemory)
		if ledger.cut_at and maxmemory > ledger.cut_at then
			ledger.cut_at = nil
		end
		trim(ledger, stream)
		return ledger.cut_at and ledger.count < cap and ledger.count or 0, cjson.encode(ledger)
	end

	-- The streams of other numbered databases may have no relay any more.  This must come last in
	-- a call, since it leaves another database selected.
	function share.review_others(ns, stream)
		for database, ledger in pairs(ledgers) do
			if database ~= database_of(ns) and ledger.bytes > 0 and try('SELECT', database) then
				if try('EXISTS', stream) == 0 then
					ledgers[database] = empty_ledger()
				else
					trim(ledger, stream)
				end
			end
		end
	end

	-- -> how many events a reader should ask for after an id of this time, or 0 for any number.
	-- Redis evicts keys for a large reply.  The reader may be at the very end of its chunk, so only
	-- the later chunks count.  What is yet to come is taken to be like the newest.
	function share.page_length(ns, after_ms)
		local ledger = maxmemory < UNLIMITED and ledgers[database_of(ns)] or empty_ledger()
		local chunks, count, left = ledger.chunks, 0, PAGE_BYTES
		for i = 2, #chunks do
			if ms_of(chunks[i - 1]) >= after_ms then
				local chunk = chunks[i]
				if chunk.bytes >= left or i == #chunks then
					return count + math.ceil(chunk.count * left / chunk.bytes)
				end
				count, left = count + chunk.count, left - chunk.bytes
			end
		end
		return 0
	end
end
