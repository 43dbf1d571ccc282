//! Limits of scripts, and replacements for functions of Lua.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rumormill_redis::data::{Context, Dataset};
use rumormill_redis::reply::Reply;
use rumormill_redis::scripts::Scripts;

use super::draw::Random;

/// Time limit for endless scripts, and for all others.
const LIMIT: Duration = Duration::from_millis(50);
const LONG: Duration = Duration::from_secs(60);
/// Tolerance for the end of an endless script. Without a limit, these scripts run for minutes at least. Other tests run
/// at the same time, without optimisation.
const SPARE: Duration = Duration::from_secs(3);

#[allow(clippy::disallowed_methods, reason = "a test has no other clock")]
fn now() -> Instant {
    Instant::now()
}

/// Server with scripts that have a time limit.
struct Server {
    scripts: Scripts,
    dataset: Dataset,
    ctx: Context,
}

impl Server {
    fn new(limit: Duration) -> Self {
        let began = std::sync::Mutex::new(now());
        let may_go_on = move |asked| {
            let mut began = began.lock().unwrap();
            if asked == 0 {
                *began = now();
            }
            began.elapsed() < limit
        };
        let scripts = Scripts::new(may_go_on).unwrap();
        Self { scripts, dataset: Dataset::default(), ctx: Context::default() }
    }

    fn eval(&mut self, script: &str, arguments: &[&[u8]]) -> Reply {
        let mut words =
            ["EVAL", script, "0"].map(|word| Bytes::copy_from_slice(word.as_bytes())).to_vec();
        words.extend(arguments.iter().map(|word| Bytes::copy_from_slice(word)));
        self.ctx.now_ms += 1;
        self.scripts.run(&mut self.dataset, &mut self.ctx, &words)
    }

    /// Runs a script that may be endless. Returns whether the server aborted it.
    fn run_endless(&mut self, script: &str) -> bool {
        let (before, writes, began) = (self.dataset.clone(), self.ctx.writes.len(), now());
        let reply = self.eval(script, &[]);
        let took = began.elapsed();
        assert!(took < LIMIT + SPARE, "{script}: ended after {took:?}");
        let is_ended = matches!(&reply, Reply::Fault(fault) if fault.text().ends_with("it has written nothing"));
        if is_ended {
            let is_same = self.dataset == before && self.ctx.writes.len() == writes;
            assert!(is_same, "{script}: an ended script has written");
        }
        assert_eq!(self.eval("return 1", &[]), Reply::Number(1), "{script}: then nothing runs");
        is_ended
    }
}

/// Scripts, one on each line. None would end within minutes, or without using up the memory.
const ENDLESS: &str = r##"while true do end
while true do pcall(function() while true do end end) end
coroutine.wrap(function() while true do end end)()
while true do pcall(coroutine.wrap(function() while true do end end)) end
xpcall(function() while true do end end, function() while true do end end)
while true do xpcall(error, function() while true do end end) end
local function go() coroutine.wrap(function() go() end)() end while true do pcall(go) end
local function go(depth) if depth > 0 then for i = 1, 100 do coroutine.wrap(go)(depth - 1) end else for i = 1, 99 do end end end go(9)
local next = coroutine.wrap(function() while true do coroutine.yield() end end) while true do next() end
local function go() go() end while true do pcall(go) end
local function go() return go() end go()
local s = ("1"):rep(2e7) while true do local x = s + s + s + s end
local s = "1" for i = 1, 24 do s = s .. s end while true do local x = s + s + s + s end
local s = ("x"):rep(1e7) local kept = s .. "y" while true do local x = s .. "y" end
local s = ("x"):rep(1e7) while true do s:upper() end
local all, s = {} for i = 1, 300 do all[i] = coroutine.wrap(function() coroutine.yield() for i = 1, 300 do local x = s + s end end) all[i]() end s = ("1"):rep(2e7) for i = 1, 300 do all[i]() end
local t, n = {}, 2 ^ 17 for i = 1, n do t[i + 0.5] = 1 end for i = 1, 1e9 do t[i + 0.5] = nil t[i + n + 0.5] = 1 end
local t = {} while true do t[#t + 1] = {} end
local t = {} while true do t = { t } end
collectgarbage("stop") local t = {} while true do t = { t } end
while true do collectgarbage() end
local t = setmetatable({}, { __index = function(t, name) while true do end end }) return t.x
local t = setmetatable({}, { __eq = function() while true do end end }) return t == setmetatable({}, getmetatable(t))
string.find(("a"):rep(3000), ("a-"):rep(4) .. "b")
string.match(("a"):rep(3000), (".-"):rep(9) .. "b")
string.gsub(("a"):rep(3000), ("a*"):rep(9) .. "b", "")
for _ in string.gmatch(("a"):rep(3000), ("a*"):rep(9) .. "b") do end
string.find(("a"):rep(1e7), ("a"):rep(5e6) .. "b", 1, true)
string.find(("("):rep(1e6), ("%b()"):rep(2)) while true do string.find(("("):rep(1e6), "%b()") end
while true do string.rep("", 2 ^ 31 - 1) end
while true do ("a"):rep(1e6):gsub("a", function() return "b" end) end
table.insert({}, -2 ^ 31, 1)
local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, 1) end
local t = {} for i = 1, 1e5 do t[i] = i end while true do table.sort(t, function(a, b) return a > b end) end
local t = {} for i = 1, 1e5 do t[i] = i end table.foreachi(t, function() while true do end end)
loadstring("while 1 do " .. ("do break end "):rep(1.2e5) .. " end")
loadstring("return " .. ("a and "):rep(2e5) .. "a")
while true do loadstring(("x = x "):rep(1e5)) end
local t = {} for i = 1, 60 do t = { t, t } end return t
local t = {} for i = 1, 60 do t = { t, t } end return cjson.encode(t)
local t = {} for i = 1, 15 do local all = {} for j = 1, 99 do all[j] = t end t = all end return cmsgpack.pack(t)
while true do cjson.decode("[" .. ("0,"):rep(1e6) .. "0]") end
while true do pcall(cmsgpack.unpack, ("\1"):rep(1e7)) end
while true do pcall(struct.pack, ("x"):rep(1e7)) end
while true do redis.call("set", "k", "v") end
while true do pcall(redis.call, "nonsense") end
while true do redis.call("append", "k", ("x"):rep(1e6)) end"##;

#[test]
fn endless_scripts_are_aborted() {
    let mut server = Server::new(LIMIT);
    for script in ENDLESS.lines() {
        assert!(
            server.run_endless(script) || script.contains("append") || script.contains("return t"),
            "{script}: was not ended"
        );
    }
}

#[test]
fn a_script_with_a_long_string_is_checked_after_every_few_instructions() {
    let mut server = Server::new(LONG);
    let questions = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&questions);
    server.scripts = Scripts::new(move |asked| {
        counted.store(asked, Ordering::Relaxed);
        true
    })
    .unwrap();
    // Each script finds the garbage of the one before.
    server.eval("redis.call('set', 'k', ('1'):rep(1e7))", &[]);
    for long in ["('1'):rep(1e7)", "redis.call('get', 'k')", "collectgarbage() and ('2'):rep(1e7)"]
    {
        let script = format!("local s = {long} for i = 1, 10000 do end return #s");
        assert_eq!(server.eval(&script, &[]), Reply::Number(10_000_000));
        assert!(questions.load(Ordering::Relaxed) > 500, "{long}: {questions:?}");
    }
}

#[test]
fn scripts_of_the_same_moment_share_a_time_limit() {
    let (mut server, began) = (Server::new(Duration::from_millis(300)), now());
    let endless = "redis.call('incr', 'n') while true do end";
    for _ in 0..100 {
        server.ctx.now_ms = 1;
        assert!(matches!(server.eval(endless, &[]), Reply::Fault(_)));
        // Other clients are served meanwhile.
        server.ctx.now_ms = 1;
        assert_eq!(server.eval("redis.call('get', 'n') return 1", &[]), Reply::Number(1));
    }
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    assert!(server.dataset == Dataset::default());
}

/// Random statements.
fn block(random: &mut Random, depth: usize) -> String {
    let mut block = String::new();
    for _ in 0..=random.below(3) {
        let statement = if depth == 0 {
            random.pick(&[
                "error('x')",
                "coroutine.yield(1)",
                "redis.call('incr', 'k')",
                "ARGV.s = (ARGV.s or 'x') .. (ARGV.s or 'y')",
                "ARGV.t = { ARGV.t, ARGV.t }",
                "ARGV[#ARGV + 1] = {}",
                "ARGV[#ARGV + 1] = #ARGV * 7 % 31",
                "string.find(('a'):rep(999), ('a-'):rep(4) .. 'b')",
                "cjson.encode(ARGV)",
                "cmsgpack.pack(ARGV)",
                "collectgarbage()",
                "table.insert(ARGV, -1e9, 1)",
                "table.sort(ARGV)",
                "loadstring('while true do end')()",
                "local function go() go() end go()",
                "local x = ARGV.s + 1",
            ])
        } else {
            random.pick(&[
                "while true do _ end",
                "for i = 1, 100 do _ end",
                "pcall(function() _ end)",
                "xpcall(function() _ end, function(fault) _ end)",
                "coroutine.wrap(function() _ end)()",
                "coroutine.resume(coroutine.create(function() _ end))",
                "local next = coroutine.wrap(function() while true do _ coroutine.yield() end end) next() next()",
                "local x = setmetatable({}, { __index = function() _ end }).x",
                "local x = setmetatable({}, { __concat = function() _ end }) .. 'x'",
                "local x = setmetatable({}, { __lt = function() _ end }) x = x < x",
                "tostring(setmetatable({}, { __tostring = function() _ end }))",
                "('a'):rep(1000):gsub('a', function() _ end)",
                "table.sort({ 3, 2, 1, 4, 5 }, function() _ return true end)",
                "table.foreach(ARGV, function() _ end)",
            ])
        };
        let mut parts = statement.split('_').peekable();
        while let Some(part) = parts.next() {
            block += part;
            // Names such as `__index` contain the placeholder `_`, too.
            let is_name = part.ends_with("{ ") || part.is_empty();
            if parts.peek().is_some() {
                block += &if is_name { "_".to_owned() } else { self::block(random, depth - 1) };
            }
        }
        block += " ";
    }
    block
}

#[test]
fn random_scripts_end_within_the_time_limit() {
    let count = std::env::var("REDIS_PROGRAMS").map_or(200, |count| count.parse().unwrap());
    let (mut server, mut ended) = (Server::new(LIMIT), 0);
    for seed in 0..count {
        let mut random = Random(seed);
        let depth = 1 + random.below(4);
        ended += u64::from(server.run_endless(&block(&mut random, depth)));
    }
    assert!(ended > count / 10, "only {ended} of {count} had to be ended");
}

/// Script that applies library functions to a string, a pattern and a replacement, and to a list of numbers.
const LIBRARY_CALLS: &str = r##"local text, pattern, with = ARGV[1], ARGV[2], ARGV[3]
local function said(fine, ...)
    local all = { fine and "fine" or "failed", ... }
    for i = 1, select("#", ...) + 1 do all[i] = tostring(all[i]):gsub("^%S+:%d+: ", "") end
    return table.concat(all, "|")
end
local function each(...) return select("#", ...) .. tostring((...)) end
local function matches()
    local all = {}
    for a, b in string.gmatch(text, pattern) do all[#all + 1] = tostring(a) .. "," .. tostring(b) end
    return table.concat(all, ";")
end
local numbers, orders = {}, {
    function(a, b) return a < b end, function(a, b) return a % 7 < b % 7 end, function(a, b) return a <= b end,
}
for number in ARGV[4]:gmatch("%d+") do numbers[#numbers + 1] = tonumber(number) end
local function sorted(by)
    local list = { unpack(numbers) }
    table.sort(list, by)
    return table.concat(list, " ")
end
return table.concat({
    said(pcall(string.find, text, pattern)), said(pcall(string.find, text, pattern, -3)),
    said(pcall(string.find, text, pattern, 2, true)), said(pcall(string.match, text, pattern, 2)),
    said(pcall(string.gsub, text, pattern, with)), said(pcall(string.gsub, text, pattern, with, 2)),
    said(pcall(string.gsub, text, pattern, each)), said(pcall(string.gsub, text, pattern, { a = 1, b = false }, 3)),
    said(pcall(matches)), said(pcall(string.rep, text, #pattern - 2)),
    said(pcall(sorted)), said(pcall(sorted, orders[1])), said(pcall(sorted, orders[2])), said(pcall(sorted, orders[3])),
}, "\n")"##;

#[test]
fn patterns_and_sorting_work_as_in_lua() {
    let original = mlua::Lua::new();
    let (mut server, mut random) = (Server::new(LONG), Random(1));
    let mut draw = |from: &[u8], most: usize| -> Vec<u8> {
        (0..random.below(most)).map(|_| *random.pick(from)).collect()
    };
    let cases = if crate::is_whole() { 5_000 } else { 400 };
    for _ in 0..cases {
        let text = draw(b"aaabbc1 .(\0", 9);
        let pattern = draw(b"aabb%%%^$()()..**+-??[[]]wdfWsz0121\0", 9);
        let with = draw(b"xy%%0123", 5);
        let numbers = draw(b"0123456789    ", 60);
        let words = [&text[..], &pattern, &with, &numbers];
        let list = original.create_table().unwrap();
        for word in words {
            list.raw_push(original.create_string(word).unwrap()).unwrap();
        }
        original.globals().set("ARGV", list).unwrap();
        let theirs: mlua::LuaString = original.load(LIBRARY_CALLS).call(()).unwrap();
        let ours = server.eval(LIBRARY_CALLS, &words);
        let Reply::Bytes(ours) = &ours else { panic!("{words:?}: {ours:?}") };
        let theirs = theirs.as_bytes();
        let [ours, theirs] = [&ours[..], &theirs].map(String::from_utf8_lossy);
        let shown = words.map(String::from_utf8_lossy);
        assert_eq!(ours, theirs, "{shown:?}");
    }
}

#[test]
fn scripts_have_no_access_to_files_and_the_system() {
    let mut server = Server::new(LONG);
    let names =
        "os io package require dofile loadfile load debug print getfenv setfenv newproxy module";
    for name in names.split(' ') {
        for script in [
            format!(
                "return rawget(_G, '{name}') == nil and pcall(function() return {name} end) == false"
            ),
            format!("return pcall(loadstring('return {name}')) == false"),
            format!(
                "return coroutine.wrap(function() return pcall(loadstring('return {name}')) end)() == false"
            ),
            format!(
                "return select(2, pcall(loadstring, 'return {name}')) and pcall(select(2, pcall(loadstring, 'return {name}'))) == false"
            ),
        ] {
            assert_eq!(server.eval(&script, &[]), Reply::Number(1), "{script}");
        }
    }
}

#[test]
fn changes_to_libraries_do_not_outlive_a_script() {
    let mut server = Server::new(LONG);
    for script in [
        "table.insert(string, 'x')",
        "table.insert(getmetatable(string), 'x')",
        "string.x = 1",
        "rawset(string, 'x', 1)",
        "setmetatable(string, {})",
        "loadstring('x = 1')()",
        "table.sort(string, function() return true end)",
    ] {
        server.eval(script, &[]);
    }
    let script = "return { #string, #getmetatable(string), rawget(string, 'x'), (pcall(loadstring('return x'))) }";
    assert_eq!(server.eval(script, &[]), Reply::List(vec![Reply::Number(0); 2]));
}

#[test]
fn scripts_leave_nothing_in_memory() {
    let mut server = Server::new(LONG);
    let mut ask = |words: [&str; 3]| {
        let words = words.map(|word| Bytes::copy_from_slice(word.as_bytes()));
        server.scripts.run(&mut server.dataset, &mut server.ctx, &words)
    };
    let Reply::Bytes(name) = ask(["SCRIPT", "LOAD", "return 2"]) else { panic!("no name") };
    let name = String::from_utf8(name.to_vec()).unwrap();
    for _ in 0..50_000 {
        assert_eq!(ask(["EVAL", "loadstring('return 1')() return 1", "0"]), Reply::Number(1));
    }
    // Without free memory, this script would have been evicted.
    assert_eq!(ask(["EVALSHA", &name, "0"]), Reply::Number(2));
}

#[test]
fn least_recently_used_scripts_are_evicted() {
    let mut server = Server::new(LONG);
    let long = "local x = 1 ".repeat(150) + "x = x + 1 ".repeat(5_000).as_str();
    for number in 0..400 {
        let reply = server.eval(&format!("{long} return {number}"), &[]);
        assert_eq!(reply, Reply::Number(number), "there is no room for scripts any more");
    }
}
