
-- ======================================================================
-- How many events of the stream fit into its share of maxmemory, which is a quarter.
--
-- Redis trims a stream only by count, and measuring one walks all of it.  So a ledger in memory
-- has the count and the bytes of the newest events, in chunks.  There is one for each numbered
-- database, whichever namespaces append there, and they have the share between them.  The events
-- from before a ledger are "older": they are measured as a whole, and taken to be of one size.
--
-- The ACLs of older releases allow no command on the stream but XADD.  There the older events
-- are known only from the totals that the state has in its field "stream size".
-- ======================================================================

local share = {}

do
	local PARTS = 5				-- of maxmemory, since the allocator rounds up by as much as a quarter
	local MEASURED_PARTS = 4	-- for what MEMORY USAGE says, which includes that
	local PENDING_BYTES = 1024	-- the most that it counts for an entry that a group has not acknowledged
	local EVENT_BYTES = 56		-- beside its key and payload
	local CHUNK_BYTES = 65536
	local LOOK_BYTES = 1048576	-- appended between two looks at maxmemory
	local STALE_MS = 10000		-- without a review; the stream may have been on another node
	local ledgers = {}
	local maxmemory, unseen_bytes = 0, 0

	-- -> the reply, or nil.  What the ACL forbids is not tried, since Redis would log that.
	function share.try(...)
		local is_known, is_allowed = pcall(redis.acl_check_cmd, ...)
		local reply = is_known and is_allowed and redis.pcall(...)
		return not (type(reply) == 'table' and reply.err) and reply or nil
	end

	local function database_of(ns)
		return claims[ns] and claims[ns].db or '0'
	end

	-- -> the bytes of all events as a ledger would count them, or nil.  Redis includes the groups'
	-- pending entries, which no trimming frees.  Where they are many, its figure says too little.
	local function measure(stream)
		local bytes, pending = share.try('MEMORY', 'USAGE', stream, 'SAMPLES', 0), 0
		local groups = bytes and share.try('XINFO', 'GROUPS', stream)
		if not groups then
			return nil
		end
		for _, group in ipairs(groups) do
			pending = pending + group[6] * PENDING_BYTES
		end
		return pending <= bytes / 4 and (bytes - pending) * MEASURED_PARTS / PARTS or nil
	end

	-- -> whether Redis has told.
	local function measure_older(ledger, stream)
		local length = share.try('XLEN', stream)
		local bytes = length and measure(stream)
		if bytes then
			ledger.older_count = math.max(length - ledger.count, 0)
			ledger.older_bytes = math.max(bytes - ledger.bytes, 0)
		end
		ledger.is_guessed = false
		return bytes ~= nil
	end

	-- Begins a ledger that has no events.
	function share.reset(ns)
		local ledger = {counts = {}, sizes = {}, first = 1, last = 0, count = 0, bytes = 0, older_count = 0, older_bytes = 0}
		ledger.reviewed_at = now_ms()
		ledgers[database_of(ns)] = ledger
		return ledger
	end

	-- Begins one for the stream as it is.
	local function open(ns, stream)
		local ledger = share.reset(ns)
		if not measure_older(ledger, stream) then
			redis.call('TIME')		-- as in try_in_slot(), since the state has another slot
			local count, bytes = match(share.try('HGET', state_key(ns), 'stream size') or '', '^(%d+) (%d+)$')
			ledger.older_count, ledger.older_bytes = tonumber(count) or 0, tonumber(bytes) or 0
			redis.call('TIME')
		end
		return ledger
	end

	local function keep_older(ledger, count)
		if ledger.older_count > 0 and count < ledger.older_count then
			count = math.max(math.floor(count), 0)
			ledger.older_bytes = ledger.older_bytes * count / ledger.older_count
			ledger.older_count = count
		end
	end

	local function drop_chunk(ledger)
		local first = ledger.first
		ledger.count, ledger.bytes = ledger.count - ledger.counts[first], ledger.bytes - ledger.sizes[first]
		ledger.counts[first], ledger.sizes[first], ledger.first = nil, nil, first + 1
	end

	-- A stream may have what the others leave of the share, and at least an equal part.
	local function room_of(ledger)
		local whole, streams, taken = maxmemory > 0 and maxmemory / PARTS or math.huge, 1, 0
		for _, other in pairs(ledgers) do
			if other ~= ledger then
				streams, taken = streams + 1, taken + other.older_bytes + other.bytes
			end
		end
		return math.max(whole - taken, whole / streams)
	end

	-- Forgets the events beyond the cap and the share.  -> how many may stay, if the share has decided.
	local function shorten(ledger, cap)
		local room = room_of(ledger)
		keep_older(ledger, cap - ledger.count)
		while ledger.first < ledger.last and ledger.count - ledger.counts[ledger.first] >= cap do
			drop_chunk(ledger)
		end
		local before_cut = ledger.older_count + ledger.count
		if ledger.older_bytes > 0 and ledger.older_bytes + ledger.bytes > room then
			keep_older(ledger, ledger.older_count * (room - ledger.bytes) / ledger.older_bytes)
			ledger.is_guessed = true
		end
		while ledger.first < ledger.last and ledger.bytes > room do
			keep_older(ledger, 0)
			drop_chunk(ledger)
		end
		local count = ledger.older_count + ledger.count
		if count >= cap then
			ledger.cut_at = nil
		elseif count < before_cut then
			ledger.cut_at = maxmemory
			return math.max(count, 1)
		end
	end

	-- For a call that is about to append.  The relay tells maxmemory only once a second.
	function share.ledger(ns, stream)
		if unseen_bytes >= LOOK_BYTES then
			maxmemory = tonumber(match(share.try('INFO', 'memory') or '', '\nmaxmemory:(%d+)')) or maxmemory
			unseen_bytes = 0
		end
		return ledgers[database_of(ns)] or open(ns, stream)
	end

	-- Enters events whose keys and payloads have so many bytes.  -> as shorten().
	function share.add(ledger, count, bytes, cap)
		local last = ledger.last
		bytes = bytes + count * EVENT_BYTES
		if last < ledger.first or ledger.sizes[last] + bytes > CHUNK_BYTES then
			last = last + 1
			ledger.last, ledger.counts[last], ledger.sizes[last] = last, 0, 0
		end
		ledger.counts[last], ledger.sizes[last] = ledger.counts[last] + count, ledger.sizes[last] + bytes
		ledger.count, ledger.bytes = ledger.count + count, ledger.bytes + bytes
		unseen_bytes = unseen_bytes + bytes
		return shorten(ledger, cap)
	end

	-- Takes in a new maxmemory.  -> as shorten(); how many events the stream has if its share keeps it
	-- below the cap, else 0; the totals, as the state is to have them.
	function share.review(ns, stream, cap, new_maxmemory)
		local now = now_ms()
		for database, each in pairs(ledgers) do
			if math.abs(now - each.reviewed_at) > STALE_MS then
				ledgers[database] = nil
			end
		end
		local ledger = ledgers[database_of(ns)]
		maxmemory = new_maxmemory
		if not ledger then
			ledger = open(ns, stream)
		elseif ledger.is_guessed and ledger.older_count > 0 then
			measure_older(ledger, stream)
		end
		ledger.reviewed_at = now
		local has_room = ledger.older_bytes + ledger.bytes < room_of(ledger) / 2
		if ledger.cut_at and (has_room or maxmemory > ledger.cut_at) then
			ledger.cut_at = nil
		end
		-- Only appending trims to a cap, and another namespace may have a higher one.
		local length = shorten(ledger, math.huge)
		local count = ledger.older_count + ledger.count
		local is_short = ledger.cut_at and count < cap
		return length, is_short and math.max(count, 1) or 0, format('%.0f %.0f', count, ledger.older_bytes + ledger.bytes)
	end
end
