
-- ======================================================================
-- Write-back: showing an entry with the changes that it does not hold yet.
--
-- An entry is always a committed row, and its versions say which batches are in
-- it.  The commit of a batch ends after the version "from" and no later than
-- "to".  An entry that is no older than "to" holds the batch, and one that is no
-- newer than "from" does not.  In between nobody knows, and the reader is sent
-- to PostgreSQL.  So it is if a change of the key waits in the queue there, or if
-- the work would hold up Redis.
-- ======================================================================

merging.serve = (function()
	local batch, json = merging.batch, merging.json
	local MAX_BATCHES = 32		-- past these, a read is left to PostgreSQL
	local MAX_OPERANDS = 200
	local MAX_OPERAND_BYTES = 16 * 1024
	local MAX_ENTRY_BYTES = 128 * 1024
	local MAX_STEPS = 4000		-- of json.split()

	-- The batches that have the key and may be missing from what is no older than
	-- lo, oldest first.  nil if they are too many to look through.
	local function batches_after(buffer, key, lo)
		local list = {batch.has(buffer.open, key) and buffer.open or nil}
		for i = buffer.last, buffer.first, -1 do
			local sealed = buffer.sealed[i]
			if sealed.to and not before(lo, sealed.to) then
				break
			elseif buffer.last - i >= MAX_BATCHES then
				return nil
			elseif batch.has(sealed, key) then
				table.insert(list, 1, sealed)
			end
		end
		return list
	end

	-- The operands by column, if all are sure to be later than an entry with this hi.
	local function gather(batches, columns, key, hi)
		local operands, sure, bytes = {}, true, 0
		local function add(column, operand, _, version)
			local list = operands[column] or {}
			operands[column], list[#list + 1] = list, operand
			sure = sure and not (version and before(version, hi))
			bytes = bytes + #operand
			return bytes > MAX_OPERAND_BYTES
		end
		for _, which in ipairs(batches) do
			if which.inherited or which.from and before(which.from, hi) or
				not batch.read(which, columns, key, MAX_OPERANDS, add) then
				return nil
			end
		end
		return sure and operands
	end

	local function merge_into(payload, columns, operands)
		local items, members, by_name = #payload <= MAX_ENTRY_BYTES and json.split(payload, '{', MAX_STEPS), {}, {}
		if not items then
			return nil
		end
		for _, column in ipairs(columns) do
			if operands[column] then
				by_name[json.quote(column.name)] = column
			end
		end
		for i = 1, #items, 2 do
			local column, value = by_name[items[i]], items[i + 1]
			if column then
				value = column:show(value, operands[column])
			end
			if not value then
				return nil
			end
			members[#members + 1] = items[i] .. ':' .. value
		end
		return '{' .. concat(members, ',') .. '}'
	end

	-- Brings a hit up to date.  False: that cannot be done here.
	local function update(buffer, columns, key, answer)
		local lo, hi, applied = unpack(answer, answer[1] == 'hit' and 3 or 2)
		local batches = batches_after(buffer, key, latest(lo, applied))
		if buffer.waiting[key] then
			return false
		elseif not batches or #batches == 0 then
			return batches ~= nil
		end
		local operands = answer[1] == 'hit' and gather(batches, columns, key, hi)
		answer[2] = operands and merge_into(answer[2], columns, operands)
		return answer[2]
	end

	-- What a reader is told in place of an answer; "instead" where a hit is of no use.
	local function amend(buffer, columns, key, answer, instead)
		if answer[1] == 'busy' then
			return answer		-- a third element would be taken for a stale copy
		elseif (answer[1] == 'hit' or answer[1] == 'absent') and
			not update(buffer, columns, key, answer) then
			answer = {instead}
		end
		answer[#answer + 1] = 'merging'
		return answer
	end

	local function is_on_its_way(buffer, key, applied)
		local batches = batches_after(buffer, key, applied)
		return buffer.waiting[key] or not batches or batches[1] and batches[1] ~= buffer.open
	end

	-- Any number of keys; ns -> {writer, then for each operand: the key's position,
	-- batch, column, operand, stamp}, or {} without a buffer.  It leaves out the
	-- batches that are committed, but names their keys with the batch 0 as long as
	-- caches may lack them.  An operand without a stamp gets that of its key.
	local function mlc_pending(keys, args)
		need_args(args, 1, 1)
		local buffer = buffers[args[1]]
		local _, applied = get_state(args[1])
		local list = {buffer and buffer.writer}
		local function add(...)
			for _, item in ipairs({...}) do
				list[#list + 1] = item
			end
		end
		for i, key in ipairs(buffer and keys or {}) do
			local columns = batch.columns_of(buffer, key)
			local batches = columns and applied and batches_after(buffer, key, applied)
			if columns and (not batches or #batches > 0) then
				add(i, 0, '', '', '0')
				for at = buffer.next, buffer.last + 1 do
					local which = buffer.sealed[at] or buffer.open
					local first = batch.has(which, key)
					batch.read(which, columns, key, math.huge, function(column, operand, stamp)
						add(i, which.number, column.name, operand, stamp or first)
					end)
				end
			end
		end
		return list
	end

	keyspace.pending = mlc_pending		-- for across.lua
	register('mlc_pending', mlc_pending, 'no-writes')

	-- Gives a buffer the functions that the rest of the library calls.
	return function(buffer)
		function buffer.gives(key)
			return batch.columns_of(buffer, key) ~= nil
		end

		-- Stands in for look(), which plain() calls.
		function buffer.look(key, text, applied, plain)
			if not (text and byte(text) ~= BAR) and is_on_its_way(buffer, key, applied) then
				return {'quarantined', 'merging'}
			end
			return amend(buffer, batch.columns_of(buffer, key), key, plain(), 'quarantined')
		end

		function buffer.peek(key, answer)
			local columns = batch.columns_of(buffer, key)
			if columns and answer[1] == 'hit' then
				answer[6] = answer[6] or ''
			end
			return columns and amend(buffer, columns, key, answer, 'miss') or answer
		end
	end
end)()
