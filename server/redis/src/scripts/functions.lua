-- Environment of libraries. Their functions keep the globals with which they were compiled, so all libraries share one
-- read-only table, which shows `redis.register_function` during a load and the globals of scripts during a call.
local new_globals, sealed, missing, redis, flag_names, forward = ...
local error, ipairs, pairs, select, setfenv, setmetatable, type, unpack =
    error, ipairs, pairs, select, setfenv, setmetatable, type, unpack

local is_flag = {}
for _, name in ipairs(flag_names) do
    is_flag[name] = true
end

local function fail(line)
    error({ err = "ERR " .. line })
end

-- Functions of the library that is being loaded, in order and by their names in lower case.
local registered, is_registered

local function read_flags(flags)
    if type(flags) ~= "table" then
        fail("flags argument to redis.register_function must be a table representing function flags")
    end
    local found = {}
    for _, flag in ipairs(flags) do
        if type(flag) ~= "string" or not is_flag[flag:lower()] then
            fail("unknown flag given")
        end
        found[flag:lower()] = true
    end
    return found
end

local function as_text(value)
    return (type(value) == "string" or type(value) == "number") and value .. "" or nil
end

local function read_named(arguments)
    if type(arguments) ~= "table" then
        fail("calling redis.register_function with a single argument is only applicable to Lua table "
            .. "(representing named arguments).")
    end
    local spec = { flags = {} }
    for key, value in pairs(arguments) do
        key = (as_text(key) or fail("named argument key given to redis.register_function is not a string")):lower()
        local function expected(kind)
            fail(key .. " argument given to redis.register_function must be a " .. kind)
        end
        if key == "function_name" then
            spec.name = as_text(value) or expected("string")
        elseif key == "description" then
            spec.description = as_text(value) or expected("string")
        elseif key == "callback" then
            spec.callback = type(value) == "function" and value or expected("function")
        elseif key == "flags" then
            spec.flags = read_flags(value)
        else
            fail("unknown argument given to redis.register_function")
        end
    end
    if not spec.name then
        fail("redis.register_function must get a function name argument")
    elseif not spec.callback then
        fail("redis.register_function must get a callback argument")
    end
    return spec
end

local function read_positional(name, callback)
    return {
        name = as_text(name) or fail("first argument to redis.register_function must be a string"),
        callback = type(callback) == "function" and callback
            or fail("second argument to redis.register_function must be a function"),
        flags = {},
    }
end

local for_loads = {}
for name, value in pairs(redis) do
    if name == "log" or name:find("^LOG_") or name:find("^REDIS_VERSION") then
        for_loads[name] = value
    end
end

function for_loads.register_function(...)
    local count = select("#", ...)
    if not registered then
        fail("redis.register_function can only be called on FUNCTION LOAD command")
    elseif count < 1 or count > 2 then
        fail("wrong number of arguments to redis.register_function")
    end
    local spec = count == 1 and read_named(...) or read_positional(...)
    if not spec.name:find("^[%w_]+$") then
        fail("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
    elseif is_registered[spec.name:lower()] then
        fail("Function already exists in the library")
    end
    registered[#registered + 1], is_registered[spec.name:lower()] = spec, true
end

for_loads = sealed(setmetatable(for_loads, { __index = missing }))
local loading = setmetatable({ redis = for_loads, server = for_loads }, { __index = missing })

-- A function may keep `redis.call` in a variable for later calls, so it gets one that stays valid.
local present = {}
local function call_unpacked(target, arguments, count)
    return (target(unpack(arguments, 1, count)))
end
local running = new_globals(nil, nil, forward(present, "call", call_unpacked), forward(present, "pcall", call_unpacked))

local phase = {}
local globals = sealed(setmetatable({}, phase))

-- Returns two functions. Each returns a function without arguments: one loads a library and returns the declarations of
-- its functions, the other makes a call.
return function(library)
    return function()
        phase.__index, registered, is_registered = loading, {}, {}
        setfenv(library, globals)()
        return registered
    end
end, function(callback, keys, arguments, call, pcall)
    phase.__index, registered, present.call, present.pcall = running, nil, call, pcall
    return function()
        return (callback(keys, arguments))
    end
end
