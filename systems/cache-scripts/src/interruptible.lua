-- Replaces the library functions that could outlast the time limit. The hook that checks the time counts instructions,
-- and a call of C is one instruction, however long it takes.
local patterns, may_go_on = ...

-- A call that handles more bytes or elements than this first checks the time.
local LARGE = 10000

local len, sub, rep = string.len, string.sub, string.rep
local insert, sort = table.insert, table.sort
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
    if text == "" then return "" end
    local repeated = rep(text, count)
    if #repeated > LARGE then may_go_on() end
    return repeated
end

-- These take as long as their result is.
for library, names in pairs({[string] = {"format", "lower", "reverse", "upper"}, [table] = {"concat"}}) do
    for _, name in ipairs(names) do
        local build = library[name]
        library[name] = function(...)
            local built = build(...)
            if #built > LARGE then may_go_on() end
            return built
        end
    end
end

-- Lua would move every index from the position on, also those that are not in use.
function table.insert(list, ...)
    if select("#", ...) == 2 then
        local moved = #list - (tonumber((...)) or 0)
        if not (moved < #list + LARGE and moved > -2^30) then error("position out of bounds", 2) end
        if moved > LARGE then may_go_on() end
    end
    return insert(list, ...)
end

-- Comparisons in Lua count as instructions.
function table.sort(list, is_before)
    if #list <= 100 then return sort(list, is_before) end
    return sort(list, is_before and function(a, b) return (is_before(a, b)) end or function(a, b) return a < b end)
end
