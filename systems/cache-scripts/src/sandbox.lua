-- Builds the globals of scripts. Returns them, and the function that runs a script.
local host, cjson, bit, seed = ...
math.randomseed(seed)

local visible, is_readonly = {}, {}

local function refuse_change()
    error("Attempt to modify a readonly table", 2)
end

-- What scripts get when they ask for the metatable of a library.
local locked = setmetatable({}, {__newindex = refuse_change, __metatable = false})
is_readonly[locked] = true

-- An empty table that shows another one.
local function readonly(shown)
    local view = setmetatable({}, {__index = shown, __newindex = refuse_change, __metatable = locked})
    is_readonly[view] = true
    return view
end

-- For functions that change a table without asking its metatable.
local function unless_readonly(change)
    return function(changed, ...)
        if is_readonly[changed] then refuse_change() end
        return change(changed, ...)
    end
end

-- Every way to catch an error leads through here, so a script that was killed cannot go on.
local function after_catch(ok, ...)
    if ok then return ok, ... end
    return ok, host.caught((...))
end

local globals = readonly(visible)
for name in ("_VERSION assert error getmetatable ipairs next pairs rawequal rawget select tonumber tostring type"):gmatch("%S+") do
    visible[name] = _G[name]
end
visible._G = globals
visible.rawset = unless_readonly(rawset)
visible.setmetatable = unless_readonly(setmetatable)
table.insert = unless_readonly(table.insert)
getmetatable("").__metatable = false

-- Options that would change the collector for later scripts do nothing.
function visible.collectgarbage(option)
    return (option == nil or option == "collect" or option == "count") and collectgarbage(option or "collect") or 0
end

function visible.pcall(...)
    return after_catch(pcall(...))
end

-- The handler of the real one could not be interrupted.
function visible.xpcall(body, handler)
    local function handle(ok, ...)
        if ok then return ok, ... end
        return ok, (handler(...))
    end
    return handle(visible.pcall(body))
end

local resume = coroutine.resume
function coroutine.resume(...)
    return after_catch(resume(...))
end

-- Lua 5.1 trusts bytecode, the range of `unpack`, and that a pattern fits the stack of C.
function visible.loadstring(text, name)
    if string.byte(text) == 27 then return nil, "attempt to load a binary chunk" end
    local loaded, why = loadstring(text, name)
    return loaded and setfenv(loaded, globals), why
end

function visible.unpack(list, first, last)
    first, last = first or 1, last or #list
    if not (math.abs(first) < 2^30 and math.abs(last) < 2^30) then error("too many results to unpack", 2) end
    return unpack(list, first, last)
end

for _, name in ipairs({"find", "gfind", "gmatch", "gsub", "match"}) do
    local search = string[name]
    string[name] = search and function(text, pattern, ...)
        if string.len(pattern) > 4096 and not (name == "find" and select(2, ...)) then error("pattern too complex", 2) end
        return search(text, pattern, ...)
    end
end

local redis = {
    call = host.call, pcall = host.pcall, sha1hex = host.sha1hex, setresp = host.setresp,
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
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
    if level >= redis.LOG_NOTICE then host.log(table.concat({...}, " ")) end
end

-- Copies always get the effects.
function redis.replicate_commands()
    return true
end

for name, library in pairs({bit = bit, cjson = cjson, coroutine = coroutine, math = math, redis = redis, string = string, table = table}) do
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
