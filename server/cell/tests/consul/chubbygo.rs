//! The programs that came with ChubbyGo, asked of a cell. Where it had a time for each lock, there are sessions here.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use tokio::time::Instant;

use super::cell::{Cell, Server};

/// Does the same in many clients at once, each at one of the servers.
fn at_once<T: Send>(
    cell: &Cell,
    clients: usize,
    work: impl Fn(usize, &Server) -> T + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let work = &work;
        let run = |client| {
            let server = &cell.servers[client % cell.servers.len()];
            scope.spawn(move || work(client, server))
        };
        let clients: Vec<_> = (0..clients).map(run).collect();
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    })
}

/// `client_base`: each client reads what it has just written.
#[test]
fn clients_read_what_they_wrote() {
    let cell = Cell::start("base", None);
    let began = Instant::now();
    at_once(&cell, 20, |client, server| {
        for number in 0..25 {
            let (path, value) = (format!("kv/client/{client}"), format!("{client}:{number}"));
            assert_eq!(server.ask("PUT", &path, &value).body, "true");
            let other = &cell.servers[(client + number) % cell.servers.len()];
            assert_eq!(other.ask("GET", &format!("{path}?raw"), "").body, value);
        }
    });
    println!("1000 requests of 20 clients took {:?}", began.elapsed());
}

/// `lock_base`: creation and deletion of a file, readers, and a writer whose session expires.
#[test]
fn a_lock_whose_holder_is_silent_goes_to_the_next() {
    let cell = Cell::start("lock", None);
    let server = &cell.servers[0];
    let created = || server.ask("GET", "kv/dir/file", "").json()[0]["CreateIndex"].as_u64();
    assert_eq!(server.ask("PUT", "kv/dir/file?cas=0", "").body, "true");
    let first = created();
    assert_eq!(server.ask("DELETE", "kv/dir/file", "").body, "true");
    assert_eq!(server.ask("PUT", "kv/dir/file?cas=0", "").body, "true");
    assert!(created() > first, "another file of the same name");

    let [a, b] = [(); 2].map(|()| server.session(r#"{"TTL":"30s"}"#));
    let ask = |what: &str| server.ask("PUT", &format!("kv/dir/file?{what}"), "");
    for reader in [&a, &b] {
        assert_eq!(ask(&format!("acquire={reader}&mode=read")).body, "true");
    }
    for reader in [&a, &b] {
        assert_eq!(ask(&format!("release={reader}")).body, "true");
    }

    let silent = server.session(r#"{"TTL":"2s","LockDelay":0}"#);
    let old = ask(&format!("acquire={silent}")).token;
    assert_eq!(ask(&format!("acquire={a}")).body, "false");
    let new = ask(&format!("acquire={a}&wait-in-line=20s")).token;
    assert!(old.is_some() && new > old, "{new:?} after {old:?}");
    let check = |token: Option<u64>| {
        server.ask("GET", &format!("kv/dir/file?fencing-token={}", token.unwrap()), "").status
    };
    assert_eq!((check(old), check(new)), (412, 200));
    assert_eq!(ask(&format!("release={silent}")).body, "false");
    assert_eq!(ask(&format!("release={a}")).body, "true");
    assert_eq!(check(new), 412);
    assert_eq!(server.ask("DELETE", "kv/dir/file", "").body, "true");
}

/// `lock_expand`: nine writers at once, then readers among writers.
#[test]
fn of_nine_writers_one_has_the_lock() {
    let cell = Cell::start("race", None);
    let sessions = at_once(&cell, 9, |_, server| server.session(r#"{"TTL":"60s"}"#));
    let take = |client: usize, server: &Server, how: &str| {
        server.ask("PUT", &format!("kv/race?acquire={}{how}", sessions[client]), "")
    };
    let give = |client: usize, server: &Server| {
        server.ask("PUT", &format!("kv/race?release={}", sessions[client]), "").body
    };
    let tokens = at_once(&cell, 9, |client, server| take(client, server, "").token);
    let winners: Vec<_> = (0..9).filter(|&client| tokens[client].is_some()).collect();
    assert_eq!(winners.len(), 1, "{tokens:?}");
    assert_eq!(give(winners[0], &cell.servers[0]), "true");
    let next = take(0, &cell.servers[0], "").token;
    assert!(next > tokens[winners[0]]);
    assert_eq!(give(0, &cell.servers[0]), "true");

    // All get their turn. Who writes is alone, and so no token is given twice to writers.
    let tokens = at_once(&cell, 9, |client, server| {
        let reads = client < 4;
        let how = if reads { "&mode=read&wait-in-line=60s" } else { "&wait-in-line=60s" };
        let token = take(client, server, how).token.unwrap();
        let seen = server.ask("GET", "kv/race", "").json();
        let readers = seen[0]["Readers"].as_array().map_or(0, Vec::len);
        assert_eq!(readers > 0, reads, "{seen}");
        assert_eq!(give(client, server), "true");
        token
    });
    let writers: BTreeSet<_> = tokens[4..].iter().collect();
    assert_eq!(writers.len(), 5, "{tokens:?}");
}

/// Changes a number if the change is allowed, as often as it takes.
fn count(server: &Server, change: impl Fn(i64) -> Option<i64>) -> bool {
    loop {
        let now = server.ask("GET", "kv/counter", "").json();
        let text = server.ask("GET", "kv/counter?raw", "").body;
        let Some(next) = change(text.parse().unwrap()) else { return false };
        let path = format!("kv/counter?cas={}", now[0]["ModifyIndex"]);
        if server.ask("PUT", &path, &next.to_string()).body == "true" {
            return true;
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// `CAS_base`: a counter with a floor and a ceiling.
#[test]
fn a_counter_keeps_its_bounds() {
    let cell = Cell::start("count", None);
    assert_eq!(cell.servers[0].ask("PUT", "kv/counter", "8").body, "true");
    let wins = |change: fn(i64) -> Option<i64>| {
        let won = at_once(&cell, 9, |_, server| count(server, change));
        won.into_iter().filter(|&won| won).count()
    };
    assert_eq!(wins(|number| (number > 0).then_some(number - 1)), 8);
    assert_eq!(wins(|number| (number < 8).then_some(number + 1)), 8);
    assert_eq!(wins(|number| (number == 8).then_some(10)), 1);
    assert_eq!(cell.servers[1].ask("GET", "kv/counter?raw", "").body, "10");
}
