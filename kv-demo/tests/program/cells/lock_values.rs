//! A lock never erases the value of its key.

use std::net::SocketAddr;
use std::time::Duration;

use rumormill_lock::blocking::{Client, Mode};

use super::retries::{ask, connect, exchange, start_relay};
use crate::common::{Cell, Dir, TIMEOUT, binary, wait_for};

const TTL: Duration = Duration::from_secs(60);

fn start_cell(dir: &Dir) -> Cell {
    let cell = Cell::start(dir);
    let is_written = || ask(cell.http, "PUT /v1/kv/setting?flags=7", "old").0 == 200;
    wait_for("the cell serves", || is_written().then_some(()));
    cell
}

/// Returns a client of a strict proxy in front of `server`, which requires the length of each `PUT`.
fn client_behind_proxy(server: SocketAddr) -> Client {
    let proxy = start_relay(move |request| {
        Some(if request.starts_with("PUT") && !request.contains("content-length: ") {
            "HTTP/1.1 411 Length Required\r\ncontent-length: 0\r\n\r\n".to_owned()
        } else {
            exchange(&mut connect(server), request)
        })
    });
    Client::new([proxy.to_string()])
}

#[test]
fn a_key_keeps_its_value_and_flags_through_locks_and_releases() {
    let dir = Dir::new("lock-keeps-value");
    let cell = start_cell(&dir);
    let client = Client::new([cell.http.to_string()]);
    let value = || client.get("setting").unwrap().unwrap();
    let http = cell.http.to_string();
    let locked = binary().args(["lock", "--http", &http, "setting", "--", "true"]).status();
    assert!(locked.unwrap().success());
    let [holder, waiter] = ["holder", "waiter"].map(|name| client.open_session(name, TTL).unwrap());
    assert!(holder.lock("setting", Mode::Write, Duration::ZERO).unwrap().is_some());
    assert!(holder.unlock("setting").unwrap());
    assert_eq!(value(), "old");
    assert_eq!(cell.ask("kv/setting")[0]["Flags"], 7);

    assert!(holder.lock("setting", Mode::Write, Duration::ZERO).unwrap().is_some());
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.lock("setting", Mode::Write, TIMEOUT));
        wait_for("one waits", || (cell.ask("kv/setting")[0]["Waiting"] == 1).then_some(()));
        client.put("setting", "new").unwrap();
        assert!(holder.unlock("setting").unwrap());
        assert!(waiting.join().unwrap().unwrap().is_some());
    });
    assert_eq!(value(), "new");
}

#[test]
fn a_lock_passes_a_proxy_that_requires_the_length_of_an_empty_body() {
    let dir = Dir::new("lock-strict-proxy");
    let cell = start_cell(&dir);
    let holder = client_behind_proxy(cell.http).open_session("holder", TTL).unwrap();
    assert!(holder.lock("setting", Mode::Write, Duration::ZERO).unwrap().is_some());
    assert!(holder.unlock("setting").unwrap());
}
