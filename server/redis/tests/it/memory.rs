//! Memory of a million keys, compared with Redis.

use bytes::Bytes;
use rumormill_redis::data::{Context, Dataset, run};

use super::server::{Answer, Server};

const KEYS: usize = 1_000_000;

/// Command that creates a key of the next type, with some elements.
fn command(number: usize) -> Vec<Bytes> {
    let items =
        |prefix: &'static str| (0..10).map(move |item| format!("{prefix}{}", number * 7 + item));
    let key = format!("key:{number}");
    let words: Vec<String> = match number % 5 {
        0 => vec!["SET".into(), key, format!("value-{number}")],
        1 => ["HSET".into(), key]
            .into_iter()
            .chain((0..5).flat_map(|at| [format!("field{at}"), format!("value-{number}")]))
            .collect(),
        2 => ["RPUSH".into(), key].into_iter().chain(items("job-")).collect(),
        3 => ["SADD".into(), key].into_iter().chain(items("member-")).collect(),
        _ => ["ZADD".into(), key]
            .into_iter()
            .chain(items("").flat_map(|item| [item.clone(), format!("user-{item}")]))
            .collect(),
    };
    words.into_iter().map(Bytes::from).collect()
}

/// Resident memory of this process in bytes.
fn resident() -> usize {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4_096
}

/// To be run alone in a process: `cargo test -p rumormill-redis --test it -- --ignored --nocapture memory`.
#[test]
#[ignore = "it takes a minute, and measures the whole process"]
fn a_million_keys_take_at_most_half_more_memory_than_in_redis() {
    let mut server = Server::start();
    let used = |server: &mut Server| {
        let Answer::Text(info) = &server.ask(&[vec!["INFO".into(), "memory".into()]])[0] else {
            panic!("no text")
        };
        let info = String::from_utf8(info.to_vec()).unwrap();
        let line = info.lines().find_map(|line| line.strip_prefix("used_memory_rss:"));
        line.unwrap().trim().parse::<usize>().unwrap()
    };
    let before = used(&mut server);
    for first in (0..KEYS).step_by(1_000) {
        server.ask(&(first..first + 1_000).map(command).collect::<Vec<_>>());
    }
    let theirs = used(&mut server) - before;
    drop(server);

    let (mut dataset, before) = (Dataset::default(), resident());
    for number in 0..KEYS {
        run(&mut dataset, &mut Context::default(), &command(number));
    }
    let ours = resident() - before;
    let mib = |bytes: usize| bytes >> 20;
    eprintln!(
        "{KEYS} keys: {} MiB, by its own count {}; Redis: {}",
        mib(ours),
        mib(dataset.bytes()),
        mib(theirs)
    );
    assert!(ours * 2 <= theirs * 3);
}
