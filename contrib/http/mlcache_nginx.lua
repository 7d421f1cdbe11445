-- Gives nginx's proxy cache surrogate keys that mlcache can purge; see docs/http.md.
--
-- A purge removes no file.  It advances a clock, and notes the time under a hash
-- of each key.  A page is cached under an edition, which remembers the clock from
-- before the page was fetched, and is served while none of its keys is newer.  So
-- a purge also reaches a page that is being fetched.  A page whose edition is
-- forgotten, by eviction or a restart, is fetched again.
--
-- Many keys share a hash.  So a key that a page names gets its own copy of the
-- time, which only a purge of that very key removes.
--
-- Editions and copies hold only beside the clock that they were read from, and a
-- reload can replace either dictionary alone.  So both hold the same random epoch,
-- with which the names of editions and copies begin.  Where the two differ, a new
-- epoch begins.  A worker from before the reload thus ends the new workers' epoch
-- when it takes a purge that they cannot see.
--
-- A request shares its variables with its subrequests, so each of them overwrites
-- $page.  The header filter therefore gives $page to whoever needs it next: the main
-- request after auth_request, or a background update, which runs no cache_key().

local pages = assert(ngx.shared.mlcache_pages, "lua_shared_dict mlcache_pages is missing")
local purges = assert(ngx.shared.mlcache_purges, "lua_shared_dict mlcache_purges is missing")

-- A place takes 128 bytes, so the dictionary never fills and evicts nothing.
local PLACES = math.floor(purges:capacity() / 256)
local KEY = "[^%s,]+"
local ARGUMENT = "[^&?]+"   -- A rewrite may put a whole URL among the arguments.
local COPY = "\0"   -- In "pages", this, the epoch and a key name its copy of the time.
local LOCK = "\1"   -- This and a page name the lock of its entry.
local EPOCH = "\2"  -- In both dictionaries, this names the epoch.
local ENTRY = "^(%x+) (%d+) (.*)$"  -- edition, clock, keys
local MOST_KEYS = 32768     -- bytes
local FROM_CACHE = {HIT = true, STALE = true, UPDATING = true}  -- $upstream_cache_status
local HEADERS = {
    {"Surrogate-Key", "upstream_http_surrogate_key"},
    {"Cache-Tag", "upstream_http_cache_tag"},
    {"xkey", "upstream_http_xkey"},
}

local M = {}

local names_made = 0

-- $request_id alone would repeat in subrequests, if the configuration uses it too.
local function new_name()
    names_made = names_made + 1
    return ngx.md5(ngx.var.request_id .. names_made)
end

local function epoch()
    local name = purges:get(EPOCH)
    if not name or name ~= pages:get(EPOCH) then
        name = new_name():sub(1, 12)
        assert(purges:safe_set(EPOCH, name))
        pages:set(EPOCH, name)
    end
    return name
end

local function clock()
    return purges:get("clock") or 0
end

local function place_of(key)
    return ngx.crc32_long(key) % PLACES
end

-- Returns a time after which the key has not been purged.
local function purged_at(copies, key)
    local time = pages:get(copies .. key)
    if time then
        return time
    end
    local place = place_of(key)
    time = purges:get(place) or 0
    pages:add(copies .. key, time)

    -- A purge in between has not found the copy.
    local again = purges:get(place) or 0
    if again ~= time then
        pages:delete(copies .. key)
    end
    return again
end

local function watch(keys)
    local copies = COPY .. epoch()
    for key in keys:gmatch(KEY) do
        purged_at(copies, key)
    end
end

local function is_purged(copies, keys, since)
    for key in keys:gmatch(KEY) do
        if purged_at(copies, key) > since then
            return true
        end
    end
    return keys:find(KEY) and (purges:get("all") or 0) > since
end

-- The variable has a header that proxy_hide_header hides, but before nginx 1.23
-- only its first line.
local function keys_of_response()
    local keys = {}
    for _, header in ipairs(HEADERS) do
        local value = ngx.header[header[1]] or ngx.var[header[2]]
        keys[#keys + 1] = type(value) == "table" and table.concat(value, " ") or value
    end
    return table.concat(keys, " ")
end

-- Tells our own request for keys from that of a cache in front.
local function own_mark()
    return ngx.worker.pid() .. "." .. ngx.var.connection
end

local function has_cache_in_front()
    local var = ngx.var
    return (var.http_mlcache_keys or own_mark()) ~= own_mark() or var.http_x_varnish or
        var.http_x_vinyl or var.http_cdn_loop or var.http_fastly_ff or var.http_x_amz_cf_id
end

-- ngx.ctx is not shared with subrequests, and an internal redirect empties it.  But
-- each of its tables lives as long as the main request, and so keeps the entry here.
local families = setmetatable({}, {__mode = "v"})

-- Returns what a main request and its subrequests know of each other:
--   passes    how many locations have called cache_key() for the main request
--   main      what it has asked for in the last of them
--   answered  whether its response has begun
--   last      what was asked for last, until $page is given back
--   updating  the edition for which a background update may be about to start
--   served    by target(), what was asked for and has got its response
local function own_family()
    local id = ngx.var.connection .. " " .. ngx.var.connection_requests
    local family = families[id] or {passes = 0, served = {}}
    families[id], ngx.ctx.mlcache_family = family, family
    return family
end

local function target()
    return ngx.var.uri .. "\n" .. (ngx.var.args or "")
end

-- The site's key says which of the visitor's own arguments count, so they are left out.
local function redirected_to()
    local own, to = {}, {ngx.var.uri .. "\n"}
    for argument in (ngx.var.request_uri:match("%?(.+)") or ""):gmatch(ARGUMENT) do
        own[argument] = true
    end
    for argument in (ngx.var.args or ""):gmatch(ARGUMENT) do
        if not own[argument] then
            to[#to + 1] = argument
        end
    end
    return table.concat(to, "&")
end

-- In a fragment of SSI, $request_uri is that of the page around it.
local function fragment_of(page)
    local first, last = page:find(ngx.var.request_uri, 1, true)
    local rest = first and page:sub(1, first - 1) .. page:sub(last + 1) or page
    return rest .. "\n" .. target()
end

-- A site that has given the variable another name has no $page to set.
local function set_page(edition)
    if ngx.var.page then
        ngx.var.page = edition
    end
end

-- The update is queued behind this subrequest, and must find its own $page.
local function let_update_start(family)
    if family.updating and ngx.get_phase() == "rewrite" then
        set_page(family.updating)
        ngx.sleep(0.001)
        family.updating = nil
    end
end

-- Returns the value for $page.  "page" is what proxy_cache_key would be without mlcache.
-- A variable that is set later, as by auth_request_set, belongs in proxy_cache_key itself.
function M.cache_key(page)
    local family = own_family()
    if ngx.is_subrequest then
        let_update_start(family)

        -- Before the response, as in auth_request, the answer may depend on the visitor's URL.
        page = family.answered and fragment_of(page) or page .. "\n" .. target()
    else
        family.passes = family.passes + 1

        -- error_page and try_files lead elsewhere, and leave $request_uri as it was.
        if ngx.req.is_internal() then
            page = page .. "\n" .. family.passes .. redirected_to()
        end
        if not ngx.var.http_mlcache_keys then
            ngx.req.set_header("Mlcache-Keys", own_mark())
        end
    end
    local current = epoch()
    page = current .. page
    local edition, since, keys = (pages:get(page) or ""):match(ENTRY)
    if not edition or is_purged(COPY .. current, keys, tonumber(since)) then
        edition, since, keys = new_name(), clock(), nil
    end
    local asked = {page = page, edition = edition, since = since, keys = keys,
                   upstreams = ngx.var.upstream_addr}
    ngx.ctx.mlcache, family.last = asked, asked
    if not ngx.is_subrequest then
        family.main = asked
    end
    return edition
end

local function missing_from(known, keys)
    local seen, missing = {}, {}
    for key in known:gmatch(KEY) do
        seen[key] = true
    end
    for key in keys:gmatch(KEY) do
        missing[#missing + 1] = not seen[key] and key or nil
    end
    return table.concat(missing, " ")
end

-- The variants, slices and refreshes of a page share its edition, which has the
-- keys of them all.  Where that cannot be noted, the edition ends.
local function add_keys(asked, keys)
    if keys == asked.keys or missing_from(asked.keys or "", keys) == "" then
        return
    end
    if not pages:add(LOCK .. asked.page, true, 1) then
        return pages:delete(asked.page)
    end
    local entry = pages:get(asked.page) or ""
    local edition, _, known = entry:match(ENTRY)
    if edition == asked.edition and #known > MOST_KEYS then
        pages:delete(asked.page)
    elseif edition == asked.edition then
        local missing = missing_from(known, keys)
        watch(missing)
        pages:set(asked.page, missing == "" and entry or entry .. " " .. missing)
    end
    pages:delete(LOCK .. asked.page)
end

local function remember(asked, keys)
    -- A subrequest cannot add a header, so a Varnish behind may have hidden the keys.
    local var = ngx.var
    if keys == "" and not var.http_mlcache_keys and
        (var.upstream_http_x_varnish or var.upstream_http_x_vinyl) then
        return
    end
    if asked.keys ~= nil then
        add_keys(asked, keys)
    elseif not asked.ended then
        watch(keys)
        pages:set(asked.page, string.format("%s %d %s", asked.edition, asked.since, keys))
    end
end

local function end_edition(asked)
    asked.ended = true
    pages:delete(asked.page)
end

-- The main request has its response.  If $page was not given back to it, it may
-- have used the value of a subrequest.
local function check_page(family, status)
    if family.last and family.last ~= family.main then
        end_edition(family.last)
    end
    if ngx.var.page == "" and FROM_CACHE[status] then
        error("mlcache: a subrequest has emptied $page; move 'set $page' into the location")
    end
end

-- Can a background update follow this response, and does it need $page?
local function may_update(family, asked, status)
    if not asked or status ~= "STALE" then
        return false
    end
    -- The upstream was asked just now, and has failed.
    if ngx.var.upstream_addr ~= asked.upstreams then
        return false
    end
    -- A subrequest with a variable of its own has left $page to the main request.
    local main = family.main
    return not (main and main ~= asked and family.last == asked and ngx.var.page == main.edition)
end

-- "updated" is what this request has asked for, if a background update may follow.
local function pass_page_on(family, updated)
    local main_waits = family.main and not family.answered
    if updated and main_waits then
        -- Both come next and cannot share $page, so neither is served again.
        end_edition(updated)
        family.updating = new_name()
    elseif updated then
        family.updating = updated.edition
    end
    local edition = family.updating or family.main and family.main.edition
    if edition then
        set_page(edition)
        family.last = nil
    end
end

-- The header filter: remembers the keys of an edition, and hides them from visitors.
function M.remember()
    local family, asked, status = own_family(), ngx.ctx.mlcache, ngx.var.upstream_cache_status
    if not ngx.is_subrequest then
        family.answered = true
    end
    if asked and status then
        if not ngx.is_subrequest then
            check_page(family, status)
        end
        remember(asked, keys_of_response())
        family.served[target()] = asked
    elseif status and family.served[target()] then
        -- This is a background update or a slice.
        add_keys(family.served[target()], keys_of_response())
    end
    pass_page_on(family, may_update(family, asked, status) and asked)
    local shown = has_cache_in_front()
    for _, header in ipairs(HEADERS) do
        if not shown then
            ngx.header[header[1]] = nil
        elseif not ngx.header[header[1]] then
            ngx.header[header[1]] = ngx.var[header[2]]
        end
    end
end

-- A proxy has its own address, so "allow" lets its visitors pass.  Without a
-- secret a purge must show that it came through none: proxies replace the header
-- Connection, or add one that names the visitor.
local function refusal(secret)
    local var = ngx.var
    if secret and secret ~= "" then
        return var.http_authorization ~= "Bearer " .. secret and "the secret is wrong"
    end
    return (var.http_connection ~= "mlcache-direct" or var.http_x_forwarded_for or
            var.http_forwarded or var.http_x_real_ip or var.http_via) and
        "a purge that comes through a proxy needs a secret"
end

local function note_time(place)
    -- Another worker may have noted a later time in between.
    repeat
        local now = clock()
        assert(purges:safe_set(place, now))
    until clock() == now
end

-- The handler of the location that mlcache calls.  "secret" is the password of
-- the server's user mapping.
function M.purge(secret)
    if ngx.var.request_method ~= "PURGE" then
        return ngx.exit(ngx.HTTP_NOT_ALLOWED)
    end
    local refused = refusal(secret)
    if refused then
        ngx.status = ngx.HTTP_FORBIDDEN
        return ngx.say("mlcache: ", refused)
    end
    local copies = COPY .. epoch()
    assert(purges:incr("clock", 1, 0))
    if ngx.var.http_xkey_purge_all then
        note_time("all")
    end
    for key in (ngx.var.http_xkey_purge or ""):gmatch(KEY) do
        note_time(place_of(key))
        pages:delete(copies .. key)
    end
    ngx.say("mlcache: purged")
end

return M
