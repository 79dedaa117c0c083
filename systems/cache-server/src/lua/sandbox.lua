-- Builds the globals of scripts. Returns them, and the function that runs a script.
local host, cjson, bit, seed = ...
math.randomseed(seed)

-- How many bytes `loadstring` compiles at a time.
local PIECE = 1024

local visible, is_readonly, shown_by = {}, {}, {}

local function refuse_change()
    error("Attempt to modify a readonly table", 2)
end

-- What scripts get when they ask for the metatable of a library.
local locked = setmetatable({}, {__newindex = refuse_change, __metatable = false})
is_readonly[locked] = true

-- An empty table that shows another one.
local function readonly(shown)
    local view = setmetatable({}, {__index = shown, __newindex = refuse_change, __metatable = locked})
    is_readonly[view], shown_by[view] = true, shown
    return view
end

-- For functions that change a table without asking its metatable.
local function unless_readonly(change)
    return function(changed, ...)
        if is_readonly[changed] then refuse_change() end
        return change(changed, ...)
    end
end

-- Every way to catch an error leads through here. `convert` raises it again if the script was killed.
local function after_catch(convert, ok, ...)
    if ok then return ok, ... end
    return ok, convert((...))
end

local globals = readonly(visible)
for name in ("_VERSION assert error gcinfo getmetatable ipairs rawequal select tonumber tostring type"):gmatch("%S+") do
    visible[name] = _G[name]
end
visible._G = globals
visible.rawset = unless_readonly(rawset)
visible.setmetatable = unless_readonly(setmetatable)
table.insert = unless_readonly(table.insert)
getmetatable("").__metatable = false

-- These do not ask the metatable, so they look at what a read-only table shows.
function visible.rawget(from, key)
    return rawget(shown_by[from] or from, key)
end

function visible.next(of, key)
    return next(shown_by[of] or of, key)
end

function visible.pairs(of)
    if shown_by[of] then return visible.next, of, nil end
    return pairs(of)
end

-- Options that would change the collector for later scripts do nothing.
function visible.collectgarbage(option)
    return (option == nil or option == "collect" or option == "count") and collectgarbage(option or "collect") or 0
end

function visible.pcall(...)
    return after_catch(host.caught, pcall(...))
end

-- The handler of the real one could not be interrupted.
function visible.xpcall(body, handler)
    local function handle(ok, ...)
        if ok then return ok, ... end
        return ok, (handler(...))
    end
    return handle(after_catch(host.raised, pcall(body)))
end

local resume = coroutine.resume
function coroutine.resume(...)
    return after_catch(host.raised, resume(...))
end

-- Lua 5.1 trusts bytecode, and the range of `unpack`. The compiler gets the text in pieces, so that it can be interrupted.
function visible.loadstring(text, name)
    if string.byte(text) == 27 then return nil, "attempt to load a binary chunk" end
    local read = 0
    local function next_piece()
        read = read + PIECE
        return string.sub(text, read - PIECE + 1, read)
    end
    local loaded, why = after_catch(host.caught, load(next_piece, name or text))
    return loaded and setfenv(loaded, globals), why
end

function visible.load(read, name)
    local pieces = {}
    for piece in read do
        if piece == "" then break end
        pieces[#pieces + 1] = piece
    end
    return visible.loadstring(table.concat(pieces), name or "=(load)")
end

function visible.unpack(list, first, last)
    first, last = first or 1, last or #list
    if not (math.abs(first) < 2^30 and math.abs(last) < 2^30) then error("too many results to unpack", 2) end
    return unpack(list, first, last)
end

local redis = {
    call = host.call, pcall = host.pcall, sha1hex = host.sha1hex, setresp = host.setresp,
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    -- As the server reports in INFO.
    REDIS_VERSION = "7.4.0", REDIS_VERSION_NUM = 0x070400,
}
local WRONG_ARGUMENTS = "ERR wrong number or type of arguments"

function redis.status_reply(text)
    return type(text) == "string" and {ok = text} or {err = WRONG_ARGUMENTS}
end

-- The first of several words is the code.
function redis.error_reply(text)
    text = type(text) == "string" and text:gsub("^%-", "") or WRONG_ARGUMENTS
    return {err = text:find(" ") and text or "ERR " .. text}
end

function redis.log(level, ...)
    if select("#", ...) == 0 then error("redis.log() requires two arguments or more.", 2) end
    local words = {}
    for index = 1, select("#", ...) do
        local word = select(index, ...)
        if type(word) == "string" or type(word) == "number" then words[#words + 1] = word end
    end
    if level >= redis.LOG_NOTICE then host.log(table.concat(words, " ")) end
end

-- Copies always get the effects.
function redis.replicate_commands()
    return true
end

-- Copies get the effects whatever the flags are, or a failover would change the data.
function redis.set_repl(flags)
    flags = tonumber(flags)
    if not (flags and flags >= redis.REPL_NONE and flags <= redis.REPL_ALL) then
        error("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.", 2)
    end
end

function redis.acl_check_cmd(...)
    local is_allowed = host.is_allowed(...)
    if is_allowed == nil then
        error("Invalid command passed to redis.acl_check_cmd()", 2)
    end
    return is_allowed
end

-- As in Redis while no debugger is attached.
function redis.breakpoint()
    return false
end

function redis.debug() end

local os = {clock = host.clock}

for name, library in pairs({bit = bit, cjson = cjson, coroutine = coroutine, math = math, os = os, redis = redis, string = string, table = table}) do
    visible[name] = readonly(library)
end
setmetatable(visible, {__index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})

local failed = host.failed
return globals, function(script, keys, arguments)
    visible.KEYS, visible.ARGV = keys, arguments
    local ok, result = xpcall(script, failed)
    visible.KEYS, visible.ARGV = false, false
    return ok, result
end
