//! Libraries of functions: compared with a real `redis-server`, and on their way to other replicas.

use bytes::Bytes;
use rumormill_redis::data::{Context, Dataset, Write, restore_key, run};
use rumormill_redis::reply::{OK, Reply};
use rumormill_redis::typed;

use super::beside_redis::first_difference;
use super::draw::Random;
use super::scripts::TestScripts;
use super::server::{Answer, Server};

/// Sources of libraries without their first line, one on each line.
const SOURCES: &str = r#"redis.register_function('f', function(keys, args) return {keys, args} end)
redis.register_function('F', function(keys) return redis.call('incr', keys[1]) end)
local n = 0 redis.register_function('g', function() n = n + 1 return n end)
local call redis.register_function('g', function() call = call or redis.call return call('ping') end)
redis.register_function{function_name='f', callback=function(keys) return redis.pcall('del', 'k') end, flags={'no-writes'}}
redis.register_function{function_name='g', callback=function() return redis.call('get', 'k') end, flags={'allow-oom', 'no-writes'}, description='reads k'}
redis.register_function('f', function() error('boom') end)
redis.register_function('g', function() local a = {} for i = 1, 7900 do a[i] = 'm' end return redis.call('exists', unpack(a)) end)
redis.register_function('f', function() return KEYS end)
redis.register_function('g', function() unknown = 1 end)
redis.register_function('g', function() return redis.call('fcall', 'f', 0) end)
redis.register_function('f', function() return cjson.encode({string.rep('a', 2)}) end)
local lib = redis redis.register_function('f', function() lib.register_function('g', function() end) end)
redis.register_function('f', function() end) redis.register_function('f', function() end)
redis.register_function('a b', function() end)
redis.register_function('f')
redis.register_function('f', 1)
redis.register_function({}, 1)
redis.register_function()
redis.register_function{function_name='f'}
redis.register_function{callback=function() end}
redis.register_function{function_name='f', callback=function() end, flags={'other'}}
redis.register_function{function_name='f', callback=function() end, flags='no-writes'}
redis.register_function{function_name='f', callback=function() end, description={}}
redis.register_function{function_name='f', callback=function() end, other=1}
redis.call('ping')
return math.random()
unknown = 1
return 1
this is no Lua"#;

const FIRST_LINES: &[&str] = &[
    "#!LUA NAME=\"a\"",
    "#!lua",
    "#!lua name=",
    "#!lua name=a-b",
    "#!lua name=a name=b",
    "#!lua other=a",
    "#!python name=a",
    "",
];

const OTHERS: &[&str] = &[
    "FCALL f 1 k a b",
    "FCALL F 1 k",
    "FCALL g 0",
    "FCALL g 0",
    "FCALL_RO f 1 k",
    "FCALL_RO g 0",
    "FCALL f x",
    "FCALL f -1",
    "FCALL g 2 k",
    "FUNCTION DELETE a",
    "FUNCTION DELETE b",
    "FUNCTION FLUSH SYNC",
    "FUNCTION FLUSH now",
    "FUNCTION KILL",
    "FUNCTION LIST LIBRARYNAME a WITHCODE",
    "FUNCTION LIST LIBRARYNAME [B]*",
    "FUNCTION LIST LIBRARYNAME",
    "FUNCTION LIST other",
    "FUNCTION RESTORE nonsense",
    "FUNCTION STATS",
    "FLUSHALL",
];

fn command(line: &str) -> Vec<Bytes> {
    typed::split(line.as_bytes()).unwrap()
}

fn load(first_line: &str, source: &str) -> Vec<Bytes> {
    [command("FUNCTION LOAD REPLACE"), vec![format!("{first_line}\n{source}").into()]].concat()
}

#[test]
#[ignore = "needs redis-server"]
fn functions_have_the_same_results_as_in_redis() {
    let mut server = Server::start();
    let (sources, mut random) = (SOURCES.lines().collect::<Vec<_>>(), Random(1));
    for version in ["2", "3"] {
        let mut commands = vec![command(&format!("HELLO {version}"))];
        while commands.len() < 2_000 {
            let first_lines =
                if random.percent(10) { FIRST_LINES } else { &["#!lua name=a", "#!lua name=b"] };
            let mut next = load(random.pick::<&str>(first_lines), random.pick::<&str>(&sources));
            if random.percent(20) {
                next.remove(2);
            }
            commands.extend([
                next,
                command(random.pick::<&str>(OTHERS)),
                command(random.pick::<&str>(OTHERS)),
            ]);
        }
        let found = first_difference(&mut server, &commands);
        let found = found.map(|(at, ours, theirs)| (&commands[at], ours, theirs));
        assert!(found.is_none(), "{found:?}");
    }
}

/// Server with a dataset.
#[derive(Default)]
struct Replica {
    dataset: Dataset,
    ctx: Context,
    scripts: TestScripts,
}

impl Replica {
    fn with(dataset: Dataset) -> Self {
        Self { dataset, ..Self::default() }
    }

    /// Replica whose function `f` returns a number.
    fn returning(number: i64) -> Self {
        let mut replica = Self::with(Dataset::upgraded());
        let source = format!("redis.register_function('f', function() return {number} end)");
        assert_eq!(replica.run(&load("#!lua name=a", &source)), Reply::word("a"));
        replica
    }

    fn run(&mut self, words: &[Bytes]) -> Reply {
        self.scripts.run(&mut self.dataset, &mut self.ctx, words)
    }

    fn call(&mut self) -> Reply {
        self.run(&command("FCALL f 0"))
    }
}

fn error(reply: &Reply) -> String {
    if let Reply::Fault(fault) = reply { fault.text() } else { panic!("{reply:?}") }
}

#[test]
fn libraries_reach_replicas_by_writes_and_by_snapshots() {
    let (leader, mut follower) = (Replica::returning(2), Replica::returning(1));
    assert_eq!(follower.call(), Reply::Number(1));
    leader.ctx.writes.iter().for_each(|write| follower.dataset.apply(write));
    assert_eq!(follower.call(), Reply::Number(2), "the compiled library is outdated");

    let mut newcomer = Replica::default();
    leader.dataset.to_writes().for_each(|write| newcomer.dataset.apply(&write));
    assert_eq!(newcomer.call(), Reply::Number(2));
    assert_eq!(newcomer.dataset.count(0), 0, "a library is no key");
    for line in ["SELECT 16", "SWAPDB 0 16", "COPY a b DB 16"] {
        let reply = run(&mut newcomer.dataset, &mut newcomer.ctx, &command(line));
        assert_eq!(error(&reply), "ERR DB index is out of range");
    }
}

#[test]
fn libraries_are_restored_from_backups_once_all_replicas_know_them() {
    let (mut bytes, mut backup) = (Vec::new(), Dataset::default());
    Replica::returning(7).dataset.into_backup().for_each(|write| write.encode(&mut bytes));
    backup.read_writes(bytes.into(), 0).unwrap();
    let mut writes = Vec::new();
    for missing in backup.missing_in(&Dataset::default(), 0) {
        backup.to_put(missing.db, &missing.key, 0).iter().for_each(|it| it.encode(&mut writes));
    }
    let (mut old, mut new) = (Replica::default(), Replica::with(Dataset::upgraded()));
    restore_key(&mut new.dataset, &mut new.ctx, writes.clone().into());
    assert_eq!(new.call(), Reply::Number(7));

    let restored = restore_key(&mut old.dataset, &mut old.ctx, writes.into());
    let loaded = old.run(&load("#!lua name=a", SOURCES.lines().next().unwrap()));
    assert!([restored, loaded].iter().all(|reply| error(reply).contains("finish the upgrade")));
    assert_eq!(old.run(&command("FUNCTION FLUSH")), OK);
    assert!(old.ctx.writes.is_empty());
}

/// These bytes are in logs, snapshots and backups.
#[test]
fn a_library_of_the_second_format_opens() {
    let code = "#!lua name=a\nredis.register_function('F', function() return 5 end)";
    let fields =
        [b"\x03\x04code\x42", code.as_bytes(), b"\x06digest\x01x\x0afunction:f\x07\x01F five"];
    let mut replica = Replica::default();
    let mut bytes = Bytes::from([&b"\xfd\x08\x10\x01a"[..], &fields.concat()].concat());
    while !bytes.is_empty() {
        replica.dataset.apply(&Write::decode(&mut bytes).unwrap());
    }
    assert_eq!(replica.run(&command("FCALL_RO f 0")), Reply::Number(5));
    assert!(format!("{:?}", replica.run(&command("FUNCTION LIST"))).contains("five"));
}

#[test]
#[ignore = "needs redis-server"]
fn dumps_of_libraries_are_restored_by_redis_and_the_other_way_round() {
    let mut server = Server::start();
    let restore = |dump: Bytes, policy: &'static str| {
        [command("FUNCTION RESTORE"), vec![dump, policy.into()]].concat()
    };
    let Reply::Bytes(ours) = Replica::returning(3).run(&command("FUNCTION DUMP")) else { panic!() };
    let answers =
        server.ask(&[restore(ours, "APPEND"), command("FCALL f 0"), command("FUNCTION DUMP")]);
    let [_, called, Answer::Text(theirs)] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!(*called, Answer::One(b':', "3".into()));
    for policy in ["FLUSH", "REPLACE"] {
        let mut replica = Replica::returning(1);
        let refused = replica.run(&restore(theirs.clone(), "APPEND"));
        assert_eq!(error(&refused), "ERR Library a already exists");
        assert_eq!(replica.run(&restore(theirs.clone(), policy)), OK);
        assert_eq!(replica.call(), Reply::Number(3));
    }
}

#[test]
fn a_library_or_a_function_that_takes_too_long_has_changed_nothing() {
    let mut replica = Replica::returning(1);
    let endless =
        "redis.register_function('g', function() redis.call('set', 'k', 1) while true do end end)";
    replica.run(&load("#!lua name=b", endless));
    let before = (replica.dataset.clone(), replica.ctx.writes.len());
    assert!(error(&replica.run(&load("#!lua name=a", "while true do end"))).contains("timeout"));
    assert!(error(&replica.run(&command("FCALL g 0"))).contains("too long"));
    assert!(before == (replica.dataset.clone(), replica.ctx.writes.len()));
    assert_eq!(replica.call(), Reply::Number(1));
}

#[test]
fn there_may_be_more_functions_than_a_lua_stack_has_slots() {
    let start =
        |dataset| Replica { scripts: TestScripts::without_time_limit(), ..Replica::with(dataset) };
    let mut leader = start(Dataset::upgraded());
    for library in 0..2 {
        let source = format!(
            "for n = {library}0000, {library}9999 do redis.register_function('f' .. n, function() return n end) end"
        );
        let loaded = leader.run(&load(&format!("#!lua name=l{library}"), &source));
        assert!(matches!(loaded, Reply::Bytes(_)), "{loaded:?}");
    }
    for mut replica in [start(leader.dataset.clone()), leader] {
        for number in (0..20_000).step_by(997) {
            assert_eq!(replica.run(&command(&format!("FCALL f{number} 0"))), Reply::Number(number));
        }
    }
}
