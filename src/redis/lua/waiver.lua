
-- ======================================================================
-- A master of a cluster that is not told of every batch (delivery/cluster/waiver.c).
--
-- While its waiver stands, a key may arrive that has had events beyond its applying.  So
-- look() gives leases the highest version as applying, which no standby has replayed, and
-- mlc_adopt refuses.  A waiver is for one nonce, and kept in memory like the arming.
-- ======================================================================

do
	local WISH_MS = 600000
	local wished_at = {}		-- by namespace: when a standby last wanted applying

	-- 0 keys; ns, nonce -> 1 if a waiver stands from now on.  0 if none is wanted, or this
	-- process is not armed with the nonce; an earlier one still has to be ended then.
	local function mlc_waive(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 2, 2)
		local ns = need_name('namespace', args[1])
		if armed[ns] ~= args[2] or math.abs(now_ms() - (wished_at[ns] or 0)) < WISH_MS then
			return 0
		end
		waivers[ns] = args[2]
		return 1
	end

	-- 0 keys; ns, nonce, version: no later event has been sent to any master.  Ends the waiver,
	-- unless the publication of that version has failed.
	local function mlc_end_waiver(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 3, 3)
		local nonce, _, applying = get_state(args[1])
		if nonce ~= args[2] then
			return wrong_nonce(args[1])
		elseif before(applying or '', need_version('version', args[3])) then
			return redis.error_reply('MLCCAS applying is behind what has been sent')
		end
		waivers[args[1]] = nil
		return redis.status_reply('OK')
	end

	-- 0 keys; ns: a standby could not fill because of a waiver.
	local function mlc_want_applying(keys, args)
		need_keys(keys, 0, 0)
		need_args(args, 1, 1)
		wished_at[need_name('namespace', args[1])] = now_ms()
		return redis.status_reply('OK')
	end

	reading.STEADY.mlc_waive, reading.STEADY.mlc_end_waiver, reading.STEADY.mlc_want_applying = true, true, true
	register('mlc_waive', mlc_waive, 'no-writes')
	register('mlc_end_waiver', mlc_end_waiver, 'no-writes')
	register('mlc_want_applying', mlc_want_applying, 'no-writes')
end
