//! Clients write to the source, then switch over to the target.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use kv_import::{Import, ImportError, Intent};

use super::client::{Client, endpoint, import, switch};
use super::process::Process;

/// Returns a command that creates a key, of each type in turn.
fn key(number: u64) -> String {
    match number % 7 {
        0 => format!("SET s{number} value-{number}"),
        1 => format!("SET e{number} {} EX 100000", "long".repeat(40)),
        2 => format!("RPUSH l{number} a b {number}"),
        3 => format!("SADD t{number} 1 2 {number}"),
        4 => format!("HSET h{number} name {number} color green"),
        5 => format!("ZADD z{number} 1.5 a {number} b"),
        _ => format!("XADD x{number} {number}-1 job {number}"),
    }
}

/// State shared between the client and the test.
#[derive(Default)]
struct SharedState {
    /// Whether clients may use the target.
    is_ready: AtomicBool,
    is_over: AtomicBool,
    /// Number of acknowledged writes.
    written: AtomicU64,
}

/// Writes to the source, and once that refuses, to the target as soon as the test permits.
fn write(source: &str, target: &str, state: &SharedState) {
    let (mut client, written) = (Client::open(source), &state.written);
    while !state.is_over.load(Ordering::Relaxed) {
        let number = written.load(Ordering::Relaxed);
        let answers = client.ask_all(&[
            "INCR count".to_owned(),
            format!("RPUSH jobs {number}"),
            "XADD events * a b".to_owned(),
            format!("ZINCRBY ranks 1 member{}", number % 50),
            format!("SET session{} x PX 100000000", number % 500),
        ]);
        // Either all or none are refused: the source is closed between two packets at most.
        if answers[0].starts_with("-NOREPLICAS") {
            if state.is_ready.load(Ordering::Relaxed) {
                client = Client::open(target);
            }
            thread::sleep(Duration::from_millis(1));
            continue;
        }
        assert!(!answers[0].starts_with('-'), "{answers:?}");
        let others = answers.iter().filter(|answer| answer.starts_with('-')).count();
        assert_eq!(others, 0, "{answers:?}");
        written.fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn programs_switch_over_and_nothing_is_missing() {
    take_over(&Process::start(&["--repl-timeout", "10"]));
}

#[test]
#[ignore = "needs redis-server"]
fn who_takes_no_replicas_names_keys_that_change() {
    let source = Process::start(&[]);
    let mut client = Client::open(&source.addr);
    client.ask("ACL SETUSER default -psync");
    take_over(&source);
    client.ask("CONFIG GET notify-keyspace-events");
    assert_eq!([client.hear(), client.hear()], ["notify-keyspace-events", ""], "as it was");
}

fn take_over(source: &Process) {
    let target = Process::start(&[]);
    let to = std::env::var("IMPORT_TO").unwrap_or_else(|_| target.addr.clone());
    let keys: u64 = std::env::var("IMPORT_KEYS").map_or(20_000, |text| text.parse().unwrap());
    let mut client = Client::open(&source.addr);
    for first in (0..keys).step_by(1_000) {
        let lines: Vec<String> = (first..(first + 1_000).min(keys)).map(key).collect();
        assert!(client.ask_all(&lines).iter().all(|answer| !answer.starts_with('-')));
    }
    client
        .ask_all(&["SELECT 3", "SET elsewhere 1", "SELECT 0", "PFADD seen a b c"].map(Into::into));
    client
        .ask_all(&["XGROUP CREATE x6 g 0", "XREADGROUP GROUP g ann STREAMS x6 >"].map(Into::into));

    let state = Arc::new(SharedState::default());
    let writer = thread::spawn({
        let (state, source, to) = (Arc::clone(&state), source.addr.clone(), to.clone());
        move || write(&source, &to, &state)
    });
    #[allow(clippy::disallowed_methods, reason = "only printed")]
    let since = std::time::Instant::now();
    let import = Import { to: endpoint(&to), replaces: true, ..import(source, &target) };
    let outcome = switch(&import).0.unwrap();
    let second = since.elapsed().as_secs().max(1);
    eprintln!(
        "{outcome:?}, {} writes a second",
        5 * state.written.load(Ordering::Relaxed) / second
    );
    assert!(outcome.reopening.is_some() && outcome.missing.is_empty(), "{outcome:?}");
    state.is_ready.store(true, Ordering::Relaxed);
    let before = state.written.load(Ordering::Relaxed);
    while state.written.load(Ordering::Relaxed) < before + 10 {
        thread::sleep(Duration::from_millis(10));
    }
    state.is_over.store(true, Ordering::Relaxed);
    writer.join().unwrap();

    let written = state.written.load(Ordering::Relaxed).to_string();
    let mut client = Client::open(&to);
    assert_eq!(client.ask("GET count"), written);
    assert_eq!(client.ask("LLEN jobs"), format!(":{written}"));
    assert_eq!(client.ask("XLEN events"), format!(":{written}"));
    assert_eq!(client.ask("EXISTS seen"), ":1");
    for number in (0..keys).step_by(997) {
        let name = key(number).split(' ').nth(1).unwrap().to_owned();
        assert_eq!(client.ask(&format!("EXISTS {name}")), ":1", "{name}");
    }
    assert_eq!(client.ask("SELECT 3"), "+OK");
    assert_eq!(client.ask("GET elsewhere"), "1");
}

/// Comparing this key takes longer than the interval between two writes to it.
#[test]
#[ignore = "needs redis-server"]
fn a_large_key_that_is_written_all_the_time_holds_nobody_up() {
    let source = Process::start(&[]);
    let target = Process::start(&[]);
    let mut client = Client::open(&source.addr);
    let field = |number: u64| format!("HSET large field{} {number:0100}", number % 200_000);
    for first in (0..200_000).step_by(1_000) {
        client.ask_all(&(first..first + 1_000).map(field).collect::<Vec<_>>());
    }
    let writer = thread::spawn(move || {
        let mut number = 200_000;
        while !client.ask_all(&(number..number + 10).map(field).collect::<Vec<_>>())[0]
            .starts_with("-NOREPLICAS")
        {
            number += 10;
            thread::sleep(Duration::from_millis(5));
        }
    });
    // The import reports its progress each second.
    let told = AtomicU64::new(0);
    let intent = || if told.load(Ordering::Relaxed) < 90 { Intent::Switch } else { Intent::Stop };
    let outcome = import(&source, &target).run(intent, |line| {
        eprintln!("{line}");
        told.fetch_add(1, Ordering::Relaxed);
    });
    let outcome = outcome.unwrap().expect("it comes near enough to switch over");
    eprintln!("{outcome:?}");
    assert!(outcome.reopening.is_some() && outcome.missing.is_empty(), "{outcome:?}");
    writer.join().unwrap();
}

#[test]
#[ignore = "needs redis-server"]
fn who_refuses_is_left_as_it_is() {
    let source = Process::start(&["--requirepass", "secret"]);
    let target = Process::start(&[]);
    let run = |import: &Import| import.run(|| Intent::Stop, |_| {});
    let stranger = import(&source, &target);
    assert!(matches!(run(&stranger), Err(ImportError::Password { .. })));
    let mut import = stranger;
    import.from.password = Some("secret".to_owned());
    Client::open(&target.addr).ask("SET a 1");
    assert!(matches!(run(&import), Err(ImportError::Taken { keys: 1, .. })));
    assert_eq!(Client::open(&target.addr).ask("GET a"), "1");
    assert!(run(&Import { replaces: true, ..import }).unwrap().is_none());
    let mut client = Client::open(&source.addr);
    client.ask("AUTH secret");
    assert_eq!(client.ask("SET b 1"), "+OK", "it was never closed");
}

#[test]
#[ignore = "needs redis-server"]
fn nobody_replaces_the_source_by_itself() {
    let source = Process::start(&[]);
    let mut client = Client::open(&source.addr);
    client.ask("SET a 1");
    let to = endpoint(&source.addr.replace("127.0.0.1", "localhost"));
    let import = Import { to, replaces: true, ..import(&source, &source) };
    let refused = switch(&import).0;
    assert!(matches!(refused, Err(ImportError::Same(_))), "{refused:?}");
    assert_eq!(client.ask("GET a"), "1");
}

#[test]
#[ignore = "needs redis-server"]
fn nobody_switches_over_to_a_target_without_room() {
    let source = Process::start(&[]);
    let mut client = Client::open(&source.addr);
    let long = "x".repeat(10_000);
    let lines: Vec<String> = (0..1_000).map(|number| format!("SET {number} {long}")).collect();
    client.ask_all(&lines);
    let run = |policy| {
        let flags = ["--maxmemory", "5mb", "--maxmemory-policy", policy];
        switch(&import(&source, &Process::start(&flags))).0
    };
    assert!(matches!(run("allkeys-lru"), Err(ImportError::Evicts(_))));
    assert_eq!(client.ask("SET 0 1"), "+OK", "it is open");
    assert!(matches!(run("noeviction"), Err(ImportError::Full { .. })));
}

#[test]
fn who_speaks_tls_is_told_apart() {
    let alert = b"\x15\x03\x03\x00\x02\x02\x46";
    for answer in [&b"-ERR this port takes TLS alone\r\n"[..], alert] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let server = thread::spawn(move || {
            let mut socket = listener.accept().unwrap().0;
            let _ = socket.read(&mut [0; 512]).unwrap();
            socket.write_all(answer).unwrap();
        });
        let import = Import { from: endpoint(&addr), to: endpoint(&addr), ..Import::default() };
        let refused = switch(&import).0;
        assert!(matches!(refused, Err(ImportError::Tls(_))), "{refused:?}");
        server.join().unwrap();
    }
}
