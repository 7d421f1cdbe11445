
-- ======================================================================
-- Notices a plain SET over an entry that is ahead of the relay.
--
-- After a strong commit, a write-through or a fill makes an entry that the relay leaves
-- alone when it delivers that commit.  A plain SET of an old row changes no guard, so the
-- relay compares the entry with a digest of what was stored.
--
-- Digests are kept in memory, since released clients know the form of a guard.  There are
-- two generations of bounded size.  An entry whose digest is lost counts as untouched.
-- ======================================================================

do
	local GENERATION_BYTES = 2 * 1024 * 1024
	local NOTE_BYTES = 200			-- beside the key
	local VERSIONS_LEN = 24 + 1 + 24
	local young, old, young_bytes = {}, {}, 0

	local function digest(payload)
		return payload and redis.sha1hex(payload) or ''
	end

	-- versions is "lo|hi", as the guard begins.  payload is false where there is no row.
	function keyspace.note_digest(key, versions, payload)
		if young_bytes > GENERATION_BYTES then
			young, old, young_bytes = {}, young, 0
		end
		young[key] = versions .. digest(payload)
		young_bytes = young_bytes + NOTE_BYTES + #key
	end

	-- Does the guard's text vouch for this version, while the key holds another value
	-- than was stored with it?  The last commit that the guard covers takes the digest away.
	function keyspace.is_overwritten(key, text, version)
		local note = young[key] or old[key]
		if not note then
			return false
		end
		local lo = sub(note, 1, 24)
		if not before(version, lo) then
			young[key], old[key] = nil, nil
		end
		if before(lo, version) or sub(note, 1, VERSIONS_LEN) ~= sub(text, 1, VERSIONS_LEN) then
			return false
		end
		return digest(redis.pcall('MGET', key)[1]) ~= sub(note, VERSIONS_LEN + 1)
	end
end
