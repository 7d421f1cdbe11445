
-- ======================================================================
-- Leases: giving one, finding it again at the fill, and giving it back.
--
-- A token that ends in "-lasting" asks for a lease that may still fill after its deadline.  The
-- deadline only says when the next reader may load too.  If that reader's lease is lasting as well,
-- the guard keeps both tokens, the latest first, and the first fill wins.  A change removes the
-- guard, and so ends them all.
--
-- So a loader that hangs or dies holds nobody up beyond its deadline.  A reader that joins an overdue
-- one may renew its lease, which keeps the loads of a slow key few.  It could hang too, so there is
-- a limit, which grows with each holder.  That time follows the tokens, as in "b,a,~TIME".
-- A loader whose readers get a stale value holds nobody up, and may extend its lease without a limit.
--
-- To parse the guard and read the clock again would be a tenth of a miss.  So reading.leases has,
-- by token, the texts of recent leases and what they say.  That counts only while Redis has the
-- very same text.
-- ======================================================================

do
	local LIFE = '600000'		-- ms of the guard; as text, which Redis takes faster
	local LONGEST = 300000		-- ms that a lease can grow to
	local GROWTH = 2
	local OVERDUE = 50			-- ms that waiters are told once the first deadline is near or past
	local GIVEN_BACK = 0		-- in place of a deadline
	local MAX_HOLDERS = 120		-- one every five seconds of LIFE
	local MAX_REMEMBERED = 1000
	local remembered = 0

	local function is_lasting(token)
		return sub(token, -8) == '-lasting'
	end

	-- Is the token one of those in the guard?
	function keyspace.holds(guard, token)
		return guard.token == token or find(',' .. guard.token .. ',', ',' .. token .. ',', 1, true) ~= nil
	end

	local function other_holders(guard, token)
		local others = {}
		for holder in gmatch(guard.token, '[^,]+') do
			if holder ~= token and is_lasting(holder) and #others < MAX_HOLDERS - 1 then
				others[#others + 1] = holder
			end
		end
		return others
	end

	-- Returns the guard's text.  Unless it is lasting, the guard expires at the deadline.
	local function write(name, floor, tagged, holders, deadline, nonce, lasting)
		deadline = print_ms(deadline)
		local text = '||' .. floor .. '|' .. tagged .. '|' .. holders .. '|' .. deadline .. '|' .. nonce .. '|'
		redis.call('SET', name, text, lasting and 'PX' or 'PXAT', lasting and LIFE or deadline)
		return text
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
		write(name, guard.floor, guard.tags, concat(others, ','), was_latest and GIVEN_BACK or guard.deadline,
			guard.nonce, true)
		return 1
	end

	local function renewal_limit(guard)
		return tonumber(match(guard.token, ',~(%d+)$'))
	end

	-- Returns the guard's text, and whether the reader has joined an overdue load.
	local function write_lasting(name, guard, floor, tagged, token, lease_ms, now, nonce)
		local joins = false
		-- Earlier holders stay only if the guard goes on saying of their loads what it has said.
		if guard and guard.nonce == nonce and guard.floor == floor and guard.tags == tagged then
			local others = other_holders(guard, token)
			token = concat({token, unpack(others)}, ',')
			joins = #others > 0 and guard.deadline ~= GIVEN_BACK
			if joins then
				token = token .. ',~' .. print_ms(now + math.min(lease_ms * GROWTH ^ #others, LONGEST))
			end
		end
		return write(name, floor, tagged, token, now + (lease_ms < LONGEST and lease_ms or LONGEST), nonce, true), joins
	end

	-- The ms of the answer "busy".  They rise only after a load has come to nothing, which is how
	-- waiters learn of that.
	function keyspace.busy_for(guard, now)
		if renewal_limit(guard) then
			return OVERDUE
		end
		return math.max(guard.deadline - now, is_lasting(guard.token) and OVERDUE or 0)
	end

	-- May a reader that takes a stale copy leave an overdue load alone?  It does so for a session's,
	-- by the length of its own lease, which grows for as long as it sees that session alive.
	function keyspace.has_grace(guard, lease_ms, now)
		return sub(guard.token, 1, 8) == 'mlcache-' and guard.deadline + lease_ms > now
	end

	-- Never gives a new lease, since a change may have ended this one during the load.
	function keyspace.renew_lease(name, token, lease_ms, extends)
		local guard, now = parse_guard(redis.call('MGET', name)[1]), now_ms()
		if not guard or guard.standing > 0 or match(guard.token, '^[^,]*') ~= token or not is_lasting(token) then
			return {'refused'}
		end
		local limit = extends and now + LONGEST or renewal_limit(guard)
		if not limit or limit <= now then
			return {'refused'}
		end
		local holders = guard.token .. (renewal_limit(guard) and '' or ',~0')		-- for busy_for()
		write(name, guard.floor, guard.tags, holders, math.min(now + lease_ms, limit), guard.nonce, true)
		return {'renewed'}
	end

	-- Writes the guard of a lease.  A lasting one of 1 ms is how programs give theirs back.  Returns
	-- a word to add to the answer, but only for tokens that ask for it: older programs expect none.
	function keyspace.give_lease(name, guard, floor, tagged, token, lease_ms, now, nonce)
		local text, joins
		if not is_lasting(token) then
			text = write(name, floor, tagged, token, now + lease_ms, nonce, false)
		elseif lease_ms == 1 then
			give_back(name, guard, token)
			return nil
		else
			text, joins = write_lasting(name, guard, floor, tagged, token, lease_ms, now, nonce)
		end
		if remembered == MAX_REMEMBERED then
			reading.leases, remembered = {}, 0
		end
		reading.leases[token], remembered = {text, nonce, floor, tagged}, remembered + 1
		return joins and sub(token, -13) == '-live-lasting' and 'joined' or nil
	end

	-- If the guard's text has a lease with which this token may still fill: its nonce, floor and tags.
	function keyspace.read_lease(text, token)
		local known = reading.leases[token]
		if known and known[1] == text then
			return known[2], known[3], known[4]		-- past its deadline it would have expired
		end
		local guard = parse_guard(text)
		if not guard or not keyspace.holds(guard, token) or
			not is_lasting(token) and guard.deadline <= now_ms() or guard.standing > 0 then
			return nil
		end
		return guard.nonce, guard.floor, guard.tags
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
