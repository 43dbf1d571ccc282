-- Replacements of functions in Lua's own libraries. The originals could run for long, or for ever, without executing a
-- Lua instruction, and a script can be aborted only between instructions. Messages and results are those of Lua 5.1.
local patterns, sorting, pace, where, text = ...
local collectgarbage, error, load, newproxy, pairs, pcall, select, tonumber, type, xpcall =
    collectgarbage, error, load, newproxy, pairs, pcall, select, tonumber, type, xpcall
local concat, huge, sub = table.concat, math.huge, string.sub
local base = {}

-- Makes the garbage collector call `pace` after each cycle, which is when memory has grown by half or doubled: a single
-- instruction can then take longer than before. Cycles are not interrupted, so that `pace` always runs between two of
-- them.
--
-- Each finalizer creates the next sentinel. It cannot run while the stack is full, so each script calls `arm` as well.
local prototype, sentinel = newproxy(true), setmetatable({}, { __mode = "v" })
local function arm()
    sentinel[1] = sentinel[1] or newproxy(prototype)
end
getmetatable(prototype).__gc = function()
    arm()
    collectgarbage("setpause", collectgarbage("count") > 16384 and 130 or 200)
    pace()
end
collectgarbage("setstepmul", 0)

-- Scripts may not stop or slow down the garbage collector, as that would outlast them.
function base.collectgarbage(option, ...)
    if option == "count" then
        return collectgarbage("count")
    end
    collectgarbage()
    pace()
    return 0
end

-- ── Errors ──────────────────────────────────────────────────────────────────────────────────────

-- Converts an error to the value that scripts see: a string, unless the script has raised another value.
local function plain(fault)
    if type(fault) == "userdata" then
        fault = text(fault) or "not enough memory"
    end
    return type(fault) == "string" and fault:gsub("^library:%d+: ", "") or fault
end

-- Raises an error with the current line of the script.
local function fail(line)
    local source, at = where()
    error((source and sub(source, 2) .. ":" .. at .. ": " or "") .. line, 0)
end

-- Calls `pace` after each caught error. If it was the error of the time limit, the next instruction raises it again.
local function caught(fine, fault, ...)
    if fine then
        return fine, fault, ...
    end
    pace()
    return fine, type(fault) == "table" and fault.err or plain(fault)
end

function base.pcall(...)
    return caught(pcall(...))
end

local function returned(fine, ...)
    if not fine then
        pace()
    end
    return fine, ...
end

function base.xpcall(call, handler)
    return returned(xpcall(call, function(fault)
        -- Lua runs the handler within the function that has raised the error. If that was the hook of the time limit,
        -- nothing could abort the handler.
        if pace() then
            return handler(plain(fault))
        end
        return fault
    end))
end

-- ── Coroutines: each counts its own instructions, so the clock is checked at each switch ────────

local create, resume, wrap, yield = coroutine.create, coroutine.resume, coroutine.wrap, coroutine.yield

local function entered(...)
    pace()
    return ...
end

local function body(call)
    return type(call) == "function" and function(...)
        pace()
        return call(...)
    end or call
end

function coroutine.create(call)
    return create(body(call))
end

function coroutine.wrap(call)
    local step = wrap(body(call))
    return function(...)
        return entered(step(...))
    end
end

function coroutine.yield(...)
    return entered(yield(...))
end

local function resumed(fine, fault, ...)
    pace()
    if fine then
        return fine, fault, ...
    end
    return fine, plain(fault)
end

function coroutine.resume(...)
    return resumed(resume(...))
end

-- ── Compiling: the parser gets the source in chunks, and the clock is checked between them ──────

local PIECE = 1024

function base.loadstring(source, name)
    if sub(source, 1, 1) == "\27" then
        return nil, "compiled code is not loaded"
    end
    local from = 1
    return load(function()
        pace()
        from = from + PIECE
        return sub(source, from - PIECE, from - 1)
    end, name or source)
end

-- ── Tables ──────────────────────────────────────────────────────────────────────────────────────

local function check(list, name)
    if type(list) ~= "table" then
        fail("bad argument #1 to '" .. name .. "' (table expected, got " .. (list == nil and "no value" or type(list)) .. ")")
    end
end

function table.foreach(list, call)
    check(list, "foreach")
    for name, value in pairs(list) do
        local found = call(name, value)
        if found ~= nil then
            return found
        end
    end
end

function table.foreachi(list, call)
    check(list, "foreachi")
    for place = 1, #list do
        local found = call(place, list[place])
        if found ~= nil then
            return found
        end
    end
end

function table.insert(list, at, ...)
    if type(list) ~= "table" then
        check(list, "insert")
    end
    local more, last = select("#", ...), #list + 1
    if more == 0 then
        list[last] = at
        return
    elseif more > 1 then
        fail("wrong number of arguments to 'insert'")
    end
    at = tonumber(at) or fail("bad argument #2 to 'insert' (number expected, got " .. type(at) .. ")")
    at = at < 0 and math.ceil(at) or math.floor(at)
    for place = last, at + 1, -1 do
        list[place] = list[place - 1]
    end
    list[at] = (...)
end

local sort = loadstring(sorting, "=library")(fail)
local sort_plainly = loadstring(sorting:gsub("before(%b())", function(items)
    return items:gsub(", ", " < ")
end):gsub(", before%)", ")"), "=library")(fail)

function table.sort(list, before)
    check(list, "sort")
    if before ~= nil and type(before) ~= "function" then
        fail("bad argument #2 to 'sort' (function expected, got " .. type(before) .. ")")
    end
    if before then
        sort(list, 1, #list, before)
    else
        sort_plainly(list, 1, #list)
    end
end

-- ── Strings ─────────────────────────────────────────────────────────────────────────────────────

string.find, string.match, string.rep = patterns.find, patterns.match, patterns.rep

function string.gmatch(source, pattern)
    local from = 1
    local function found(first, last, ...)
        if first then
            -- After an empty match, the next search starts one character later.
            from = last < first and first + 1 or last + 1
            return ...
        end
    end
    return function()
        return found(patterns.search("gmatch", source, pattern, from))
    end
end
string.gfind = string.gmatch

function string.gsub(source, pattern, with, most)
    local kind = type(with)
    if kind ~= "function" and kind ~= "table" then
        return patterns.gsub(source, pattern, with, most)
    end
    local pieces, count, from = {}, 0, 1
    local function replace(first, last, ...)
        if not first then
            return false
        end
        local value
        if kind == "table" then
            value = with[(...)]
        else
            value = with(...)
        end
        if not value then
            value = sub(source, first, last)
        elseif type(value) ~= "string" and type(value) ~= "number" then
            fail("invalid replacement value (a " .. type(value) .. ")")
        end
        count = count + 1
        pieces[#pieces + 1] = sub(source, from, first - 1) .. value
        if last < first then
            pieces[#pieces + 1] = sub(source, first, first)
            last = first
        end
        from = last + 1
        return true
    end
    most = most == nil and huge or tonumber(most)
    while count < most and replace(patterns.search("gsub", source, pattern, from)) do end
    pieces[#pieces + 1] = sub(source, from)
    return concat(pieces), count
end

return base, plain, arm
