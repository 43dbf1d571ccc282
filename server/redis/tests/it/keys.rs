//! `COMMAND GETKEYS` and the key positions of `COMMAND INFO`, beside a real `redis-server`.

use std::collections::BTreeSet;

use bytes::Bytes;
use rumormill_redis::data::{COMMANDS, Context, Dataset, run};
use rumormill_redis::reply::{Protocol, Reply};

use super::draw::Draw;
use super::server::{Answer, Server, read, words};

fn explain(question: &[Bytes]) -> Answer {
    let mut encoded = Vec::new();
    COMMANDS
        .explain(question)
        .unwrap_or_else(Reply::Fault)
        .encode(Protocol::default(), &mut encoded);
    read(&encoded).unwrap().0
}

/// First key, last key and step in a reply to `COMMAND INFO`, and whether it has the flag `movablekeys`.
fn key_positions(info: &Answer) -> (&[Answer], bool) {
    let Answer::Many(_, commands) = info else { panic!("{info:?}") };
    let Answer::Many(_, fields) = &commands[0] else { panic!("{info:?}") };
    let Answer::Many(_, flags) = &fields[2] else { panic!("{info:?}") };
    (&fields[3..6], flags.contains(&Answer::One(b'+', "movablekeys".into())))
}

#[test]
#[ignore = "needs redis-server"]
fn commands_have_the_same_key_positions_as_in_redis() {
    let mut server = Server::start();
    let differing = COMMANDS.iter().map(|command| command.name).filter(|name| {
        let question = words(&format!("command info {name}"));
        key_positions(&explain(&question)) != key_positions(&server.ask(&[question])[0])
    });
    // Redis counts shard channels as keys, and the patterns of `SORT_RO` as movable keys.
    assert_eq!(differing.collect::<Vec<_>>(), ["sort_ro", "spublish"]);
}

#[test]
#[ignore = "needs redis-server"]
fn valid_commands_have_the_same_keys_as_in_redis() {
    let mut server = Server::start();
    let (mut draw, mut compared) = (Draw::new(1), BTreeSet::new());
    for _ in 0..20_000 {
        let command = draw.command();
        let mut ctx = Context { now_ms: 1, ..Context::default() };
        let is_refused =
            matches!(run(&mut Dataset::default(), &mut ctx, &command), Reply::Fault(_));
        // Redis before 7.2 has no `ZRANK … WITHSCORE`, and does not describe calls without arguments, nor `PFMERGE`
        // without a source.
        let is_short =
            command.len() <= 1 + usize::from(command[0].eq_ignore_ascii_case(b"pfmerge"));
        let is_new = command.last().is_some_and(|word| word.eq_ignore_ascii_case(b"withscore"));
        if is_refused || is_new || is_short {
            continue;
        }
        let question = [words("command getkeys"), command.clone()].concat();
        let (ours, theirs) = (explain(&question), server.ask(&[question]).remove(0));
        assert_eq!(ours, theirs, "{command:?}");
        compared.insert(command[0].to_ascii_lowercase());
    }
    assert!(compared.len() > 120, "{} commands were compared", compared.len());
}
