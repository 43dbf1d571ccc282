//! The blocking client, at three servers in one process.

use std::time::Duration;

use rumormill_lock::blocking::{Client, Mode, Session};
use rumormill_lock::{ClientError, Entry, GRACE, Standing, Tree};

use crate::consul::cell::Cell;

/// Waits in the lock's queue until `meanwhile` has run, and beyond.
fn wait_in_line(
    client: &Client,
    session: &Session,
    meanwhile: impl FnOnce(),
) -> Result<Option<u64>, ClientError> {
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| session.lock("job", Mode::Write, Duration::from_secs(60)));
        while !client.get_path("kv/job").unwrap().contains("\"Waiting\":1") {
            std::thread::sleep(Duration::from_millis(10));
        }
        meanwhile();
        waits.join().unwrap()
    })
}

#[test]
fn a_lock_survives_a_server_but_not_its_key() {
    let mut cell = Cell::start("client", None);
    let client = Client::new(cell.servers.iter().map(|server| server.addr().to_string()));
    let open = |name| client.open_session(name, Duration::from_secs(15)).unwrap();
    let (first, second, third) = (open("first"), open("second"), open("third"));
    let old = first.lock("job", Mode::Write, Duration::ZERO).unwrap().unwrap();
    assert_eq!(second.lock("job", Mode::Write, Duration::ZERO).unwrap(), None);

    let new = wait_in_line(&client, &second, || {
        cell.kill(cell.leader());
        assert!(first.unlock("job").unwrap());
    });
    let new = new.unwrap().unwrap();
    assert!(new > old);
    assert!(client.is_held("job", new).unwrap());

    let ended = wait_in_line(&client, &third, || third.close());
    assert!(matches!(ended, Err(ClientError::Expired)), "{ended:?}");

    client.ask_path("DELETE", "kv/job", "").unwrap();
    assert!(!client.is_held("job", new).unwrap());
    assert_eq!(second.standing(), Standing::Safe, "only the lock is lost");
}

/// Fails to compile if an error is new: programs may list them all.
const fn name(error: &ClientError) -> &'static str {
    match error {
        ClientError::Unanswered(_) => "unanswered",
        ClientError::Refused { .. } => "refused",
        ClientError::Expired => "expired",
        ClientError::NoCell => "no cell",
        ClientError::Thread(_) => "no thread",
    }
}

#[test]
fn programs_of_the_first_release_go_on() {
    let cell = Cell::start("first-release", Some("s3cret"));
    let servers = cell.servers.iter().map(|server| server.addr().to_string());
    let stranger = Client::new(servers);
    assert_eq!(name(&stranger.get("k").unwrap_err()), "refused");
    let client = stranger.with_token("s3cret").with_datacenter("DC1".parse().unwrap());
    let session = client.open_session("all", Duration::from_secs(2)).unwrap();
    let token = session.lock("job", Mode::Write, Duration::MAX).unwrap().unwrap();
    assert!(client.is_held("job", token).unwrap() && !client.is_held("job", token + 1).unwrap());
    assert_eq!([session.unlock("job").unwrap(), session.unlock("job").unwrap()], [true, false]);
    assert!(session.lock("shared", Mode::Read, Duration::ZERO).unwrap().is_some());

    client.put("a/\u{e9} \"b\"", "v\n").unwrap();
    assert_eq!(client.get("a/\u{e9} \"b\"").unwrap().as_deref(), Some("v\n"));
    assert_eq!(client.get("a/c").unwrap(), None);
    let Tree { index, entries } = client.tree("a/", None, Duration::ZERO).unwrap();
    let [Entry { key, value, created }] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!((&key[..], &value[..]), ("a/\u{e9} \"b\"", &b"v\n"[..]));
    assert!(*created > token && *created <= index);
    let later = client.tree("a/", Some(index), Duration::from_millis(50)).unwrap();
    assert_eq!(later.entries, entries);
    client.delete_tree("a/").unwrap();
    assert_eq!(client.tree("a/", None, Duration::ZERO).unwrap().entries, []);

    let set = r#"[{"KV":{"Verb":"set","Key":"k","Value":"dg=="}}]"#;
    assert!(client.transact(set).unwrap().contains("ModifyIndex"));
    assert!(client.get_path("kv/k?raw").unwrap() == "v");
    assert_eq!(client.ask_path("DELETE", "kv/k", "").unwrap(), "true");
    // The session renews itself.
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(session.standing(), Standing::Safe);
    session.close();
    assert_eq!(session.standing(), Standing::Expired);
    let ended = session.lock("job", Mode::Write, GRACE).unwrap_err();
    assert_eq!(name(&ended), "expired");
}
