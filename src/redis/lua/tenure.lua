
-- ======================================================================
-- Whose keys these are, and for how long this process may serve them.
--
-- A claim says that one database, its holder, uses a namespace and the keys of
-- some templates.  Claims are kept in memory, like the arming that they protect,
-- and so are shared by all numbered databases of this process.  The holder is
-- also written into the state, since the entries outlive the process.  Which
-- claims conflict, and who gives way, is decided in redis/claim.c.
-- ======================================================================
do
	local SILENCE_MS = 5000
	local PATIENCE_GROWTH = 12	-- with each purge that one promoted server causes
	local SITE_AT = 26			-- in the name of a visit

	local serial = 0			-- counts changes of claims
	local process				-- its name
	local born					-- when claims were first asked for
	local leaving = {}			-- by namespace: when its removal last made a step
	local visits = {}			-- all that have made a claim on this process
	local promotions = {}		-- by namespace and name: {heard or nil, patience}

	local function stored(ns, ...)
		local fields = redis.pcall('HMGET', state_key(ns), ...)
		return fields.err and {} or fields
	end

	-- No late command of a relay gets through any more.  With forget, the next
	-- relay cannot catch up either, and purges.
	local function break_history(ns, forget)
		if stored(ns, 'nonce')[1] then
			redis.call('HSET', state_key(ns), 'nonce', 'given-up')
			if forget then
				redis.call('HDEL', state_key(ns), 'applied', 'applying')
			end
		end
	end

	local function drop_claim(ns)
		claims[ns], armed[ns] = nil, nil
		serial = serial + 1
	end

	-- Frees what memory holds of a namespace, unless that has moved to another numbered database.
	local function forget_unclaimed(ns)
		if not claims[ns] then
			promotions[ns] = nil
			keyspace.forget(ns)
			listing.open[ns] = nil
			read_sets.purged(ns, '')
		end
	end

	-- After a restart or a promotion, the state still tells who the holder was.
	local function claim_of(ns, db)
		born = born or now_ms()
		local was = claims[ns] and {} or stored(ns, 'holder', 'label', 'timeline')
		return claims[ns] or was[1] and {holder = was[1], label = was[2] or '', db = db,
			timeline = was[3] or '0', heard = born, templates = {}}
	end

	-- ---------- standbys that were promoted beside the holder ----------

	-- The state lists the promotions that are owed a purge, so that they outlive this process.
	local function promotions_of(ns)
		if not promotions[ns] then
			promotions[ns] = {}
			for name in gmatch(stored(ns, 'promoted')[1] or '', '%S+') do
				promotions[ns][name] = {heard = now_ms(), patience = SILENCE_MS}
			end
		end
		return promotions[ns]
	end

	local store_promotions

	-- The holder's heartbeat calls this.  Returns true if it has made the holder purge.  A
	-- clone for staging may come and go, so each time it must be silent for longer.
	local function review_promotions(ns)
		local now, any = claims[ns].heard, false
		for _, promotion in pairs(promotions[ns]) do
			if promotion.heard and now - promotion.heard >= promotion.patience then
				promotion.heard, promotion.patience = nil, promotion.patience * PATIENCE_GROWTH
				any = true
			end
		end
		if any then
			armed[ns] = nil
			break_history(ns, true)
			store_promotions(ns)
		end
		return any
	end

	-- Writes that list, and has the holder's heartbeat review it unless it is empty.
	function store_promotions(ns)
		local owed = {}
		for name, promotion in pairs(promotions[ns]) do
			owed[#owed + 1] = promotion.heard and name
		end
		if claims[ns] then
			claims[ns].review = owed[1] and review_promotions
		end
		local was = stored(ns, 'holder', 'promoted')
		if was[1] and (was[2] or '') ~= concat(owed, ' ') then
			redis.call('HSET', state_key(ns), 'promoted', concat(owed, ' '))
		end
	end

	-- 0 keys; ns, name: a server that was promoted from the holder lives, and its application may
	-- cache its rows here.  The name begins with the number of its timeline.
	local function mlc_promoted(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local ns, name = need_name('namespace', args[1]), args[2]
		if not find(name, '^%d+%-%x+$') then
			arg_error('a promotion is a timeline, "-" and a position')
		end
		local known = promotions_of(ns)
		known[name] = known[name] or {patience = SILENCE_MS}
		known[name].heard = now_ms()
		store_promotions(ns)
		return redis.status_reply('OK')
	end

	-- A holder of that timeline or a later one has purged for its own promotion.
	local function forget_promotions(ns, timeline)
		for name in pairs(promotions_of(ns)) do
			if tonumber(match(name, '^%d+')) <= (tonumber(timeline) or 0) then
				promotions[ns][name] = nil
			end
		end
		store_promotions(ns)
	end

	-- ---------- claims ----------

	-- A sidecar has a new namespace at each start, and cannot leave without a purge.
	-- So each removes the states of those that are silent.  One that lives purges.
	local function forget_sidecars(ns, db)
		local id = #ns == 40 and string.match(ns, '^sidecar%.(%x+)$')
		if not id then
			return
		end
		local list = sub(state_key(ns), 1, -33)
		local fields = redis.call('HGETALL', list)
		for i = 1, #fields, 2 do
			local other = fields[i]
			local name = 'sidecar.' .. other
			local claim = claim_of(name, db)
			if now_ms() - (claim and claim.heard or born) >= SILENCE_MS then
				drop_claim(name)
				forget_unclaimed(name)
				tags[name], terms[name], visits[claim and claim.visit or ''] = nil, nil, nil
				redis.call('UNLINK', list .. other)
				redis.call('HDEL', list, other)
			end
		end
		redis.call('HSET', list, id, '')
	end

	-- 0 keys; ns, db -> {serial, now, born, claim...}: the claim to ns and all
	-- others in the numbered database db, each as {ns, holder, label, db,
	-- timeline, heir or '', heard, {template...}, visit or ''}.
	local function mlc_claims(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local own = claim_of(need_name('namespace', args[1]), args[2])
		local list = {serial, now_ms(), born}
		local function add(ns, claim)
			list[#list + 1] = {ns, claim.holder, claim.label, claim.db, claim.timeline,
				claim.heir or '', claim.heard, claim.templates, claim.visit or ''}
		end
		if own then
			add(args[1], own)
		end
		for ns, claim in pairs(claims) do
			if ns ~= args[1] and claim.db == args[2] then
				add(ns, claim)
			end
		end
		return list
	end

	-- 0 keys; ns, db, serial, holder, label, timeline, visit, forget (0/1), losers,
	-- template... -> 1, or 0 if the caller must look again: claims have changed
	-- since serial, or the keys of ns are being removed.  losers are the other
	-- namespaces that lose their claims, separated by blanks.  With forget, what is
	-- cached is not the holder's.
	local function mlc_claim(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 9, 1000000)
		local ns, now = need_name('namespace', args[1]), now_ms()
		local forget = need_flag('forget', args[8])
		local claim = {db = args[2], holder = need_name('holder', args[4]), label = args[5],
			timeline = args[6], visit = need_name('visit', args[7]), heard = now, templates = {}}
		if tonumber(args[3]) ~= serial or math.abs(now - (leaving[ns] or 0)) < SILENCE_MS then
			return 0
		end
		for i = 10, #args do
			claim.templates[i - 9] = args[i]
		end
		for loser in gmatch(args[9], '%S+') do
			drop_claim(loser)
			break_history(loser, true)
			forget_unclaimed(loser)
		end
		local old = claim_of(ns, claim.db)
		if forget or old and old.holder ~= claim.holder then
			armed[ns] = nil
			break_history(ns, forget)
		elseif old and not old.heir then
			claim.nonce = old.nonce
		end
		redis.call('HSET', state_key(ns), 'holder', claim.holder, 'label', claim.label,
			'timeline', claim.timeline, 'visit', claim.visit)
		claims[ns] = claim
		forget_promotions(ns, claim.timeline)
		visits[claim.visit] = claim.db .. ' ' .. ns
		forget_sidecars(ns, claim.db)
		serial = serial + 1
		return 1
	end

	-- 0 keys; ns, holder -> 1 if that is the holder, which has then been heard
	-- from, 0 if there is none, -1 otherwise.  A standby gives only the beginning
	-- of its primary's name, and does not speak for it.
	local function mlc_holds(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local claim = claims[args[1]]
		if not claim then
			return 0
		elseif not is_held_by(claim, args[2]) then
			return -1
		elseif claim.holder == args[2] then
			claim.heard = now_ms()
		end
		return 1
	end

	-- 0 keys; ns, db, visit -> 1 if that visit was to this very process, else 0.
	-- The state cannot tell, since a replica has it too.
	local function mlc_visited(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		return visits[args[3]] == args[2] .. ' ' .. args[1] and 1 or 0
	end

	-- 0 keys; ns, db, heir: ns serves no more, and its holder is not heard any
	-- more, so that heir can take its place.
	local function mlc_evict(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns, heir = need_name('namespace', args[1]), need_name('heir', args[3])
		local claim = claim_of(ns, args[2])
		if claim then
			drop_claim(ns)
			break_history(ns, true)
			claims[ns], claim.heir = claim, heir
		end
		return redis.status_reply('OK')
	end

	-- A data directory may have come to another host since its visit.  So has a
	-- snapshot of it, whose original is still heard from.
	local function is_same_visit(ns, last, visit, step)
		return last == visit or last and step ~= 'resign' and
			sub(last, 1, SITE_AT) == sub(visit, 1, SITE_AT) and
			(not claims[ns] or now_ms() - claims[ns].heard >= SILENCE_MS)
	end

	local STEPS = {close = true, resign = true, purge = true, finish = true}

	-- 0 keys; ns, visit, step -> 1, or 0 if the state is not of that visit and
	-- stays as it is.  Every step ends the claim and the arming of the visit.
	--	 close	 does no more, so the server can still be caught up
	--	 resign	 forgets what was applied, too
	--	 purge	 also keeps claims to ns off for a while; it is repeated
	--	 finish	 removes the state
	local function mlc_leave(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns, visit, step = need_name('namespace', args[1]), args[2], args[3]
		if not STEPS[step] then
			arg_error('step must be close, resign, purge or finish')
		end
		if claims[ns] and is_same_visit(ns, claims[ns].visit, visit, step) then
			drop_claim(ns)
		end
		if not is_same_visit(ns, stored(ns, 'visit')[1], visit, step) then
			return 0
		end
		break_history(ns, step ~= 'close')
		leaving[ns] = step == 'purge' and now_ms() or nil
		if step == 'finish' then
			redis.call('UNLINK', state_key(ns))
			visits[visit] = nil
			forget_unclaimed(ns)
			if buffers[ns] then
				buffers[ns]:erase()
			end
		end
		return 1
	end

	-- 0 keys; ns, nonce, deadline (0 = none) -> the time.  The arming under nonce,
	-- now or to come, holds until the deadline.  That is a point in time and not a
	-- span, so a call that has waited in a socket buffer prolongs nothing.
	local function mlc_prolong(keys, args, of)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local deadline, now = need_ms('deadline', args[3], 0), now_ms()
		if get_state(args[1]) == args[2] then
			of = of or terms
			of[args[1]] = deadline > 0 and {from = now, to = deadline} or nil
		end
		return now
	end

	-- The same for the keys that only the relay keeps true (reading.has_lapsed).
	local function mlc_vouch(keys, args)
		return mlc_prolong(keys, args, reading.deadlines)
	end

	-- 0 keys; ns, holder [, nonce] -> 1 if this ends the holder's arming, else 0.  It changes memory
	-- only, so it gets through where Redis refuses or holds up every write.
	local function mlc_suspend(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 3)
		local ns = args[1]
		if not armed[ns] or not claims[ns] or claims[ns].holder ~= args[2] or args[3] and args[3] ~= armed[ns] then
			return 0
		end
		armed[ns] = nil
		return 1
	end

	-- 0 keys; ns, holder, version -> 1, or 0 if that is not the holder.  Readers get 'unarmed'
	-- until the version is applied, since one of them has taken a lock (lock/barrier.c).
	local function mlc_barrier(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local ns, version = args[1], need_version('version', args[3])
		if not claims[ns] or claims[ns].holder ~= args[2] then
			return 0
		end
		barriers.versions[ns] = latest(barriers.versions[ns] or version, version)
		return 1
	end

	-- 0 keys; name -> the name that this process was given first.  Nothing else
	-- tells a master from its successor behind the same address.  Writes nothing,
	-- but a replica must refuse it.
	local function mlc_process(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1)
		process = process or need_name('name', args[1])
		return process
	end

	register('mlc_process', mlc_process, 'allow-oom')
	register('mlc_suspend', mlc_suspend, 'no-writes')
	register('mlc_barrier', mlc_barrier, 'no-writes')
	register('mlc_claims', mlc_claims, 'no-writes')
	register('mlc_claim', mlc_claim, 'allow-oom')
	register('mlc_holds', mlc_holds, 'no-writes')
	register('mlc_visited', mlc_visited, 'no-writes')
	register('mlc_promoted', mlc_promoted, 'allow-oom')
	register('mlc_evict', mlc_evict, 'allow-oom')
	register('mlc_leave', mlc_leave, 'allow-oom')
	register('mlc_prolong', mlc_prolong, 'allow-oom')
	register('mlc_vouch', mlc_vouch, 'allow-oom')
end
