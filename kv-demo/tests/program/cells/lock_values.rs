//! A lock never erases the value of its key, not even at a server of 0.1.9.

use std::net::SocketAddr;
use std::sync::mpsc;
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

/// Returns a client of a strict proxy in front of `server`. The proxy requires the length of each `PUT`, refuses the
/// mode `keep` as a server of 0.1.9 does, and reports each such refusal on the returned channel.
fn client_of_old_server(server: SocketAddr) -> (Client, mpsc::Receiver<()>) {
    let (on_refusal, refusals) = mpsc::channel();
    let refuse = |status| format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
    let proxy = start_relay(move |request| {
        Some(if request.starts_with("PUT") && !request.contains("content-length: ") {
            refuse("411 Length Required")
        } else if request.contains("mode=keep") {
            let _ = on_refusal.send(());
            refuse("400 Bad Request")
        } else {
            exchange(&mut connect(server), request)
        })
    });
    (Client::new([proxy.to_string()]), refusals)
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
fn an_old_server_locks_only_keys_without_a_value() {
    let dir = Dir::new("lock-old-server");
    let cell = start_cell(&dir);
    let (client, refusals) = client_of_old_server(cell.http);
    let [holder, waiter] = ["holder", "waiter"].map(|name| client.open_session(name, TTL).unwrap());
    let error = holder.lock("setting", Mode::Write, TIMEOUT).unwrap_err();
    assert!(error.to_string().contains("upgrade"), "{error}");
    assert!(holder.lock("setting", Mode::Read, TIMEOUT).unwrap().is_some());
    assert!(holder.unlock("setting").unwrap());
    assert_eq!(client.get("setting").unwrap().unwrap(), "old");

    // The first lock creates the key, and the second lock finds it empty.
    let first = waiter.lock("job", Mode::Write, Duration::ZERO).unwrap().unwrap();
    assert_eq!(holder.lock("job", Mode::Write, Duration::ZERO).unwrap(), None);
    assert!(waiter.unlock("job").unwrap());
    let second = holder.lock("job", Mode::Write, TIMEOUT).unwrap().unwrap();
    assert!(second > first && client.is_held("job", second).unwrap());

    // The holder stores a value while another session waits.
    refusals.try_iter().for_each(drop);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.lock("job", Mode::Write, TIMEOUT));
        (0..2).for_each(|_| refusals.recv_timeout(TIMEOUT).unwrap());
        client.put("job", "result").unwrap();
        assert!(holder.unlock("job").unwrap_err().to_string().contains("upgrade"));
        holder.close();
        assert!(waiting.join().unwrap().unwrap_err().to_string().contains("upgrade"));
    });
    assert_eq!(client.get("job").unwrap().unwrap(), "result");
}
