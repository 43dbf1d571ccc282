//! `COMMAND GETKEYS` beside a real `redis-server`.

use std::collections::BTreeSet;

use rumormill_redis::data::{COMMANDS, Context, Dataset, run};
use rumormill_redis::reply::{Protocol, Reply};

use super::draw::Draw;
use super::server::{Server, read, words};

#[test]
fn valid_commands_have_the_same_keys_as_in_redis() {
    let Some(mut server) = Server::start() else {
        eprintln!("skipped: there is no redis-server");
        return;
    };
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
        let mut ours = Vec::new();
        COMMANDS
            .explain(&question)
            .unwrap_or_else(Reply::Fault)
            .encode(Protocol::default(), &mut ours);
        let (ours, theirs) = (read(&ours).unwrap().0, server.ask(&[question]).remove(0));
        assert_eq!(ours, theirs, "{command:?}");
        compared.insert(command[0].to_ascii_lowercase());
    }
    assert!(compared.len() > 120, "{} commands were compared", compared.len());
}
