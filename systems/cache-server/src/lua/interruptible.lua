-- Replaces the library functions that could outlast the time limit. The hook that checks the time counts instructions,
-- and a call of C is one instruction, however long it takes. The functions that stay as they are make one pass over
-- their arguments, whose size the memory limit bounds.
local patterns, may_go_on = ...

-- No list without holes is this long, since it would not fit into the memory limit.
local MAX_LENGTH = 2^24

local len, sub, rep = string.len, string.sub, string.rep
local insert, remove, sort = table.insert, table.remove, table.sort
local foreach, foreachi = table.foreach, table.foreachi
local next_match = patterns.next_match

string.find, string.match = patterns.find, patterns.match

-- The offset at which the search continues after a match. An empty match must not be found again.
local function after(first, last)
    return last < first and first or last
end

function string.gmatch(text, pattern)
    -- Wrong arguments are an error now, and not at the first match.
    len(text)
    len(pattern)
    local from = 0
    local function captures(first, last, ...)
        if not first then return end
        from = after(first, last)
        return ...
    end
    return function() return captures(next_match(text, pattern, from, false)) end
end
string.gfind = string.gmatch

-- Functions and tables are called from Lua, so that their errors reach the script unchanged.
function string.gsub(text, pattern, replacement, most)
    local kind = type(replacement)
    if kind ~= "function" and kind ~= "table" then return patterns.replace(text, pattern, replacement, most) end
    most = most and most + 0 or math.huge
    if sub(pattern, 1, 1) == "^" then most = math.min(most, 1) end
    local pieces, count, copied, from = {}, 0, 0, 0
    local function replace(first, last, ...)
        if not first then return false end
        local value
        if kind == "table" then value = replacement[(...)] else value = replacement(...) end
        if value and type(value) ~= "string" and type(value) ~= "number" then
            error("invalid replacement value (a " .. type(value) .. ")", 3)
        end
        pieces[2 * count + 1] = sub(text, copied + 1, first - 1)
        pieces[2 * count + 2] = value or sub(text, first, last)
        count, copied, from = count + 1, last, after(first, last)
        return true
    end
    while count + 1 <= most and replace(next_match(text, pattern, from, true)) do end
    pieces[2 * count + 1] = sub(text, copied + 1)
    return table.concat(pieces), count
end

-- Lua would append the empty string up to 2^31 times.
function string.rep(text, count)
    return text == "" and "" or rep(text, count)
end

-- Lua moves every index from the position to the length, also those that are not in use. A table with holes can have a
-- length of a billion.
function table.insert(list, ...)
    if select("#", ...) == 2 then
        local position = tonumber((...)) or 0
        local is_near = position > -MAX_LENGTH and position < 2^30 and #list < MAX_LENGTH
        if not is_near then error("position out of bounds", 2) end
    end
    return insert(list, ...)
end

function table.remove(list, position)
    if position and #list >= MAX_LENGTH then error("position out of bounds", 2) end
    return remove(list, position)
end

-- These call a function for each element. If that is written in C, no instruction would run.
local function counted(called)
    return function(a, b) return (called(a, b)) end
end

local function is_less(a, b)
    return a < b
end

function table.sort(list, is_before)
    return sort(list, is_before and counted(is_before) or is_less)
end

function table.foreach(list, visit)
    return foreach(list, counted(visit))
end

function table.foreachi(list, visit)
    return foreachi(list, counted(visit))
end

-- Each coroutine counts its instructions from zero, so any number of short ones would never reach the hook.
for _, name in ipairs({"create", "wrap"}) do
    local create = coroutine[name]
    coroutine[name] = function(body)
        may_go_on()
        return create(body)
    end
end
