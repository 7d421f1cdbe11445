
-- ======================================================================
-- In which hash slots a master of a Redis Cluster has an index of a tag.
--
-- A listing names the indexes that this process has written or found since it was
-- opened.  It is kept in memory, like the arming, so it cannot be evicted, block a
-- migration, or be inherited by a replica.  An index that leaves with its slot stays
-- listed.  delivery/cluster/listing.c decides when the listings of all masters are complete.
--
-- An index takes 16 bytes in the string of its bucket: three for the number in its name, and
-- 13 hex digits of the SHA-1 of the rest.  The first digits of that hash choose the bucket.
-- ======================================================================

local listing = {open = {}}		-- by namespace and token: the buckets

do
	local BUCKETS = 16384
	local NUMBER_LEN = 3
	local NONE = {}

	-- tail is what an index's name has behind "tag:".  -> its bucket, its digest.
	local function locate(tail)
		local hash = redis.sha1hex(tail)
		return tonumber(sub(hash, 1, 4), 16) % BUCKETS, sub(hash, 5, 17)
	end

	-- Replaces the entries of the index's bucket, in each listing that it belongs in, by what
	-- change(entries, the index's entry) returns.
	local function update(index, change)
		for ns, listings in pairs(listing.open) do
			local number, tail = match(index, '^mlc:state:{([1-9]%d?%d?%d?%d?%d?)}tag:(.*)')
			if number and sub(tail, 1, #ns) == ns and find(tail, '^:[tk]:', #ns + 1) then
				local bucket, digest = locate(tail)
				local entry = struct.pack('<I3', tonumber(number)) .. digest
				for _, buckets in pairs(listings) do
					buckets[bucket] = change(buckets[bucket] or '', entry)
				end
			end
		end
	end

	local function with(entries, entry)
		return find(entries, entry, 1, true) and entries or entries .. entry
	end

	local function without(entries, entry)
		local first, last = find(entries, entry, 1, true)
		local rest = first and sub(entries, 1, first - 1) .. sub(entries, last + 1) or entries
		return rest ~= '' and rest or nil
	end

	-- A namespace may have a colon, so this counts by what it has before the first.
	local writes = {}

	-- -> a number that grows whenever an index of the namespace is written that only a scan can find.
	function listing.writes(ns)
		return writes[match(ns, '^[^:]*')] or 0
	end

	function listing.add(index)
		local head = match(index, '^mlc:tag:([^:]*).*:[tk]:') or match(index, '^mlc:state:{%d+}tag:([^:]*)')
		if head then
			writes[head] = (writes[head] or 0) + 1
		end
		update(index, with)
	end

	-- The caller must know that no other master has the index either.
	function listing.drop(index)
		update(index, without)
	end

	-- For an index that was here earlier in this call.
	function listing.drop_if_empty(index)
		if next(listing.open) and redis.pcall('EXISTS', index) == 0 then
			listing.drop(index)
		end
	end

	-- -> the numbers of the slots that are listed for an index, or nil without that listing.
	function listing.numbers(ns, token, what)
		local buckets = (listing.open[ns] or NONE)[token]
		if not buckets then
			return nil
		end
		local bucket, digest = locate(ns .. ':' .. what)
		local entries, numbers = buckets[bucket] or '', {}
		local at = find(entries, digest, NUMBER_LEN + 1, true)
		while at do
			numbers[#numbers + 1] = format('%d', (struct.unpack('<I3', entries, at - NUMBER_LEN)))
			at = find(entries, digest, at + #digest + NUMBER_LEN, true)
		end
		return numbers
	end

	-- 0 keys; ns, token, next token: keeps the first listing, opens the second, and closes all others.
	-- An empty token stands for none.  A first one that is lost stays so, since an empty one in its
	-- place would pass for complete.  -> 1 if the first was open, else 0.
	local function mlc_listing_open(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns = need_name('namespace', args[1])
		local old, new = listing.open[ns] or NONE, {}
		new[args[2]] = old[args[2]]
		if args[3] ~= '' then
			new[need_token(args[3])] = old[args[3]] or {}
		end
		listing.open[ns] = next(new) and new or nil
		return old[args[2]] and 1 or 0
	end

	-- 0 keys; ns, cursor, count: one step of a scan that lists the indexes in this node's own
	-- slots.  -> {next cursor, how many it has met}.
	local function mlc_listing_scan(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local cursor, indexes = scan(args, 'mlc:state:{*}tag:' .. need_name('namespace', args[1]) .. ':*')
		for _, index in ipairs(indexes) do
			if try_in_slot('EXISTS', index) == 1 then
				listing.add(index)
			end
		end
		return {cursor, #indexes}
	end

	reading.STEADY.mlc_listing_scan, reading.STEADY.mlc_untag_listed = true, true
	register('mlc_listing_open', mlc_listing_open, 'no-writes')
	register('mlc_listing_scan', mlc_listing_scan, 'no-writes')
end
