
-- ======================================================================
-- Lasting leases, and giving a lease back.
--
-- A token that ends in "-lasting" asks for a lease that may still fill after its deadline.  The
-- deadline only says when the next reader may load too.  If that reader's lease is lasting as well,
-- the guard keeps both tokens, the latest first, and the first fill wins.  A change removes the
-- guard, and so ends them all.
--
-- So a slow loader needs no renewal, and a dead one holds nobody up beyond its deadline.  Each
-- further holder has twice the time, which keeps the loads of a slow key few.
-- ======================================================================

do
	local LIFE = '600000'		-- ms of the guard; as text, which Redis takes faster
	local LONGEST = 300000		-- ms that doubling leads to
	local MAX_HOLDERS = 8

	function keyspace.is_lasting(token)
		return sub(token, -8) == '-lasting'
	end

	-- Is the token one of those in the guard?
	function keyspace.holds(guard, token)
		return guard.token == token or find(',' .. guard.token .. ',', ',' .. token .. ',', 1, true) ~= nil
	end

	local function other_holders(guard, token)
		local others = {}
		for holder in gmatch(guard.token, '[^,]+') do
			if holder ~= token and keyspace.is_lasting(holder) and #others < MAX_HOLDERS - 1 then
				others[#others + 1] = holder
			end
		end
		return others
	end

	local function write(name, floor, tagged, holders, deadline, nonce)
		redis.call('SET', name, format('||%s|%s|%s|%.0f|%s|', floor, tagged, holders, deadline, nonce), 'PX', LIFE)
	end

	-- The deadline is that of the latest holder, and ends with it.
	local function give_back(name, guard, token)
		if not guard or not keyspace.holds(guard, token) or guard.standing > 0 then
			return 0
		end
		local others = other_holders(guard, token)
		if #others == 0 then
			return redis.call('UNLINK', name)
		end
		local was_latest = match(guard.token, '^[^,]*') == token
		write(name, guard.floor, guard.tags, concat(others, ','), was_latest and 1 or guard.deadline, guard.nonce)
		return 1
	end

	-- Writes the guard of a lasting lease.  One of 1 ms is how programs give theirs back.
	function keyspace.lease_lasting(name, guard, floor, tagged, token, lease_ms, now, nonce)
		if lease_ms + 0 == 1 then
			return give_back(name, guard, token)
		end
		-- Earlier holders stay only if the guard goes on saying of their loads what it has said.
		if guard and guard.nonce == nonce and guard.floor == floor and guard.tags == tagged then
			local others = other_holders(guard, token)
			token, lease_ms = concat({token, unpack(others)}, ','), lease_ms * 2 ^ #others
		end
		write(name, floor, tagged, token, now + math.min(lease_ms, LONGEST), nonce)
	end

	-- 1 key; token -> 1, or 0 if that lease is over.  A reader that will not fill ends its lease, so
	-- that nobody waits for the deadline.  What others have stored or leased since then stays.
	register('mlc_give_back', function(keys, args)
		need_keys(keys, 1, 1)
		need_args(args, 1, 1)
		local name, token = guard_name(keys[1]), need_token(args[1])
		return give_back(name, parse_guard(redis.call('MGET', name)[1]), token)
	end, 'allow-oom')
end
