
-- ======================================================================
-- Write-back: a heap ballast, which makes Lua's garbage collector cheap.
--
-- However little a function allocates, Redis makes the collector work through
-- 2 kB of heap for each call.  It then visits each of our small tables and strings
-- every few hundred calls, and the cache misses are a third of the cost of
-- mlc_merge.  An empty array of 2 kB uses up a call's share in one sequential scan,
-- so with many of them the real objects are visited that much less often.
--
-- collectgarbage('setstepmul') would do the same without memory.  But it would hold
-- for all libraries in this Redis, and let their garbage grow without a limit.
-- ======================================================================

-- Allocates the ballast once a batch has had enough changes to be worth it.
merging.add_ballast = (function()
	local BUSY_BATCH = 1000		-- changes
	local ARRAYS = 2048
	local SLOTS = 124			-- of 16 bytes, beside 64 for the table
	local ballast = {}

	return function(changes)
		for i = #ballast + 1, changes >= BUSY_BATCH and ARRAYS or 0 do
			ballast[i] = {unpack({}, 1, SLOTS)}
		end
	end
end)()
