//! Scripts, some of them compared with a real `redis-server`.

use bytes::Bytes;
use rumormill_redis::data::{Context, Dataset};
use rumormill_redis::reply::Reply;
use rumormill_redis::scripts::Scripts;

/// Scripts of a server without a clock.
pub(crate) struct TestScripts(Scripts);

impl Default for TestScripts {
    fn default() -> Self {
        // The time limit is a number of checks.
        Self(Scripts::new(|times| times < 50_000).unwrap())
    }
}

impl TestScripts {
    pub(crate) fn without_time_limit() -> Self {
        Self(Scripts::new(|_| true).unwrap())
    }

    pub(crate) fn run(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Reply {
        self.0.run(dataset, ctx, words)
    }
}

/// Scripts, one on each line, for the key `key` and the argument `arg`.
pub(crate) const SCRIPTS: &str = r##"return 1.9
return {1, 2, nil, 3}
return {"x", true, false, {1, {2}}}
return nil
return {ok="fine"}
return {err="MY thing"}
return {KEYS, ARGV}
return redis.call("set", "k", "v")
return redis.call("get", "k")
return redis.call("get", "nothing")
return redis.call("nonsense")
return redis.pcall("nonsense")
return redis.call("get")
return redis.call()
return redis.call("incr", "k")
return redis.pcall("incr", "k").err
return redis.call("blpop", "l", 0)
return redis.call("multi")
return redis.call("ping", {})
local fine, fault = pcall(redis.call, "incr", "k") return {fine, fault}
local fine, fault = pcall(function() return redis.call("incr", "k") end) return fault
local fine, fault = pcall(error, "boom") return fault
error("boom")
error({err="ERR table"})
return unknown
unknown = 1
redis = nil
string.x = 1
setmetatable(_G, {})
getmetatable(_G).__index = nil
this is no Lua
#!lua flags=no-writes
#!python
#!lua flags=nonsense
return redis.call("rpush", "l", 1, 2.5, 3e20, "x")
return redis.call("lrange", "l", 0, -1)
return redis.call("sort", "l", "by", "nosort", "get", "#")
return redis.error_reply("My Err")
return redis.error_reply("single")
return redis.status_reply("fine")
return redis.sha1hex("")
redis.setresp(3) redis.call("hset", "h", "f", "v") return redis.call("hgetall", "h")
redis.setresp(3) return redis.call("zadd", "z", "incr", 1.5, "a")
return redis.call("zscore", "z", "a")
return {double=1.5}
return cjson.encode({1, 2, {a="b/"}})
return cjson.encode({[1]=1, [2]=2, [4]=4})
return cjson.encode({[1]=1, a=0.1})
return cjson.encode({}) .. cjson.encode({{}})
return cjson.encode({[100]=1})
return cjson.decode('{"a":[1,2,{"b":null}]}').a
return cjson.decode(cjson.encode({"\255\0\200", {"\128", {}, {"é"}}}))
return cjson.decode(' { "\255" :\n "\254\t\\u00e9:" , "b":["\253",1] }')["\255"]
return cjson.decode(' "\255"') .. cjson.decode('[ ":", "\254" ]')[2]
return (pcall(cjson.decode, '["\255'))
return cjson.decode('[null]')[1] == cjson.null
return {cjson.encode_max_depth(), cjson.decode_max_depth(2), cjson.encode_number_precision(3), cjson.encode(1/3)}
cjson.encode_max_depth(1) return {cjson.encode({1}), pcall(function() return cjson.encode({{1}}) end)}
cjson.decode_max_depth(1) return {pcall(cjson.decode, "[1]") and "fine", (pcall(cjson.decode, "[[1]]"))}
cjson.encode_invalid_numbers(true) return cjson.encode({0/0, 1/0, -1/0}):gsub("%-nan", "nan")
cjson.encode_invalid_numbers("null") return cjson.encode({1/0})
cjson.encode_sparse_array(true) return cjson.encode({[100]=1})
cjson.encode_max_depth(1000) cjson.decode_max_depth(1000) cjson.encode_number_precision(14)
cjson.encode_invalid_numbers(false) cjson.encode_sparse_array(false)
return cmsgpack.pack({1, "a", 2.5, 0.1, true, {b=1}}, -5, -200, 300, 70000, 2^40, ("x"):rep(40))
return {cmsgpack.unpack(cmsgpack.pack({1, "a", 2}, -5, -200, 300, 70000, 2^40, ("x"):rep(40)))}
return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}
return {bit.band(255, 15), bit.tohex(255), bit.lshift(1, 31), bit.bxor(3, 1), bit.bnot(0), bit.rol(305419896, 12)}
return {struct.unpack(">I2hsBi4", struct.pack(">I2hsBi4", 258, -2, "ab", 255, -70000))}
return struct.size(">I4i8")
return table.concat({1, 2, 3}, ",") .. string.format("%d", 3)
return loadstring("return 5")()
return loadstring(string.dump(function() return 1 end))
return type(print) .. type(dofile)"##;

#[test]
fn an_aborted_script_has_written_nothing() {
    let (mut dataset, mut ctx, mut own) =
        (Dataset::default(), Context::default(), TestScripts::default());
    let before = dataset.clone();
    for (script, reason) in [
        ("redis.call('set', 'a', 1) while true do end", "too long"),
        (
            "redis.call('set', 'a', 1) while true do pcall(function() while true do end end) end",
            "too long",
        ),
        (
            "redis.call('set', 'a', 1) local t = {} while true do t[#t + 1] = ('x'):rep(1e5) .. #t end",
            "too much memory",
        ),
    ] {
        let words = ["EVAL", script, "0"].map(|word| Bytes::copy_from_slice(word.as_bytes()));
        let reply = own.run(&mut dataset, &mut ctx, &words);
        assert!(format!("{reply:?}").contains(reason), "{reply:?}");
        assert!(dataset == before && ctx.writes.is_empty());
    }
    let words = ["EVAL", "return redis.call('set', 'a', 1)", "0"]
        .map(|word| Bytes::copy_from_slice(word.as_bytes()));
    assert_eq!(own.run(&mut dataset, &mut ctx, &words), Reply::Line("OK".to_owned()));
    assert_eq!(ctx.writes.len(), 1);
}

/// Interpreter with an empty dataset.
#[derive(Default)]
struct Interpreter(TestScripts, Dataset, Context);

impl Interpreter {
    fn run(&mut self, words: &[&str]) -> Reply {
        let words: Vec<_> = words.iter().map(|word| Bytes::from((*word).to_owned())).collect();
        self.0.run(&mut self.1, &mut self.2, &words)
    }

    /// Sends a script with `SCRIPT LOAD`, and returns its digest.
    fn load(&mut self, script: &str) -> String {
        match self.run(&["SCRIPT", "LOAD", script]) {
            Reply::Bytes(digest) => String::from_utf8(digest.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn is_evicted(&mut self, digest: &str) -> bool {
        let reply = self.run(&["EVALSHA", digest, "0"]);
        matches!(reply, Reply::Fault(fault) if fault.text().starts_with("NOSCRIPT"))
    }
}

#[test]
fn many_scripts_from_eval_evict_only_each_other() {
    let digest = |script| Interpreter::default().load(script);
    let (mut server, first, busy) =
        (Interpreter::default(), digest("return 0"), digest("return 1"));
    server.run(&["EVAL", "return 'loaded later'", "0"]);
    let loaded = [server.load("return 'loaded'"), server.load("return 'loaded later'")];
    // Both numbers exceed the capacity of the cache. The larger one also reveals a small leak per script.
    let scripts = if crate::is_whole() { 80_000 } else { 11_000 };
    for number in 0..scripts {
        assert_eq!(server.run(&["EVAL", &format!("return {number}"), "0"]), Reply::Number(number));
        if number % 1_000 == 1 {
            assert!(!server.is_evicted(&busy), "a script that is in use stays");
        }
    }
    assert!(server.is_evicted(&first));
    assert!(loaded.iter().all(|digest| !server.is_evicted(digest)));
    let Reply::Number(kib) = server.run(&["EVAL", "return gcinfo()", "0"]) else { panic!() };
    assert!(kib < 4 << 10, "Lua uses {kib} KiB");
}

#[test]
fn many_loaded_scripts_evict_the_oldest_and_leave_room_for_long_commands() {
    let mut server = Interpreter::default();
    let scripts = if crate::is_whole() { 80_000 } else { 10_000 };
    let digests: Vec<_> = (0..scripts).map(|it| server.load(&format!("return {it}"))).collect();
    let (old, recent) = digests.split_at(digests.len() - 8_192);
    assert!(server.is_evicted(old.last().unwrap()));
    assert!(recent.iter().all(|digest| !server.is_evicted(digest)));
    let long =
        "local a = {} for i = 1, 7900 do a[i] = 'm' end return redis.call('exists', unpack(a))";
    assert_eq!(server.run(&["EVAL", long, "0"]), Reply::Number(0));
}

#[test]
fn large_scripts_and_arguments_do_not_use_up_the_memory() {
    let (mut server, filler) = (Interpreter::default(), "x".repeat(1 << 20));
    let loaded = server.load("return 'loaded'");
    for number in 0..100 {
        let (script, argument) =
            (format!("return #'{filler}{number:02}'"), format!("{number}{filler}"));
        assert_eq!(server.run(&["EVAL", &script, "0", &argument]), Reply::Number((1 << 20) + 2));
    }
    assert!(!server.is_evicted(&loaded));
}
