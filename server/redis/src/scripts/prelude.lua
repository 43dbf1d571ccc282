-- Environment of scripts. No script can change it for others: each gets tables of its own, which refer to the shared
-- ones.
local libraries, where, text, base, plain, arm = ...
local error, getmetatable, pairs, rawset, setfenv, setmetatable, tostring, type, xpcall =
    error, getmetatable, pairs, rawset, setfenv, setmetatable, tostring, type, xpcall

local function refuse()
    error("Attempt to modify a readonly table", 2)
end
-- The metatable that scripts see for all read-only tables.
local locked = setmetatable({}, { __newindex = refuse })
getmetatable(locked).__metatable = locked
local function check(table)
    if getmetatable(table) == locked then
        error("Attempt to modify a readonly table", 0)
    end
end

local function sealed(table)
    return setmetatable({}, { __index = table, __newindex = refuse, __metatable = locked })
end

-- Compiled code would see all of Lua, so scripts get a restricted `loadstring` below.
local compile = base.loadstring
base.loadstring = nil
-- Some functions already have replacements from `library.lua`.
for _, name in pairs({
    "assert", "coroutine", "error", "gcinfo", "getmetatable", "ipairs", "math", "next", "pairs", "rawequal", "rawget",
    "rawset", "select", "setmetatable", "string", "table", "tonumber", "tostring", "type", "unpack", "_VERSION",
}) do
    local found = _G[name]
    base[name] = type(found) == "table" and sealed(found) or found
end
getmetatable("").__metatable = locked
function base.setmetatable(table, with)
    check(table)
    return setmetatable(table, with)
end
function base.rawset(table, name, value)
    check(table)
    return rawset(table, name, value)
end
for name, library in pairs(libraries) do
    base[name] = sealed(library)
end

local redis = {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_SLAVE = 1, REPL_REPLICA = 1, REPL_AOF = 2, REPL_ALL = 3,
    REDIS_VERSION = "7.2.0", REDIS_VERSION_NUM = 0x00070200,
}
function redis.error_reply(line)
    if type(line) ~= "string" then
        return { err = "ERR wrong number or type of arguments" }
    end
    line = line:gsub("^-", "")
    return { err = line:find(" ", 1, true) and line or "ERR " .. line }
end
function redis.status_reply(line)
    if type(line) ~= "string" then
        return { err = "ERR wrong number or type of arguments" }
    end
    return { ok = line }
end
redis.setresp = libraries.redis.setresp
function redis.sha1hex(...)
    if select("#", ...) ~= 1 then
        error("wrong number of arguments", 2)
    end
    return libraries.redis.sha1hex(tostring((...)))
end
-- The writes of a script are replicated, never the script itself: there is nothing to choose.
function redis.log() end
function redis.replicate_commands() return true end
function redis.set_repl() end
function redis.breakpoint() return false end
function redis.debug() end

local function missing(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end
setmetatable(base, { __index = missing })

local function explain(fault)
    if type(fault) == "userdata" then
        local line, is_whole = text(fault)
        if not line then
            return nil -- Memory was exhausted: the script has written nothing.
        end
        fault = { err = is_whole and line or "ERR " .. line }
    elseif type(fault) ~= "table" then
        fault = { err = "ERR " .. tostring(plain(fault)) }
    end
    fault.source, fault.line = where()
    return fault
end

-- Returns two functions: one creates the globals of a script, the other runs it. The rest is for `functions.lua`.
return function(keys, arguments, call, pcall)
    local own = setmetatable({ KEYS = keys, ARGV = arguments }, { __index = base })
    own.redis = sealed(setmetatable({ call = call, pcall = pcall }, { __index = redis }))
    own.server = own.redis
    own._G = sealed(own)
    -- Code that a script compiles has the same restricted globals as the script.
    function own.loadstring(source, name)
        local compiled, fault = compile(source, name)
        return compiled and setfenv(compiled, own._G), fault
    end
    return own._G
end, function(script)
    arm()
    return xpcall(script, explain)
end, sealed, missing, redis
