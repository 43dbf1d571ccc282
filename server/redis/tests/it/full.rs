//! Datasets at the memory limit: commands that are refused, and commands that still work.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_redis::data::{COMMANDS, Context, Dataset, run};
use rumormill_redis::reply::Reply;

use super::server::{Answer, Server, words};

/// Dataset whose stream `jobs` has filled the memory. The consumer `gone` has read an entry.
fn full() -> (Dataset, Context) {
    let (mut dataset, mut ctx) = (Dataset::default(), Context { now_ms: 1, ..Context::default() });
    for line in ["set old 1", "xgroup create jobs workers 0 mkstream", "xadd jobs 1 job x"] {
        run(&mut dataset, &mut ctx, &words(line));
    }
    run(&mut dataset, &mut ctx, &words("xreadgroup group workers gone streams jobs >"));
    ctx.memory_max = Some(1 << 20);
    while !is_refused(&run(&mut dataset, &mut ctx, &words("xadd jobs * job xxxxxxxxxxxxxxxx"))) {}
    ctx.writes.clear();
    (dataset, ctx)
}

fn is_refused(reply: &Reply) -> bool {
    matches!(reply, Reply::Fault(fault) if fault.text().starts_with("OOM "))
}

#[test]
fn consumers_can_empty_a_stream_that_has_filled_the_memory() {
    let (mut dataset, mut ctx) = full();
    let mut ask = |line: &str| run(&mut dataset, &mut ctx, &words(line));
    for line in [
        "xreadgroup group workers w count 1 streams jobs >",
        "xclaim jobs workers w 0 1",
        "xautoclaim jobs workers w 0 0",
        "expire old 100",
        "rename old new",
        "getex new ex 100",
    ] {
        let reply = ask(line);
        assert!(!matches!(reply, Reply::Fault(_)), "{line}: {reply:?}");
    }
    let long = format!("set new {}", "x".repeat(5_000));
    for line in [&long, "xgroup create jobs others 0", "copy jobs more"] {
        assert!(is_refused(&ask(line)), "{line}");
    }
    // A command after which the data take less memory is executed, though Redis would refuse it.
    assert_eq!(ask("set jobs x"), Reply::Word("OK"));
    assert_eq!(ask("xadd new-jobs * job x").wire_len(), ask("xadd new-jobs * job x").wire_len());
}

#[test]
fn commands_that_work_with_full_memory_have_a_limit_too() {
    let (mut dataset, mut ctx) = full();
    let long = "x".repeat(1_000);
    // The stream stores each consumer that reads.
    let mut ask = |number: usize| {
        let line = format!("xreadgroup group workers {long}{number} count 1 streams jobs >");
        run(&mut dataset, &mut ctx, &words(&line))
    };
    let refused = (0..1_000).find(|&number| is_refused(&ask(number)));
    assert!(refused.is_some_and(|number| number > 50), "{refused:?}");
    assert!(dataset.bytes() < (1 << 20) / 8 * 9 + 10_000);
    let before = dataset.clone();
    ctx.writes.clear();
    assert!(is_refused(&run(&mut dataset, &mut ctx, &words("rename old new-and-longer-name"))));
    assert!(dataset == before && ctx.writes.is_empty(), "a refused command has changed something");
    assert_eq!(run(&mut dataset, &mut ctx, &words("del jobs")), Reply::Number(1));
}

/// Commands of Redis, and whether each has the flag `denyoom`.
fn flags(answer: &Answer, found: &mut BTreeMap<Bytes, bool>) {
    let Answer::Many(_, commands) = answer else { panic!("{answer:?}") };
    for command in commands {
        let Answer::Many(_, parts) = command else { panic!("{command:?}") };
        let (Answer::Text(name), Answer::Many(_, flags_of_it)) = (&parts[0], &parts[2]) else {
            panic!("{parts:?}")
        };
        let is_denyoom = |flag: &Answer| matches!(flag, Answer::One(_, flag) if flag == "denyoom");
        found.insert(name.clone(), flags_of_it.iter().any(is_denyoom));
        flags(&parts[9], found);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_same_commands_as_in_redis_need_memory() {
    let mut server = Server::start();
    let mut theirs = BTreeMap::new();
    flags(&server.ask(&[words("command")])[0], &mut theirs);
    for command in COMMANDS.iter() {
        if let Some(needs_memory) = theirs.get(command.name.as_bytes()) {
            assert_eq!(command.needs_memory, *needs_memory, "{}", command.name);
        }
    }
    assert!(theirs.values().filter(|needs_memory| **needs_memory).count() > 30);
}

#[test]
fn short_commands_have_limited_replies() {
    let (mut dataset, mut ctx) = (Dataset::default(), Context { now_ms: 1, ..Context::default() });
    let mut ask = |line: &str| run(&mut dataset, &mut ctx, &words(line));
    let long = "x".repeat(100_000);
    let all: String = (0..1_000).map(|number| format!(" {number}")).collect();
    ask(&format!("set text {long}"));
    ask(&format!("hset hash field {long}"));
    ask(&format!("xadd stream 1 field {long}"));
    ask(&format!("rpush list{all}"));
    ask(&format!("sadd set{all} {long}"));
    ask("zadd sorted 1 a 2 b");
    ask("zunionstore many 2 set sorted");
    let again = |word: &str, times: usize| format!(" {word}").repeat(times);
    for (command, times) in [
        ("srandmember set -1000000000", 0),
        ("hrandfield hash -1000 withvalues", 0),
        ("zrandmember sorted -9223372036854775807", 0),
        ("mget", 1_000),
        ("hmget hash", 1_000),
        ("sort list", 5_000),
        ("sunion", 1_000),
        ("sinterstore target", 1_000),
        ("sdiff", 1_000),
        ("zunion 1000", 1_000),
        ("bitop or target", 1_000),
    ] {
        let named = match command.split(' ').next().unwrap() {
            "mget" | "bitop" => "text",
            "hmget" => "field",
            "sort" => "get #",
            "zunion" => "many",
            _ => "set",
        };
        let reply = ask(&(command.to_owned() + &again(named, times)));
        assert!(matches!(reply, Reply::Fault(_)), "{command}: {} bytes", reply.wire_len());
        if times > 0 && command != "zunion 1000" {
            let reply = ask(&(command.to_owned() + &again(named, 2)));
            assert!(!matches!(reply, Reply::Fault(_)), "{command}: {reply:?}");
        }
    }
    let reply = ask(&format!("xread streams{}{}", again("stream", 1_000), again("0", 1_000)));
    assert!(matches!(reply, Reply::Fault(_)), "xread: {} bytes", reply.wire_len());
    assert!(!matches!(ask("xread streams stream stream 0 0"), Reply::Fault(_)));
}
