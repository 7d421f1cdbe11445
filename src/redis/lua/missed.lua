
-- ======================================================================
-- Keys that mlc_peek has missed, and that nobody has filled since.
--
-- A program that misses asks mlcache.get(), which fills Redis only if it misses in L1 too.
-- So a key that Redis has evicted would never return.  The relay asks for such keys each
-- second, and removes them from L1.  What finds no room here is noted at a later miss.
-- ======================================================================

do
	local LONGEST = 1024		-- bytes of a key
	local missed = {}			-- by namespace: a list, and its keys

	function keyspace.missed(ns, key)
		local noted = missed[ns] or {list = {}, has = {}}
		missed[ns] = noted
		if #noted.list < MAX_KEYS and not noted.has[key] and #key <= LONGEST and sub(key, 1, 1) ~= '#' then
			noted.list[#noted.list + 1], noted.has[key] = key, true
		end
		return {'miss'}
	end

	-- 0 keys; ns -> those of the keys that are still missing.  Forgets all.
	local function mlc_missed(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1)
		local noted, missing = missed[args[1]], {}
		missed[args[1]] = nil
		for _, key in ipairs(noted and noted.list or {}) do
			local found = redis.pcall('MGET', key, guard_name(key))
			if not found.err and (not found[2] or not found[1] and is_entry(found[2])) then
				missing[#missing + 1] = key
			end
		end
		return missing
	end

	register('mlc_missed', mlc_missed, 'no-writes')
end
