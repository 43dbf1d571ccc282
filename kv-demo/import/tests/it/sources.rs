//! Sources of many kinds: each is imported completely, or refused with the fix.

use std::cell::Cell;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use kv_import::{DatabaseChoice, Import, ImportError, Intent};

use super::client::{Client, endpoint, import, switch};
use super::process::Process;

/// Creates keys of several types.
fn fill(addr: &str) -> Client {
    let mut client = Client::open(addr);
    for line in [
        "SET a 1",
        "SET b 2 EX 9999",
        "HSET h f v",
        "RPUSH l a b",
        "ZADD z 1.5 m",
        "XADD x 1-1 a b",
    ] {
        assert!(!client.ask(line).starts_with('-'), "{line}");
    }
    client
}

/// Whether a write is refused or paused.
fn is_closed(addr: &str) -> bool {
    let (addr, line) = (addr.to_owned(), "SET late 1");
    let write = thread::spawn(move || Client::open(&addr).ask(line));
    thread::sleep(Duration::from_millis(300));
    !write.is_finished() || write.join().unwrap().starts_with("-NOREPLICAS")
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_names_its_master() {
    let master = Process::start(&[]);
    let target = Process::start(&[]);
    let place = master.addr.replace(':', " ");
    let replica = Process::start(&["--replicaof", &place]);
    let refused = switch(&import(&replica, &target)).0.unwrap_err();
    assert!(refused.to_string().contains(&master.addr), "{refused}");
}

#[test]
#[ignore = "needs redis-server"]
fn a_target_with_one_database_takes_one() {
    let source = Process::start(&[]);
    let target = Process::start(&["--databases", "1"]);
    let (mut client, mut there) = (fill(&source.addr), Client::open(&target.addr));
    client.ask_all(&["SELECT 3", "SET a 3", "SET c 3"].map(Into::into));
    let all = import(&source, &target);
    let refused = switch(&all).0;
    assert!(matches!(refused, Err(ImportError::Databases { count: 1, .. })), "{refused:?}");
    assert_eq!(there.ask("DBSIZE"), ":0");
    let database = Some(DatabaseChoice { from: 5, to: None });
    let refused = switch(&Import { database, ..import(&source, &target) }).0.unwrap_err();
    assert!(refused.to_string().ends_with("--database: 0, 3") && !is_closed(&source.addr));

    // Changes in other databases are ignored while following.
    let steps = Cell::new(0);
    let intent = || {
        steps.set(steps.get() + 1);
        if steps.get() == 40 {
            client_of(&source, "FLUSHDB");
        }
        if steps.get() < 80 { Intent::Follow } else { Intent::Switch }
    };
    let one = Import { database: Some(DatabaseChoice { from: 3, to: None }), ..all };
    let outcome = one.run(intent, |_| {}).unwrap().unwrap();
    assert_eq!((outcome.keys, outcome.missing.len()), ((2, 2), 0));
    assert_eq!([there.ask("GET a"), there.ask("GET c")], ["3", "3"]);
}

fn client_of(server: &Process, line: &str) -> String {
    Client::open(&server.addr).ask(line)
}

#[test]
#[ignore = "needs redis-server"]
fn the_only_database_with_keys_needs_no_name() {
    let source = Process::start(&[]);
    let target = Process::start(&["--databases", "1"]);
    Client::open(&source.addr).ask_all(&["SELECT 3", "SET a 3"].map(Into::into));
    assert_eq!(switch(&import(&source, &target)).0.unwrap().keys, (1, 1));
    assert_eq!(client_of(&target, "GET a"), "3");
}

#[test]
#[ignore = "needs redis-server"]
fn a_flushed_source_leaves_no_keys_behind() {
    for events in [false, true] {
        let source = Process::start(&[]);
        let target = Process::start(&[]);
        let mut client = fill(&source.addr);
        if events {
            client.ask("ACL SETUSER default -psync");
        }
        let steps = Cell::new(0);
        let intent = || {
            steps.set(steps.get() + 1);
            if steps.get() == 40 {
                client_of(&source, "FLUSHALL");
                client_of(&source, "SET new 1");
            }
            if steps.get() < 80 { Intent::Follow } else { Intent::Switch }
        };
        let outcome = import(&source, &target).run(intent, |_| {}).unwrap().unwrap();
        assert_eq!((outcome.keys, outcome.missing.len()), ((1, 1), 0), "events: {events}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_source_is_closed_whatever_its_settings_were() {
    let source = Process::start(&["--min-replicas-max-lag", "0"]);
    let target = Process::start(&[]);
    let mut client = fill(&source.addr);
    let outcome = switch(&import(&source, &target)).0.unwrap();
    assert!(is_closed(&source.addr));
    for command in outcome.reopening.unwrap() {
        let words: Vec<_> = command.iter().map(|word| String::from_utf8_lossy(word)).collect();
        assert_eq!(client.ask(&words.join(" ")), "+OK");
    }
    assert!(!is_closed(&source.addr));
    client.ask("CONFIG GET min-replicas-max-lag");
    assert_eq!([client.hear(), client.hear()], ["min-replicas-max-lag", "0"], "as it was");
}

#[test]
#[ignore = "needs redis-server"]
fn a_managed_source_needs_no_settings_and_no_replicas() {
    let gone = ["CONFIG", "PSYNC", "SYNC", "REPLCONF"];
    let gone = gone.iter().flat_map(|name| ["--rename-command", name, ""]);
    for events in [&[][..], &["--notify-keyspace-events", "AKE"]] {
        let flags: Vec<&str> = gone.clone().chain(events.iter().copied()).collect();
        let source = Process::start(&flags);
        let target = Process::start(&[]);
        drop(fill(&source.addr));
        let (outcome, told) = switch(&import(&source, &target));
        let outcome = outcome.unwrap();
        assert_eq!((outcome.keys, outcome.missing.len()), ((6, 6), 0));
        assert_eq!(told.contains("all keys are compared again"), events.is_empty(), "{told}");
        assert!(outcome.reopening.is_some() && is_closed(&source.addr));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_source_that_cannot_be_closed_is_compared_while_nobody_writes() {
    let gone = ["CONFIG", "PSYNC", "CLIENT"].iter().flat_map(|name| ["--rename-command", name, ""]);
    let source = Process::start(&gone.collect::<Vec<_>>());
    let target = Process::start(&[]);
    drop(fill(&source.addr));
    let import = import(&source, &target);
    assert!(switch(&import).0.unwrap().reopening.is_none());
    let again = Import { replaces: true, ..import };
    assert_eq!(switch(&again).0.unwrap().keys, (6, 6));

    let is_over = std::sync::atomic::AtomicBool::new(false);
    let refused = thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = Client::open(&source.addr);
            while !is_over.load(std::sync::atomic::Ordering::Relaxed) {
                client.ask("INCR count");
            }
        });
        // On a busy machine the writer may get no turn during a whole switch, which then rightly succeeds.
        let refused = (0..50).find_map(|_| switch(&again).0.err());
        is_over.store(true, std::sync::atomic::Ordering::Relaxed);
        refused
    });
    assert!(matches!(refused, Some(ImportError::StillWritten { .. })), "{refused:?}");
}

#[test]
#[ignore = "needs redis-server"]
fn an_idle_connection_may_be_ended() {
    let source = Process::start(&["--timeout", "1"]);
    let target = Process::start(&["--timeout", "1"]);
    drop(fill(&source.addr));
    let steps = Cell::new(0);
    let intent = || {
        steps.set(steps.get() + 1);
        if steps.get() % 10 == 5 && steps.get() < 40 {
            thread::sleep(Duration::from_millis(2_500));
        }
        if steps.get() < 40 { Intent::Follow } else { Intent::Switch }
    };
    let outcome = import(&source, &target).run(intent, |_| {}).unwrap().unwrap();
    assert_eq!((outcome.keys, outcome.missing.len()), ((6, 6), 0));
}

#[test]
#[ignore = "needs redis-server"]
fn a_user_of_the_acl_needs_a_few_permissions() {
    let source = Process::start(&[]);
    let target = Process::start(&[]);
    let mut client = fill(&source.addr);
    let rules = "on >secret allkeys allchannels -@all +@read +@connection +info +psync +replconf +config|get +config|set +time +del";
    assert_eq!(client.ask(&format!("ACL SETUSER mover {rules}")), "+OK");
    let mut import = import(&source, &target);
    import.from.user = Some("mover".to_owned());
    import.from.password = Some("secret".to_owned());
    let outcome = switch(&import).0.unwrap();
    assert_eq!((outcome.keys, outcome.reopening.is_some()), ((6, 6), true));
}

/// Command that loads a library with one function of the same name.
fn load(name: &str, result: u8) -> String {
    let code = format!("redis.register_function('{name}', function() return {result} end)");
    format!("FUNCTION LOAD REPLACE \"#!lua name={name}\\n{code}\"")
}

#[test]
#[ignore = "needs redis-server"]
fn functions_are_imported_with_their_last_changes() {
    let source = Process::start(&[]);
    let target = Process::start(&[]);
    fill(&source.addr).ask_all(&[load("kept", 1), load("changed", 1), load("deleted", 1)]);
    let change = std::sync::Once::new();
    let intent = || {
        if Client::open(&target.addr).ask("FCALL deleted 0") == ":1" {
            let changes = [load("changed", 2), "FUNCTION DELETE deleted".to_owned()];
            change.call_once(|| drop(Client::open(&source.addr).ask_all(&changes)));
        }
        Intent::Switch
    };
    import(&source, &target).run(intent, |_| {}).unwrap();
    let calls = ["kept", "changed", "deleted"].map(|name| format!("FCALL {name} 0"));
    assert_eq!(Client::open(&target.addr).ask_all(&calls), [":1", ":2", "-ERR Function not found"]);
}

#[test]
#[ignore = "needs redis-server"]
fn functions_that_cannot_be_copied_stay_behind_only_with_partial() {
    let (plain, hidden) = (&[][..], &["--rename-command", "FUNCTION", ""][..]);
    for (rule, target_flags, cause) in [
        ("+function", hidden, "prices (the target has none)"),
        ("-function", plain, "1 libraries, as the source does not list them"),
    ] {
        let source = Process::start(&[]);
        let target = Process::start(target_flags);
        let setup = [load("prices", 1), format!("ACL SETUSER default {rule}")];
        assert_eq!(fill(&source.addr).ask_all(&setup), ["prices", "+OK"]);
        let refused = switch(&import(&source, &target)).0.unwrap_err();
        assert!(refused.to_string().contains(cause), "{refused}");
        assert_eq!(client_of(&source, "SET open 1"), "+OK");

        let (outcome, told) = switch(&Import { is_partial: true, ..import(&source, &target) });
        let line = format!("functions are not imported: {cause}");
        assert!(told.starts_with(&line), "{told}");
        assert!(outcome.unwrap().omissions[0].starts_with(&line));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn functions_may_move_between_libraries() {
    let source = Process::start(&[]);
    let target = Process::start(&[]);
    let swapped = |name: &str, other: &str| load(name, 1).replace(&format!("={name}"), other);
    Client::open(&target.addr).ask_all(&[swapped("a", "=b"), swapped("b", "=a")]);
    fill(&source.addr).ask_all(&[load("a", 2), load("b", 3)]);
    assert!(switch(&import(&source, &target)).0.unwrap().omissions.is_empty());
    assert_eq!(["FCALL a 0", "FCALL b 0"].map(|call| client_of(&target, call)), [":2", ":3"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_refused_question_is_not_taken_for_an_answer() {
    for (at_source, at_target) in [("-pttl", "+pttl"), ("+pttl", "-dbsize")] {
        let source = Process::start(&[]);
        let target = Process::start(&[]);
        fill(&source.addr).ask(&format!("ACL SETUSER default {at_source}"));
        client_of(&target, &format!("ACL SETUSER default {at_target}"));
        let refused = switch(&import(&source, &target)).0;
        assert!(matches!(refused, Err(ImportError::Refused { .. })), "{refused:?}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_key_that_the_target_fails_to_delete_is_reported() {
    let source = Process::start(&[]);
    let target = Process::start(&[]);
    client_of(&source, "SET gone 1");
    let is_deleted = Cell::new(false);
    let intent = || {
        if !is_deleted.get() && client_of(&target, "EXISTS gone") == ":1" {
            client_of(&target, "ACL SETUSER default -del -pttl");
            is_deleted.set(client_of(&source, "DEL gone") == ":1");
        }
        if is_deleted.get() { Intent::Switch } else { Intent::Follow }
    };
    let outcome = import(&source, &target).run(intent, |_| {}).unwrap().unwrap();
    assert_eq!((outcome.missing.len(), outcome.reopening), (1, None));
}

/// Starts a proxy for a server that replaces a text in its replies by another of the same length. Returns its address.
fn start_rewriting_proxy(server: &str, from: Vec<u8>, to: &'static [u8]) -> String {
    let (listener, server) = (TcpListener::bind("127.0.0.1:0").unwrap(), server.to_owned());
    let addr = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut server, from) = (TcpStream::connect(&server).unwrap(), from.clone());
            let mut requests = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut requests.0, &mut requests.1));
            thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(len @ 1..) = server.read(&mut buffer) {
                    if let Some(at) = buffer[..len].windows(from.len()).position(|it| it == from) {
                        buffer[at..at + to.len()].copy_from_slice(to);
                    }
                    let _ = client.write_all(&buffer[..len]);
                }
            });
        }
    });
    addr
}

#[test]
#[ignore = "needs redis-server"]
fn expiry_times_of_fields_need_partial_whenever_they_are_found() {
    /// Valkey 9's dump of a hash with a field that expires. Older servers cannot create such a hash.
    const HASH: &[u8] = b"\x16\x02\x01f\x01v\x56\xad\x33\xa1\xa2\x01\x00\x00\x01g\xc0\x07\xff\xff\xff\xff\xff\xff\xff\
        \xff\x50\x00\xd2\x2c\xc0\xf0\xbf\x05\x0c\x73";
    let source = Process::start(&["--rdbcompression", "no"]);
    let target = Process::start(&[]);
    // The dump of a string has a type, a length, the value, and 10 bytes for version and checksum.
    let value = "x".repeat(HASH.len() - 12);
    client_of(&source, &format!("SET cart {value}"));
    let start = [&[0, u8::try_from(value.len()).unwrap()], value.as_bytes()].concat();
    let from = endpoint(&start_rewriting_proxy(&source.addr, start, HASH));
    let strict = Import { from, replaces: true, ..import(&source, &target) };

    // The survey reads all values for a node. Any server that lacks `RESTORE` counts as a node.
    let node = Process::start(&["--rename-command", "RESTORE", ""]);
    let (refusal, told) = switch(&Import { to: endpoint(&node.addr), ..strict.clone() });
    assert!(matches!(refusal, Err(ImportError::Unheld { keys: 1, .. })), "{refusal:?}");
    assert!(told.contains("fields that expire") && told.contains("cart"), "{told}");
    assert_eq!(client_of(&node, "DBSIZE"), ":0");

    // For another target, the survey reads no strings, so only the copy finds the field.
    let outcome = switch(&strict).0.unwrap();
    let [missing] = &outcome.missing[..] else { panic!("{outcome:?}") };
    assert!(missing.key == "cart" && missing.cause.contains("fields that expire"), "{missing:?}");
    assert!(outcome.reopening.is_none(), "the source must stay open");

    let outcome = switch(&Import { is_partial: true, ..strict }).0.unwrap();
    assert!(outcome.missing.is_empty() && outcome.reopening.is_some(), "{outcome:?}");
    assert_eq!(client_of(&target, "HGET cart f"), "v");
    let omissions = outcome.omissions.concat();
    assert!(omissions.contains("fields that expire") && omissions.contains("cart"), "{omissions}");
}
