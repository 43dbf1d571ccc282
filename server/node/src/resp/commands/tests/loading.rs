//! Tests of a store that is loading.

use super::*;

const LOADING: &str = "-LOADING Redis is loading the dataset in memory";

/// Commands that neither return nor change keys. `INFO` counts the keys, but says that the store is loading.
#[rustfmt::skip]
const WITHOUT_KEYS: &[&str] = &[
    "auth", "client", "command", "config", "discard", "echo", "gossip", "gossip|health", "gossip|members", "hello", "info",
    "memory", "multi", "object", "psubscribe", "publish", "pubsub", "punsubscribe", "quit", "reset", "role", "script",
    "select", "shutdown", "subscribe", "time", "unsubscribe", "unwatch", "wait",
];
/// Commands none of whose subcommands returns or changes keys.
const GROUPS_WITHOUT_KEYS: &[&str] = &["client", "command", "config", "pubsub", "script"];

fn loading() -> Fixture {
    let mut fixture = Fixture::new(None);
    fixture.shared.is_loading = true;
    fixture
}

/// A new command fails this test until it is either refused or listed as one without keys.
#[test]
fn every_command_that_uses_keys_is_refused() {
    let mut refused = 0;
    for name in TABLE.iter().map(|command| command.name) {
        let (group, subcommand) = name.split_once('|').unwrap_or((name, ""));
        let is_exempt = WITHOUT_KEYS.contains(&name) || GROUPS_WITHOUT_KEYS.contains(&group);
        // `EXEC` has its own test, because the outcome depends on the queued commands.
        if is_exempt || subcommand == "help" || name == "exec" {
            continue;
        }
        let mut fixture = loading();
        let calls = (0..10).map(|count| format!("{group} {subcommand}{}", " 1".repeat(count)));
        let mut replies = calls.map(|line| fixture.send(&line));
        let reply = replies.find(|reply| !reply.contains("wrong number of arguments"));
        assert_eq!(reply.as_deref(), Some(LOADING), "{name}");
        assert_eq!(fixture.replica.store().last_write(), 0, "{name}");
        refused += 1;
    }
    assert!(refused > 130, "{refused}");
}

#[test]
fn clients_can_connect_publish_and_inspect_the_cluster() {
    let mut fixture = loading();
    fixture.check(&[("SELECT 0", "+OK"), ("PUBLISH c m", ":0")]);
    assert!(fixture.send("INFO").contains("loading:1"));
    assert!(fixture.send("GOSSIP MEMBERS").starts_with("*1 "));
    assert!(fixture.send("GOSSIP HEALTH").starts_with("*12 "));
    fixture.check(&[("MULTI", "+OK"), ("ECHO a", "+QUEUED"), ("EXEC", "*1 $1 a")]);
    fixture.send("SUBSCRIBE c");
    fixture.check(&[("PING", "*2 $4 pong $0 ")]);
}

#[test]
fn a_transaction_fails_if_the_store_was_loading_at_any_of_its_steps() {
    for line in ["GET a", "SET a 1", "GOSSIP KEY a"] {
        let mut fixture = Fixture::new(None);
        fixture.check(&[("MULTI", "+OK"), (line, "+QUEUED")]);
        fixture.shared.is_loading = true;
        let reply = fixture.send("EXEC");
        assert!(reply.ends_with(&LOADING[1..]), "{line}: {reply}");
        assert_eq!(fixture.replica.store().last_write(), 0);
    }
    let mut fixture = loading();
    fixture.check(&[("MULTI", "+OK"), ("SET a 1", LOADING)]);
    fixture.shared.is_loading = false;
    fixture.check(&[("SET b 1", "+QUEUED")]);
    assert!(fixture.send("EXEC").starts_with("-EXECABORT "));

    let mut fixture = loading();
    fixture.check(&[("WATCH a", LOADING)]);
    fixture.shared.is_loading = false;
    fixture.check(&[("MULTI", "+OK"), ("SET a 1", "+QUEUED")]);
    assert!(fixture.send("EXEC").starts_with("-EXECABORT "));
}

#[test]
fn a_cache_refuses_only_reads_and_writes() {
    let mut fixture = loading();
    fixture.shared.is_cache = true;
    fixture.check(&[
        ("GET a", LOADING),
        ("EVAL 'return 1' 0", LOADING),
        ("WATCH a", "+OK"),
        ("GOSSIP KEY a", "*0"),
    ]);
}
