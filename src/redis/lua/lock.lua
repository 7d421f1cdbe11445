
-- ======================================================================
-- Locks: what holders outside PostgreSQL see of them.
--
-- A lock's name is a path, "account:42"; whoever holds it holds an intent on
-- each path above it, "account".  Two hashes a name:
--
--	 mlc:lock:<ns>|<name>	  owner -> "mode|deadline|serial|side"
--	 mlc:intent:<ns>|<name>	  "path below|owner" -> the same
--
-- mode is X (exclusive) or S (shared), for an intent x or s.  side is i for
-- PostgreSQL's sessions and o for everybody else.  PostgreSQL's lock manager
-- has settled who comes first among the sessions of one server, so here they never stand in
-- each other's way: one may take over before its predecessor's release is in.
-- serial tells such a late release from one of the present holder.
-- Nor do the sessions of two databases that share a namespace.  A program does not say
-- which database it works for, so it conflicts with the sessions of all.
--
-- The empty path lies above all names, so its hash lists every holder:
--
--	 mlc:intent:<ns>|		  "name|owner" -> deadline
--
-- It is saved and replicated with the locks, so a restarted or promoted Redis
-- still knows which names are held.  These hashes never expire, since what can
-- expire can be evicted.  Dead holders are found in that list and removed.
--
-- In a Redis Cluster the namespace is a hash tag ("{db5}"), so that all of it
-- is in one slot; a key that is given only says which ("mlc:lock:{db5}").
-- That key never exists.  So while the slot moves key by key, both masters refuse
-- to look for it among others, which is how a request ends before it has written.
-- A call with that key is sent on to the receiving master.  It must create no key there
-- that has yet to arrive, since MIGRATE would then fail.  A lock that is missing from
-- the list of holders is lost.
--
-- Redis does not tell a replica of a move.  Once promoted, it grants the locks that have left, and
-- "redis-cli --cluster fix" later brings their records back.  So the relay has it create
-- "mlc:lock:<ns>:split".  While that exists, no lock is granted or held.  It goes together with the
-- list of holders when the cluster is calm again.
--
-- "mlc:waits:<ns>", owner -> "mode|deadline|since|kind asked|name", is the
-- wait-for graph; asked is when the waiter last asked.
-- kind is o (outside), r (a session that PostgreSQL let pass, waiting
-- here) or m (one that waits in PostgreSQL's lock manager).  A wait that would
-- close a cycle of holders is refused, unless all are sessions of one server:
-- that is for PostgreSQL to find.
-- ======================================================================

-- By namespace.  swept: the time of the last sweep, and the pause until the next one.
-- awaited: see held.is_awaited().  programs: has a program used a lock?
-- unfinished: see held.defer().  whole: see held.is_split().
local held = {swept = {}, awaited = {}, programs = {}, unfinished = {}, whole = {}}

do

local CLASH = {X = 'XSxs', S = 'Xx', x = 'XS', s = 'X'}
local INTENT = {X = 'x', S = 's'}

local function need_lock_name(text)
	if #text > 255 or not find(text, '^[^:%c{}]+') or find(text, '[%c{}]') or
		find(text, '::', 1, true) or sub(text, -1) == ':' then
		arg_error('a lock\'s name must be 1 to 255 bytes, without braces, control characters and empty parts')
	end
	return text
end

local function need_mode(text)
	if text ~= 'X' and text ~= 'S' then
		arg_error('mode must be X or S')
	end
	return text
end

local function need_serial(text)
	if text and not find(text, '^%d+$') then
		arg_error('serial must be a number')
	end
	return text or ''
end

-- 'a:b:c' -> {'a', 'a:b'}
local function paths_above(name)
	local paths, at = {}, 0
	while true do
		at = find(name, ':', at + 1, true)
		if not at then
			return paths
		end
		paths[#paths + 1] = sub(name, 1, at - 1)
	end
end

local function lock_key(ns, name)
	return 'mlc:lock:' .. ns .. '|' .. name
end

local function intent_key(ns, name)
	return 'mlc:intent:' .. ns .. '|' .. name
end

local function holder_text(mode, deadline, serial, side)
	return format('%s|%.0f|%s|%s', mode, deadline, serial, side)
end

local function parse_holder(text)
	local mode, deadline, serial, side = match(text, '^([XSxs])|(%d+)|(%d*)|([io])$')
	return mode and {mode = mode, deadline = tonumber(deadline), serial = serial, side = side}
end

-- Where a request comes from: 'program', or the mark of a session's server (lock/owner.c).
function held.origin(owner, inside)
	return inside and sub(owner, -8) or 'program'
end

-- Are these the sessions of two databases?
function held.are_strangers(one, other)
	local MARK = '^pg%-%d+%-%x+%.(%x%x%x%x%x%x%x%x)%x+$'
	local ours, theirs = match(one, MARK), match(other, MARK)
	return ours and theirs and ours ~= theirs
end

-- The answers to the latest releases of sessions, in two generations.  A session repeats a release
-- whose reply was lost, and its request for a lock may arrive after the keeper's release of it.
held.releases = {new = {}, old = {}, count = 0}

-- -> the answer to the release of this acquisition, if there was one, and its key.
function held.recall_release(name, owner, serial)
	local key = owner .. '|' .. serial .. '|' .. name
	return held.releases.new[key] or held.releases.old[key], key
end

function held.note_release(key, answer)
	if held.releases.count >= 1000 then
		held.releases = {new = {}, old = held.releases.new, count = 0}
	end
	held.releases.new[key], held.releases.count = answer, held.releases.count + 1
end

-- Keeps a hash until its last deadline.
local function keep_until(key, deadline, now)
	local left = redis.call('PTTL', key)
	if left < deadline - now then
		redis.call('PEXPIRE', key, print_ms(deadline - now))
	end
end

-- Release 1.3 stored the hash with an expiry.  A lock that is held across the upgrade would then
-- vanish under its holder.  The ACLs of programs do not allow PERSIST.
function held.persist(key)
	if redis.call('PTTL', key) < 0 then
		return
	end
	local hash = redis.call('HGETALL', key)
	for i = 1, #hash, 2 do
		redis.call('HDEL', key, hash[i])
	end
	for i = 1, #hash, 2 do
		redis.call('HSET', key, hash[i], hash[i + 1])
	end
end

-- call is redis.call or redis.pcall.  The intents go first, so that a release can be
-- repeated if one of them has left for another master.  -> was the holder listed?
function held.remove(call, ns, name, owner)
	local field = name .. '|' .. owner
	for _, path in ipairs(paths_above(name)) do
		call('HDEL', intent_key(ns, path), field)
	end
	call('HDEL', lock_key(ns, name), owner)
	return call('HDEL', intent_key(ns, ''), field) == 1
end

-- Removes holders whose time is over.  They block nobody, so the sweeps get rarer
-- as the list gets longer.
function held.sweep(ns, now)
	if held.unfinished[ns] and held.is_settled(ns) then
		held.finish(ns, now)
	end
	local last = held.swept[ns]
	if last and math.abs(now - last.at) < last.pause then
		return
	end
	local list = redis.pcall('HGETALL', intent_key(ns, ''))
	if list.err then
		-- Another master of the cluster has the locks.  Each try counts in Redis' errorstats.
		held.swept[ns] = {at = now, pause = 600000}
		return
	end
	local removed, most = 0, math.max(MAX_KEYS, #list / 20)
	for i = 1, #list, 2 do
		local name, owner = match(list[i], '^(.*)|([^|]*)$')
		if name and (tonumber(list[i + 1]) or 0) <= now then
			if removed == 0 and not held.is_settled(ns) then
				break		-- the other master may have renewed it
			end
			held.remove(redis.pcall, ns, name, owner)
			removed = removed + 1
		end
		if removed >= most then
			return			-- the next call goes on
		end
	end
	held.swept[ns] = {at = now, pause = math.max(1000, #list / 4)}
end

-- Adds to list those in a hash of holders who are in the way of mode.
local function add_blockers(list, key, mode, owner, inside, now)
	local hash = redis.call('HGETALL', key)
	for i = 1, #hash, 2 do
		local holder = parse_holder(hash[i + 1])
		if not holder or holder.deadline <= now then
			redis.call('HDEL', key, hash[i])
		else
			holder.owner = match(hash[i], '|([^|]*)$') or hash[i]
			if holder.owner ~= owner and find(CLASH[mode], holder.mode, 1, true) and
				not held.are_strangers(holder.owner, owner) and
				not (inside and held.origin(holder.owner, holder.side == 'i') == held.origin(owner, true)) then
				list[#list + 1] = holder
			end
		end
	end
end

-- Who is in the way of owner's taking name in mode?
local function blockers(ns, name, mode, owner, inside, now)
	local list = {}
	for _, path in ipairs(paths_above(name)) do
		add_blockers(list, lock_key(ns, path), INTENT[mode], owner, inside, now)
	end
	add_blockers(list, lock_key(ns, name), mode, owner, inside, now)
	add_blockers(list, intent_key(ns, name), mode, owner, inside, now)
	return list
end

-- In a cluster, the key of the locks' slot that never exists.
function held.absent_key(ns)
	return byte(ns) == 123 and 'mlc:lock:' .. ns or nil		-- 123 is {
end

function held.split_key(ns)
	return 'mlc:lock:' .. ns .. ':split'
end

function held.is_moving(refusal)
	return find(refusal.err, 'non local key', 1, true) or find(refusal.err, 'during rehashing', 1, true)
end

-- -> does anybody hold name, or a path above or below it?  Does anybody wait for any
-- lock?  One command tells most callers all there is to know.  Or nil if the locks are not all here.
local function look_around(ns, name, above, key, waits)
	local keys = {key, intent_key(ns, name), waits}
	for _, path in ipairs(above) do
		keys[#keys + 1] = lock_key(ns, path)
	end
	local absent = held.absent_key(ns)
	local split = absent and held.split_key(ns)
	keys[#keys + 1], keys[#keys + 2] = absent, split
	local found = redis.pcall('EXISTS', unpack(keys))
	if found == 0 then
		return false, false
	elseif type(found) == 'table' then
		if not held.is_moving(found) then
			error(found)
		end
		return nil
	end

	-- A key that is named twice counts twice, which saves a command.
	local graphs = split and redis.call('EXISTS', waits, split, split) or redis.call('EXISTS', waits)
	if graphs > 1 then
		return nil
	end
	return found > graphs, graphs > 0
end

-- ---------- the wait-for graph ----------

local function read_waits(ns, now)
	local key = 'mlc:waits:' .. ns
	local hash, waits = redis.call('HGETALL', key), {}
	for i = 1, #hash, 2 do
		local mode, deadline, since, kind, asked, name =
			match(hash[i + 1], '^([XS])|(%d+)|(%d+)|([orm]) (%d+)|(.*)$')
		if not mode or tonumber(deadline) <= now then
			redis.call('HDEL', key, hash[i])
		else
			waits[hash[i]] = {owner = hash[i], mode = mode, since = tonumber(since), kind = kind, name = name,
				asked = tonumber(asked), origin = held.origin(hash[i], kind ~= 'o')}
		end
	end
	return waits
end

-- Enters a name into a set of awaited ones, with the origin of its waiters, or true if there are
-- several.  "a:" stands for any name below "a".
function held.await(names, name, origin)
	names[name] = (names[name] or origin) ~= origin or origin
	for _, path in ipairs(paths_above(name)) do
		local below = path .. ':'
		names[below] = (names[below] or origin) ~= origin or origin
	end
end

-- Might a waiter go before this request?  Memory has the names that are waited for,
-- so that other requests need not read all waiters.  It is rebuilt from the graph when
-- it is a second old, which drops ended waits and finds those of an earlier master.
function held.is_awaited(ns, name, mode, origin, above, now)
	local awaited = held.awaited[ns]
	if not awaited or math.abs(now - awaited.at) >= 1000 then
		awaited = {at = now, names = {}}
		for _, wait in pairs(read_waits(ns, now)) do
			held.await(awaited.names, wait.name, wait.origin)
		end
		held.awaited[ns] = awaited
	end
	for _, path in ipairs(above) do
		if awaited.names[path] then
			return true
		end
	end

	local same, below = awaited.names[name], awaited.names[name .. ':']
	if mode == 'S' then
		return same or below
	end
	return (same or origin) ~= origin or (below or origin) ~= origin
end

-- Would two requests stand in each other's way, on any path of theirs?
local function requests_clash(a, b)
	local modes = {[a.name] = a.mode}
	for _, path in ipairs(paths_above(a.name)) do
		modes[path] = INTENT[a.mode]
	end
	if modes[b.name] and find(CLASH[b.mode], modes[b.name], 1, true) then
		return true
	end
	for _, path in ipairs(paths_above(b.name)) do
		if modes[path] and find(CLASH[INTENT[b.mode]], modes[path], 1, true) then
			return true
		end
	end
	return false
end

-- The owners that a waiter waits for.  Each is a 'holder', or a session that is 'ahead' of it.
local function waits_for(ns, waits, owner, now)
	local wait, found = waits[owner], {}
	if wait.kind == 'm' then
		-- in the lock manager it may wait for sessions that came first, also
		-- for those that are no holders yet
		for other, theirs in pairs(waits) do
			if other ~= owner and (theirs.kind == 'r' or
				theirs.kind == 'm' and theirs.since < wait.since) and
				theirs.origin == wait.origin and requests_clash(wait, theirs) then
				found[other] = 'ahead'
			end
		end
	end
	for _, holder in ipairs(blockers(ns, wait.name, wait.mode, owner, wait.kind == 'r', now)) do
		found[holder.owner] = 'holder'
	end
	return found
end

-- The cycle that begins and ends with owner, as text, or nil.  It leads from holder to holder, and
-- through somebody whom the owner's lock manager does not know.  role is that of the owner in it.
-- Such a cycle is real, since a session tells of all its releases before it waits.
local function find_cycle(ns, owner, role, now)
	local waits, seen = read_waits(ns, now), {[true] = {}, [false] = {}}
	local function walk(at, depth, outside)
		seen[outside][at] = true
		outside = outside or waits[at].kind == 'o' or waits[at].origin ~= waits[owner].origin
		for other, theirs in pairs(waits_for(ns, waits, at, now)) do
			local rest
			if other == owner then
				rest = outside and theirs == role and ''
			elseif waits[other] and not seen[outside][other] and depth < 200 and
				(theirs == 'holder' or role == 'ahead') then
				rest = walk(other, depth + 1, outside)
			end
			if rest then
				return format('%s waits for the %s lock "%s", blocked by %s.%s', at,
					waits[at].mode == 'X' and 'exclusive' or 'shared', waits[at].name, other,
					rest == '' and '' or ' ' .. rest)
			end
		end
	end
	return walk(owner, 0, false)
end

-- Must a request that no holder is in the way of let an earlier waiter go first?
-- Otherwise sharers that overlap would keep an exclusive waiter out for ever,
-- holders below a path would do the same to a waiter for the path, and sessions,
-- which hand over without a gap, to a program.
local function must_yield(ns, name, mode, owner, origin, now)
	local SILENCE = 3000		-- ms without asking after which a waiter is passed
	local TURN = 50				-- ms; the lock is idle until a waiter asks again, so do not yield at once
	local waits, seen = read_waits(ns, now), {}
	local queued = waits[owner] and waits[owner].name == name and waits[owner].mode == mode
	local request = queued and waits[owner] or
		{owner = owner, name = name, mode = mode, since = math.huge, origin = origin}

	local function has_turn(first, second)
		return first.origin ~= second.origin and first.since / 1000 + TURN <= now
	end

	local function goes_before(first, second)
		return first.kind ~= 'm' and first.since < second.since and first.asked + SILENCE > now and
			(second.mode == 'S' or #first.name < #second.name or has_turn(first, second)) and
			requests_clash(first, second) and not held.are_strangers(first.owner, second.owner)
	end

	-- To yield to somebody who waits for us, however indirectly, is a deadlock.
	local function needs_owner(at)
		if at == owner or seen[at] or not waits[at] then
			return at == owner
		end
		seen[at] = true
		local ahead = waits_for(ns, waits, at, now)
		for other, theirs in pairs(waits) do
			ahead[other] = ahead[other] or goes_before(theirs, waits[at]) or nil
		end
		for other in pairs(ahead) do
			if needs_owner(other) then
				return true
			end
		end
		return false
	end

	for other, theirs in pairs(waits) do
		-- an exclusive newcomer may take what nobody holds, as for one name
		if other ~= owner and goes_before(theirs, request) and
			(mode == 'S' or queued or has_turn(theirs, request) or next(waits_for(ns, waits, other, now))) then
			seen = {}
			if not needs_owner(other) then
				return true
			end
		end
	end
	return false
end

-- Enters a wait, or prolongs it.  -> text of the cycle that it would close.
local function enter_wait(ns, name, owner, mode, kind, wait, now)
	local key = 'mlc:waits:' .. ns
	local time = redis.call('TIME')
	local since = time[1] * 1000000 + time[2]
	local old = redis.call('HGET', key, owner)
	local known = false
	if old then
		local was = {match(old, '^([XS])|%d+|(%d+)|([orm]) %d+|(.*)$')}
		if was[1] == mode and was[4] == name then
			since = tonumber(was[2])
			known = was[3] == kind
		end
	end
	redis.call('HSET', key, owner,
		format('%s|%.0f|%.0f|%s %.0f|%s', mode, now + wait, since, kind, now, name))
	keep_until(key, now + wait, now)
	if held.awaited[ns] then
		held.await(held.awaited[ns].names, name, held.origin(owner, kind ~= 'o'))
	end
	if known then
		return nil			-- whoever came after has looked
	end
	local cycle = find_cycle(ns, owner, 'holder', now)
	if cycle then
		redis.call('HDEL', key, owner)
	end
	return cycle
end

-- Writes the records of a holder.  -> how many of them are new.
function held.enter(ns, name, above, owner, mode, deadline, serial)
	local side, added = serial ~= '' and 'i' or 'o', 0
	for _, path in ipairs(above) do
		local intent = intent_key(ns, path)
		added = added + redis.call('HSET', intent, name .. '|' .. owner,
			holder_text(INTENT[mode], deadline, serial, side))
		held.persist(intent)
	end
	added = added + redis.call('HSET', lock_key(ns, name), owner, holder_text(mode, deadline, serial, side))
	return added + redis.call('HSET', intent_key(ns, ''), name .. '|' .. owner, deadline)
end

-- Gives all records of a holder this deadline.  -> false if a cluster has lost one, which ends the lock.
function held.prolong(ns, name, owner, holder, deadline)
	local added = held.enter(ns, name, paths_above(name), owner, holder.mode, deadline, holder.serial)
	if added > 0 and held.absent_key(ns) then
		held.remove(redis.call, ns, name, owner)
		return false
	end
	return true
end

-- The live record of a holder, or nil.
function held.find(ns, name, owner, now)
	local text = redis.call('HGET', lock_key(ns, name), owner)
	local holder = text and parse_holder(text)
	return holder and holder.deadline > now and holder or nil
end

-- -> has a session's request been overtaken by its own release, or by the session's next request?
-- Removes the record of an earlier acquisition, whose release is on its way, so that it costs no program its turn.
function held.is_late(ns, name, owner, serial, has_holders, now)
	local own = has_holders and held.find(ns, name, owner, now)
	local lead = own and (tonumber(own.serial) or 0) - tonumber(serial) or 0
	if lead < 0 and held.programs[ns] then
		held.remove(redis.call, ns, name, owner)
	end
	return lead > 0 or held.recall_release(name, owner, serial) ~= nil
end

-- Are all locks on this node, and not moving?
function held.is_settled(ns)
	local absent = held.absent_key(ns)
	return not absent or type(redis.pcall('EXISTS', absent, intent_key(ns, ''))) == 'number'
end

-- Once a request has found the locks whole, that holds until the relay tells of a move or a loss.
function held.is_split(ns)
	return held.absent_key(ns) and not held.whole[ns] and redis.pcall('EXISTS', held.split_key(ns)) == 1
end

-- 0 keys; ns: the slot of the locks is open.  They are split if their master does not know that.
function held.note_open_slot(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 1, 1)
	local ns = need_name('namespace', args[1])
	if held.is_settled(ns) then
		redis.call('SET', held.split_key(ns), '')
		held.whole[ns] = nil
	end
	return redis.status_reply('OK')
end

-- The relay has connected, or the record of the cluster has changed.
function keyspace.review_split_locks(ns, is_calm)
	held.whole[ns] = nil
	if is_calm and try_in_slot('EXISTS', held.split_key(ns)) == 1 then
		redis.call('UNLINK', held.split_key(ns), intent_key(ns, ''))
	end
end

-- Has one of a lock's hashes yet to arrive?  Only a call with a key can reach the receiving master.
function held.is_arriving(keys, ns, name)
	if #keys == 0 or not held.absent_key(ns) then
		return false
	end
	local hashes = {lock_key(ns, name), intent_key(ns, '')}
	for _, path in ipairs(paths_above(name)) do
		hashes[#hashes + 1] = intent_key(ns, path)
	end
	local found = redis.pcall('EXISTS', unpack(hashes))
	if type(found) == 'table' and not held.is_moving(found) then
		error(found)
	end
	return type(found) == 'table'
end

-- -> TRYAGAIN for a caller whose key asks for it, or else nil.  The manual promises 0 to the others.
function held.ask_to_retry(keys, ns)
	if keys[1] == held.absent_key(ns) .. ':retry' then
		return redis.error_reply('TRYAGAIN the hash slot of the locks is moving')
	end
end

-- Notes a lock that was released or renewed before its intents had arrived.
function held.defer(ns, name, owner)
	held.unfinished[ns] = held.unfinished[ns] or {}
	held.unfinished[ns][name .. '|' .. owner] = {name = name, owner = owner}
end

-- After the move, and before any request is judged, makes those intents agree with their locks.
function held.finish(ns, now)
	for _, lock in pairs(held.unfinished[ns]) do
		local holder = held.find(ns, lock.name, lock.owner, now)
		if holder then
			held.prolong(ns, lock.name, lock.owner, holder, holder.deadline)
		else
			held.remove(redis.call, ns, lock.name, lock.owner)
		end
	end
	held.unfinished[ns] = nil
end

-- The answer to a request while the locks are not all here.  A call with a key was routed
-- here, so the slot is moving.  One without may have come to the wrong master, where waiting is no use.
function held.refuse(has_key, wait)
	return has_key and wait > 0 and {'busy', 20} or
		redis.error_reply('ERR the hash slot of the locks is moving, or is with another master (non local key)')
end

-- 0 keys; ns, name, owner, mode (X or S), ttl (ms), wait (ms, 0: do not queue)
-- [, serial: a session of PostgreSQL] ->
--	 {'ok'}				   held until the ttl has passed, or mlc_unlock
--	 {'busy', ms}		   somebody is in the way, at most so long as it looks;
--						   ask again.  With wait, the wait is known for so long
--	 {'deadlock', text}	   waiting would close this cycle; not waiting
-- A holder that asks again holds it anew.  Only sessions get:
--	 {'ok', 1}			   and programs use locks here
--	 {'busy', ms, 1}	   and the holder waits for a session that is queued behind this one
local function mlc_lock(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 6, 7)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[3])
	local name, mode = need_lock_name(args[2]), need_mode(args[4])
	local ttl, wait = need_ms('ttl', args[5], 1), need_ms('wait', args[6], 0)
	local serial, inside = need_serial(args[7]), args[7] ~= nil
	local now = now_ms()
	held.programs[ns] = held.programs[ns] or not inside

	local above, key, waits = paths_above(name), lock_key(ns, name), 'mlc:waits:' .. ns
	local has_holders, has_waiters = look_around(ns, name, above, key, waits)
	held.whole[ns] = has_holders ~= nil
	if not held.whole[ns] then
		return held.refuse(#keys > 0, wait)
	end
	held.sweep(ns, now)
	if inside and held.is_late(ns, name, owner, serial, has_holders, now) then
		return {'busy', 0}
	end
	local list = has_holders and blockers(ns, name, mode, owner, inside, now) or {}
	local origin = has_waiters and held.origin(owner, inside)
	if #list == 0 and has_waiters and held.is_awaited(ns, name, mode, origin, above, now) and
		must_yield(ns, name, mode, owner, origin, now) then
		list[1] = {deadline = now + 20}		-- nobody knows for how long: ask again soon
	end
	if #list > 0 then
		local cycle = wait > 0 and
			enter_wait(ns, name, owner, mode, inside and 'r' or 'o', wait, now)
		if cycle then
			return {'deadlock', cycle}
		end
		if wait == 0 and match(redis.call('HGET', waits, owner) or '', '|o %d+|(.*)$') == name then
			redis.call('HDEL', waits, owner)	-- that was its last try
		end
		local first = list[1].deadline
		for i = 2, #list do
			first = math.min(first, list[i].deadline)
		end
		return {'busy', first - now, inside and wait > 0 and find_cycle(ns, owner, 'ahead', now) and 1 or nil}
	end

	held.enter(ns, name, above, owner, mode, now + ttl, serial)
	if has_holders then
		held.persist(key)
	end
	if has_waiters then
		redis.call('HDEL', waits, owner)
	end
	return {'ok', inside and held.programs[ns] and 1 or nil}
end

-- 0 keys; ns, name, owner, mode, ttl (ms), serial: enters or renews a lock that a session holds
-- in another Redis.  -> 1, or 0 if somebody else holds it here.
function held.copy(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 6, 6)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[3])
	local name, mode = need_lock_name(args[2]), need_mode(args[4])
	local ttl, serial, now = need_ms('ttl', args[5], 1), need_serial(args[6]), now_ms()
	if #blockers(ns, name, mode, owner, true, now) > 0 then
		return 0
	end
	if not held.is_late(ns, name, owner, serial, true, now) then
		held.enter(ns, name, paths_above(name), owner, mode, now + ttl, serial)
	end
	return 1
end

-- The live record of this very acquisition, or nil.  Removes it if the locks are split.
local function find_holder(ns, name, owner, serial, now)
	local holder = held.find(ns, name, owner, now)
	if holder and holder.serial == serial then
		if not held.is_split(ns) then
			return holder
		end
		held.remove(redis.pcall, ns, name, owner)
	end
end

-- 0 keys; ns, name, owner [, serial] -> 1, or 0 when owner does not hold it.
local function mlc_unlock(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 3, 4)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[3])
	local name, serial = need_lock_name(args[2]), need_serial(args[4])
	local holder = find_holder(ns, name, owner, serial, now_ms())
	local is_arriving = held.is_arriving(keys, ns, name)
	if is_arriving and not holder then
		return held.ask_to_retry(keys, ns) or 0
	end
	local was_listed = holder and held.remove(redis.call, ns, name, owner)
	if is_arriving then
		held.defer(ns, name, owner)
	elseif held.absent_key(ns) and not was_listed then
		holder = nil
	end
	if serial == '' then
		held.programs[ns] = true
		return holder and 1 or 0
	end
	local earlier, key = held.recall_release(name, owner, serial)
	local answer = holder and 1 or earlier or 0
	held.note_release(key, answer)
	return answer
end

-- 0 keys; ns, name, owner, ttl (ms) [, serial] -> 1, or 0 when owner does not
-- hold it any more: it is not given back.
local function mlc_renew(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 4, 5)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[3])
	local name, ttl = need_lock_name(args[2]), need_ms('ttl', args[4], 1)
	local serial, now = need_serial(args[5]), now_ms()
	local is_arriving = held.is_arriving(keys, ns, name)
	local refusal = is_arriving and held.ask_to_retry(keys, ns)
	if refusal then
		return refusal
	end
	local holder = find_holder(ns, name, owner, serial, now)
	if not holder then
		return 0
	end
	if is_arriving then
		redis.call('HSET', lock_key(ns, name), owner, holder_text(holder.mode, now + ttl, serial, holder.side))
		held.defer(ns, name, owner)
	elseif not held.prolong(ns, name, owner, holder, now + ttl) then
		return 0
	end
	held.persist(lock_key(ns, name))
	return 1
end

-- 0 keys; ns, name, owner, mode, wait (ms): a session is about to wait in
-- PostgreSQL's lock manager.  {'ok'} or {'deadlock', text}.
local function mlc_lock_wait(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 5, 5)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[3])
	local name, mode = need_lock_name(args[2]), need_mode(args[4])
	local absent = held.absent_key(ns)
	if absent then
		-- A wait that was half entered would not be checked for a cycle again.
		redis.call('EXISTS', absent, 'mlc:waits:' .. ns)
	end
	local cycle = enter_wait(ns, name, owner, mode, 'm', need_ms('wait', args[5], 1), now_ms())
	return cycle and {'deadlock', cycle} or {'ok'}
end

-- 0 keys; ns, owner: it waits no more.
local function mlc_lock_nowait(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 2, 2)
	local ns, owner = need_name('namespace', args[1]), need_name('owner', args[2])
	return redis.call('HDEL', 'mlc:waits:' .. ns, owner)
end

-- 0 keys; ns, name -> {owner, mode, path, ms left, side, ...}: who holds it,
-- and who holds what lies below it.
local function mlc_holders(keys, args)
	need_keys(keys, 0, 1)
	need_args(args, 2, 2)
	local ns, name, now = need_name('namespace', args[1]), need_lock_name(args[2]), now_ms()
	local found = {}
	for _, key in ipairs({lock_key(ns, name), intent_key(ns, name)}) do
		local hash = redis.call('HGETALL', key)
		for i = 1, #hash, 2 do
			local holder = parse_holder(hash[i + 1])
			if holder and holder.deadline > now then
				local path, owner = match(hash[i], '^(.*)|([^|]*)$')
				local n = #found
				found[n + 1] = owner or hash[i]
				found[n + 2] = holder.mode
				found[n + 3] = path or name
				found[n + 4] = holder.deadline - now
				found[n + 5] = holder.side
			end
		end
	end
	return found
end

-- 0 keys; ns: removes holders whose time is over.
function held.tidy(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 1, 1)
	held.sweep(need_name('namespace', args[1]), now_ms())
	return redis.status_reply('OK')
end

-- 0 keys; ns -> the names that are held.
function held.names(keys, args)
	need_keys(keys, 0, 0)
	need_args(args, 1, 1)
	local now, names = now_ms(), {}
	local list = redis.call('HGETALL', intent_key(need_name('namespace', args[1]), ''))
	for i = 1, #list, 2 do
		if (tonumber(list[i + 1]) or 0) > now then
			names[#names + 1] = match(list[i], '^(.*)|')
		end
	end
	return names
end

register('mlc_locked', held.names, 'no-writes')
register('mlc_lock_sweep', held.tidy, 'allow-oom')
register('mlc_lock_slot_open', held.note_open_slot, 'allow-oom')
register('mlc_lock', mlc_lock)
register('mlc_lock_copy', held.copy, 'allow-oom')
register('mlc_unlock', mlc_unlock, 'allow-oom')
register('mlc_renew', mlc_renew, 'allow-oom')
register('mlc_lock_wait', mlc_lock_wait)
register('mlc_lock_nowait', mlc_lock_nowait, 'allow-oom')
register('mlc_holders', mlc_holders, 'no-writes')

end
