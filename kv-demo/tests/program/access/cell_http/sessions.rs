//! Sessions, locks and tickets of several teams in one cell, and the lists that name keys.

use std::net::SocketAddr;

use serde_json::json;

use super::{GuardedCell, TOKENS, column, secret, txn};
use crate::common::redis::Client;
use crate::common::{free_ports, wait_for};

/// Starts a cell that also has `neighbour`, who reads `a/` and writes `b/`, and `colleague`, who writes `a/`.
fn start(test: &str) -> GuardedCell {
    let more = [
        ("neighbour", "read_keys = ['a/']\nwrite_keys = ['b/']"),
        ("colleague", "write_keys = ['a/']"),
    ];
    GuardedCell::start_with(test, &[&TOKENS[..], &more].concat(), &[])
}

#[test]
fn a_reader_of_a_lock_cannot_harm_its_holder() {
    let cell = start("cell-lock-reader");
    let (holder, unused) = (cell.session("writer", &["a/lock"]), cell.session("writer", &[]));
    assert_eq!(cell.json("neighbour", "GET /v1/kv/a/lock", "")[0]["Session"], holder);
    for id in [&holder, &unused] {
        for line in [
            format!("PUT /v1/session/renew/{id}"),
            format!("PUT /v1/session/destroy/{id}"),
            format!("PUT /v1/kv/b/1?acquire={id}"),
            format!("PUT /v1/kv/b/1?ephemeral={id}"),
            format!("PUT /v1/kv/a/lock?release={id}"),
        ] {
            assert_eq!(cell.status("neighbour", &line), 403, "{line}");
        }
        let lock = json!([{ "KV": { "Verb": "lock", "Key": "b/1", "Session": id } }]);
        assert_eq!(cell.ask("neighbour", "PUT /v1/txn", &lock.to_string()).0, 403);
    }

    // The holder's ticket neither fetches the holder's response nor uses up the holder's numbers.
    let with_ticket = |number| format!("PUT /v1/txn?ticket={holder},{number}");
    let first = cell.json("writer", &with_ticket(1), &txn(&[("set", "a/1")]));
    for number in [1, 9] {
        let own = cell.json("neighbour", &with_ticket(number), &txn(&[("set", "b/1")]));
        assert_eq!(own["Results"][0]["KV"]["Key"], "b/1");
    }
    assert_eq!(cell.json("writer", &with_ticket(1), &txn(&[("set", "a/again")])), first);
    cell.json("writer", &with_ticket(2), &txn(&[("set", "a/2")]));
    cell.json("writer", &format!("PUT /v1/session/renew/{holder}"), "");
}

#[test]
fn a_session_follows_its_creator_and_its_keys() {
    let cell = start("cell-session-rules");
    let renew = |token, id: &str| cell.status(token, &format!("PUT /v1/session/renew/{id}"));
    let (holder, unused) = (cell.session("writer", &["a/lock"]), cell.session("writer", &[]));
    let foreign = cell.session("other", &["b/lock"]);
    let both = cell.session("admin", &["a/both", "b/both"]);
    assert_eq!(
        [&holder, &unused, &foreign, &both].map(|id| renew("writer", id)),
        [200, 200, 403, 403]
    );
    assert_eq!([&holder, &unused].map(|id| renew("colleague", id)), [200, 403]);

    for (token, mut expected) in [
        ("writer", vec![&holder, &unused, &both]),
        ("reader", vec![&holder, &both]),
        ("other", vec![&foreign, &both]),
    ] {
        expected.sort();
        for line in ["GET /v1/session/list", "GET /v1/session/node/a"] {
            assert_eq!(column(&cell.json(token, line, ""), "ID"), expected, "{token}: {line}");
        }
    }
    assert_eq!(cell.json("other", &format!("GET /v1/session/info/{holder}"), ""), json!([]));
    let locks = cell.json("other", "GET /v1/locks", "");
    assert_eq!(
        (column(&locks["Locks"], "Key"), &locks["LeftOut"]),
        (vec!["b/both", "b/lock"], &json!(0))
    );

    // Its client must learn that a session has ended, whoever created it.
    cell.json("colleague", &format!("PUT /v1/session/destroy/{holder}"), "");
    assert_eq!([renew("writer", &holder), renew("colleague", &holder)], [404, 404]);

    // A creator that has lost a prefix cannot keep its locks there alive.
    cell.files.write(&[("other", "write_keys = ['c/']")]);
    wait_for("the rules change", || (cell.status("other", "PUT /v1/kv/c/1") == 200).then_some(()));
    assert_eq!(renew("other", &foreign), 403);
}

#[test]
fn statistics_name_no_redis_key_that_the_token_may_not_read() {
    let resp = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let cell = GuardedCell::start_with("cell-redis-lists", &TOKENS, &["--resp", &resp.to_string()]);
    let mut redis = Client::new(resp);
    // The reply does not matter here: the rules of Redis' port have tests of their own.
    redis.ask(&format!("AUTH admin {}", secret("admin")));
    for key in ["a/queue", "b/queue"] {
        wait_for("Redis serves", || {
            redis.ask(&format!("RPUSH {key} job")).starts_with(':').then_some(())
        });
    }
    let queues = |token| cell.json(token, "GET /v1/redis/queues", "");
    wait_for("both lists are found", || {
        (column(&queues("admin")["Queues"], "Key").len() == 2).then_some(())
    });
    let visible = queues("reader");
    assert_eq!(
        (column(&visible["Queues"], "Key"), &visible["LeftOut"]),
        (vec!["a/queue"], &json!(0))
    );

    let slowest = |token| cell.json(token, "GET /v1/redis", "")["Slowest"].to_string();
    wait_for("a command is slow", || {
        redis.ask("EVAL \"for i=1,5000000 do end return 1\" 1 b/queue");
        slowest("admin").contains("b/queue").then_some(())
    });
    assert!(slowest("metrics").contains("EVAL") && !slowest("metrics").contains("b/queue"));
    assert!(!cell.ask("metrics", "GET /metrics", "").1.contains("/queue"));
}
