
-- ======================================================================
-- Write-back: what Redis knows of column types and merge rules.
--
-- A kind stands for some of PostgreSQL's types (writeback/buffer/describe.c), and has:
--
--	 parse(text, column)  the operand in its one spelling, or nil if it is bad
--	 less(a, b)			  the order, if Redis can know it
--	 add(a, b)			  the sum, likewise
--	 print(value, column) the value in a row's JSON, or nil if that is not certain
--
-- Operands that cannot be combined here are all kept, for PostgreSQL to combine.
-- ======================================================================

merging.column = (function()
	local decimal, json = merging.decimal, merging.json
	local KINDS = {}
	local MAX_JOINED = 2048		-- bytes of JSON that a read parses and sorts for a column

	-- ---------- numbers ----------

	-- The column's size is the first positive number that it cannot hold.
	local function in_range(value, column)
		return value and (column.size == '' or decimal.less(value, column.size) and
			not decimal.less(value, '-' .. column.size)) and value or nil
	end

	-- Each operand is rounded, as in writeback/merge/value.c.
	local function parse_number(text, column)
		local value = decimal.parse(text)
		return in_range(value and column.scale and decimal.round(value, column.scale) or value, column)
	end

	KINDS.integer = {less = decimal.less, print = in_range}

	function KINDS.integer.parse(text, column)
		if #text < #column.size and find(text, '^%-?[1-9]%d*$') then
			return text
		end
		local value = parse_number(text, column)
		return value and decimal.rescale(value, 0)
	end

	function KINDS.integer.add(a, b)
		return #a < 10 and #b < 10 and format('%d', a + b) or decimal.add(a, b)
	end

	KINDS.numeric = {parse = parse_number, less = decimal.less, add = decimal.add}

	function KINDS.numeric.print(value, column)
		return in_range(not column.scale and value or decimal.rescale(value, column.scale), column)
	end

	KINDS.number = {parse = parse_number, less = decimal.less, add = decimal.add}

	-- ---------- times ----------

	local function days_in(year, month)
		if month == 2 then
			return year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0) and 29 or 28
		end
		return (month == 4 or month == 6 or month == 9 or month == 11) and 30 or 31
	end

	-- The date, moved by a day at most; nil if there is no such date.
	local function move_date(text, days)
		local year, month, day = match(text, '^(%d%d%d%d)%-(%d%d)%-(%d%d)$')
		year, month, day = tonumber(year), tonumber(month), tonumber(day)
		if not year or month < 1 or month > 12 or day < 1 or day > days_in(year, month) then
			return nil
		end
		day = day + days
		if day < 1 or day > days_in(year, month) then
			year, month = year + math.floor((month + days - 1) / 12), (month + days - 1) % 12 + 1
			day = day < 1 and days_in(year, month) or 1
		end
		return year >= 1 and year <= 9999 and format('%04d-%02d-%02d', year, month, day) or nil
	end

	local function zone_minutes(text)
		if text == '' or text == 'Z' or text == 'UTC' then
			return 0
		end
		local sign, hours, minutes = match(#text == 3 and text .. '00' or text, '^([+-])(%d%d):?([0-5]%d)$')
		return sign and hours + 0 < 16 and (sign .. '1') * (hours * 60 + minutes) or nil
	end

	-- Only a column with a time zone heeds the operand's, as in PostgreSQL.
	local function parse_time(text, column)
		local date, hour, minute, seconds, zone = match(#text == 10 and text .. ' 00:00' or text,
			'^(..........)[T ](%d%d):([0-5]%d)([:.%d]*) ?(.*)$')
		local offset = date and #text <= 40 and hour + 0 < 24 and zone_minutes(zone)
		if not offset then
			return nil
		end
		seconds = seconds == '' and ':00' or match(seconds, '^:[0-5]%d$') or
			match(seconds, '^(:[0-5]%d)%.0+$') or match(seconds, '^(:[0-5]%d%.%d-)0*$')
		local minutes = hour * 60 + minute - (column.kind.zone == '' and 0 or offset)
		date = move_date(date, math.floor(minutes / 1440))
		return date and seconds and format('%sT%02d:%02d%s%s', date, math.floor(minutes / 60) % 24,
			minutes % 60, seconds, column.kind.zone)
	end

	local function print_time(value, column)
		return #(match(value, '%.(%d*)') or '') <= column.scale and json.quote(value) or nil
	end

	-- Lua's own comparison depends on the locale of Redis.
	local function less_bytes(a, b)
		for i = 1, math.min(#a, #b) do
			if byte(a, i) ~= byte(b, i) then
				return byte(a, i) < byte(b, i)
			end
		end
		return #a < #b
	end

	KINDS.timestamp = {parse = parse_time, less = less_bytes, print = print_time, zone = ''}
	KINDS.timestamptz = {parse = parse_time, less = less_bytes, print = print_time, zone = '+00:00'}
	KINDS.date = {less = less_bytes, print = json.quote, zone = ''}

	function KINDS.date.parse(text, column)
		return parse_time(text, column) and sub(text, 1, 10)
	end

	-- ---------- text and the rest ----------

	local function as_it_is(value)
		return value
	end

	-- Blanks beyond the column's length are cut off, as in PostgreSQL.
	local function parse_text(text, column)
		local excess = column.size ~= '' and #string.gsub(text, '[\128-\191]', '') - tonumber(column.size) or 0
		if excess > 0 then
			text = not find(text, '[^ ]', -excess) and sub(text, 1, -excess - 1)
		end
		return text and not find(text, '%z') and keyspace.is_utf8(text) and text or nil
	end

	local TRUTHS = {t = 'true', ['true'] = 'true', yes = 'true', on = 'true', ['1'] = 'true',
		f = 'false', ['false'] = 'false', no = 'false', off = 'false', ['0'] = 'false'}

	KINDS.other = {parse = parse_text}
	KINDS.text = {parse = parse_text, print = json.quote}
	KINDS.boolean = {less = less_bytes, print = as_it_is}
	KINDS.uuid = {less = less_bytes, print = json.quote}
	KINDS.json = {print = as_it_is}

	function KINDS.boolean.parse(text)
		return TRUTHS[string.lower(text)]
	end

	function KINDS.uuid.parse(text)
		local digits = string.gsub(string.lower(text), '%-', '')
		return #digits == 32 and not find(digits, '%X') and
			concat({match(digits, '(........)(....)(....)(....)(.*)')}, '-') or nil
	end

	function KINDS.json.parse(text, column)
		return parse_text(text, column) and json.is_valid(text) and
			(column.how ~= 'union' or find(text, '^%s*[{[]')) and text or nil
	end

	-- The value that a piece of JSON stands for; nil if the column does not take it.
	local function from_json(item, column)
		local fine, text = true, item
		if sub(item, 1, 1) == '"' then
			fine, text = pcall(cjson.decode, item)
		end
		return fine and column.kind.parse(text, column) or nil
	end

	local function to_json(value, column)
		return value and column.kind.print and column.kind.print(value, column)
	end

	-- ---------- arrays and objects ----------

	local ANY_SIZE = {size = ''}

	local function is_scalar(item)
		return item ~= 'null' and not find(item, '^[{[]')
	end

	-- A literal like {a,b} is left for PostgreSQL to judge.
	local function parse_array(text, column)
		if not parse_text(text, ANY_SIZE) then
			return nil
		elseif not json.is_valid(text) or text == '{}' then
			return match(text, '^{.*}$')
		end
		local items = json.split(text, '[')
		for _, item in ipairs(items or {}) do
			if is_scalar(item) and not from_json(item, column) then
				return nil
			end
		end
		return items and text
	end

	-- The elements of JSON arrays in one; sorted and distinct for a union.
	local function join_arrays(arrays, column)
		local list, values = {}, {}
		for _, array in ipairs(arrays) do
			local items = json.split(array, '[')
			if not items then
				return nil
			end
			for _, item in ipairs(items) do
				local value = is_scalar(item) and from_json(item, column)
				item = to_json(value, column)
				if not item then
					return nil
				elseif not values[item] or column.how ~= 'union' then
					list[#list + 1], values[item] = item, value
				end
			end
		end
		if column.how == 'union' then
			local less = column.kind.less or less_bytes
			table.sort(list, function(a, b) return less(values[a], values[b]) end)
			for i = 2, #list do
				if not less(values[list[i - 1]], values[list[i]]) then
					return nil		-- 1.0 and 1.00: PostgreSQL keeps either
				end
			end
		end
		return '[' .. concat(list, ',') .. ']'
	end

	-- Two values for one member are left for PostgreSQL to choose from.
	local function join_objects(objects)
		local names, values = {}, {}
		for _, object in ipairs(objects) do
			local items = json.is_valid(object) and json.split(object, '{')
			if not items then
				return nil
			end
			for i = 1, #items, 2 do
				local name = cjson.decode(items[i])
				if not values[name] then
					names[#names + 1], values[name] = name, items[i + 1]
				elseif values[name] ~= items[i + 1] then
					return nil
				end
			end
		end
		table.sort(names, function(a, b) return #a < #b or #a == #b and less_bytes(a, b) end)
		for i, name in ipairs(names) do
			names[i] = json.quote(name) .. ': ' .. values[name]
		end
		return '{' .. concat(names, ', ') .. '}'
	end

	-- ---------- columns ----------

	-- The JSON of a column after the operands are merged into old, which is JSON
	-- too.  nil where only PostgreSQL can tell.
	local function show(column, old, operands)
		local value = operands[#operands]
		if column.how == 'union' and #old + #concat(operands) > MAX_JOINED or
			column.array and #value > MAX_JOINED then
			return nil
		elseif column.how == 'last' and column.array then
			return join_arrays({value}, column)
		elseif column.how == 'last' then
			return to_json(value, column)
		elseif column.how == 'union' then
			operands[#operands + 1] = old ~= 'null' and old or nil
			return (column.array and join_arrays or join_objects)(operands, column)
		elseif not column.combine then
			return nil
		end
		for i = 1, #operands - 1 do
			value = column.combine(operands[i], value)
		end
		if old ~= 'null' then
			old = from_json(old, column)
			value = old and column.combine(old, value)
		end
		return to_json(value, column)
	end

	local function combiner(how, kind)
		local less = kind.less
		if how == 'greatest' then
			return less and function(a, b) return less(a, b) and b or a end
		elseif how == 'least' then
			return less and function(a, b) return less(b, a) and b or a end
		end
		return how == 'sum' and kind.add
	end

	-- Makes a column.  The name of its kind ends in "[]" for an array.
	return function(name, how, kind_name, size, scale)
		local element = match(kind_name, '^(.*)%[%]$')
		local kind = KINDS[element or kind_name] or arg_error('unknown kind of column')
		return {
			name = name, how = how, kind = kind, kind_name = kind_name, array = element ~= nil,
			size = size, scale = tonumber(scale), show = show,
			parse = element and parse_array or kind.parse,
			combine = not element and combiner(how, kind)
		}
	end
end)()
