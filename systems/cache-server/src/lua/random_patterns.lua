-- For a test: applies random patterns to random texts, and returns a line for each pair. Any Lua 5.1 can run it.
local state = 1

local function pick(choices)
    state = state * 16807 % 2147483647
    return choices[state % #choices + 1]
end

local function join(choices, lengths)
    local parts = {}
    for index = 1, pick(lengths) do parts[index] = pick(choices) end
    return table.concat(parts)
end

local function show(ok, ...)
    if not ok then return "error" end
    local values = {...}
    for index = 1, select("#", ...) do values[index] = type(values[index]) .. " " .. tostring(values[index]) end
    return table.concat(values, ",")
end

local function all(text, pattern)
    local found = {}
    for first, second in string.gmatch(text, pattern) do found[#found + 1] = first .. "/" .. tostring(second) end
    return table.concat(found, ",")
end

local BYTES = {"a", "a", "a", "b", "b", "B", "1", " ", "\v", "(", ")", "]", "-", "^", "%", "\0"}
local ITEMS = {
    "a", "b", ".", ".", "*", "+", "-", "?", "a*", ".-", ".*", "b?", "%a+", "%A", "%d", "%s", "%l", "%u", "%p", "%w", "%x", "%c",
    "%z", "[ab]", "[^a]", "[a-b1]", "[]]", "[%a-]", "[^%s]", "[", "]", "^", "$", "%", "%%", "%(", "\0",
    "()", "(a*)", "(.-)", "(.)", "((a)b?)", ")", "%1", "%2", "%b()", "%baa", "%f[a]", "%f[%z]",
}
local REPLACEMENTS = {
    "", "x", "<%0>", "%1", "%2%%", "%", 7, {a = "A", b = false, [1] = 2, B = {}},
    function(first, second) return second or first ~= "a" and first .. "!" end,
}

local lines = {}
for index = 1, 5000 do
    local text, pattern = join(BYTES, {0, 1, 3, 5, 8, 12}), pick({"", "", "", "^"}) .. join(ITEMS, {0, 1, 2, 2, 3, 3, 4, 5})
    local from = pick({1, 1, 1, 2, 0, -2, -20, 20, "3"})
    lines[index] = table.concat({
        text, pattern, from,
        show(pcall(string.find, text, pattern, from, pick({false, false, false, true}))),
        show(pcall(string.match, text, pattern, from)),
        show(pcall(all, text, pattern)),
        show(pcall(string.gsub, text, pattern, pick(REPLACEMENTS), pick({false, false, false, 0, 1, 2}) or nil)),
    }, " | ")
end
return table.concat(lines, "\n") .. "."
