//! Compares the replies of a dataset and of a real `redis-server` to the same random commands, in both versions of the
//! protocol.
//!
//! `REDIS_COMMANDS=5000000` sets the number of commands, `REDIS_SEED=7` the seed. [`is_sent`] and [`are_alike`] list
//! the permitted differences. For any other difference, the test prints the fewest commands that show it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use rumormill_redis::data::dump::are_equal;
use rumormill_redis::data::{Context, Dataset, parse_wait};
use rumormill_redis::float;
use rumormill_redis::reply::Protocol;

use super::draw::{Draw, KEY_KINDS};
#[cfg(feature = "scripts")]
use super::scripts::SCRIPTS;
use super::server::{Answer, Server, read, words};
use super::session::Connection;

type Commands = Vec<Vec<Bytes>>;

/// Commands whose replies have no defined order.
const UNORDERED: &[&str] = &["keys", "smembers", "sinter", "sunion", "sdiff"];
/// Commands with random replies, of which only the form is compared.
const RANDOM_COMMANDS: &[&str] = &["randomkey", "srandmember", "hrandfield", "zrandmember"];
/// Commands whose replies are times, with the permitted difference: the servers get the commands one after the other.
const TIMES: &[(&str, f64)] =
    &[("ttl", 60.0), ("pttl", 60_000.0), ("expiretime", 60.0), ("pexpiretime", 60_000.0)];
/// Fields with different values: times, and how Redis stores a stream.
const OWN: &[&[u8]] =
    &[b"idle", b"inactive", b"seen-time", b"active-time", b"radix-tree-keys", b"radix-tree-nodes"];
/// Fields that Redis has from 7.2 on.
const SINCE_7_2: &[&[u8]] = &[b"inactive", b"active-time"];
/// Maximum number of differences that are printed.
const SHOWN_MAX: usize = 20;

fn name(words: &[Bytes]) -> String {
    String::from_utf8_lossy(&words[0]).to_lowercase()
}

/// Returns whether both servers must reply alike and have the same data afterwards.
fn is_sent(words: &[Bytes], is_before_7_2: bool) -> bool {
    let has = |wanted: &str| {
        words.iter().skip(2).any(|word| word.eq_ignore_ascii_case(wanted.as_bytes()))
    };
    match name(words).as_str() {
        // In Redis, the encoding depends on the history of a value, memory usage differs, and time passes.
        "object" | "memory" | "time" => false,
        "zrank" | "zrevrank" => words.len() <= 3 || !is_before_7_2,
        // Redis forgets the order of the fields once a value is long.
        "hincrbyfloat" => !has("1.7976931348623157e308"),
        // Redis has no defined order of elements with equal weights, nor of sets.
        "sort" | "sort_ro" => {
            let by = words.iter().position(|word| word.eq_ignore_ascii_case(b"BY"));
            let is_sorted =
                by.is_none_or(|at| words.get(at + 1).is_some_and(|by| by.contains(&b'*')));
            is_sorted && !(by.is_some() && has("alpha"))
        }
        _ => true,
    }
}

/// Changes a command so that the reply is defined.
fn with_defined_reply(mut words: Vec<Bytes>) -> Vec<Bytes> {
    // Ranges by member are defined only if all scores are equal, as in `y`.
    let is_by_member = name(&words).contains("lex")
        || words.iter().any(|word| word.eq_ignore_ascii_case(b"BYLEX"));
    let source = if name(&words) == "zrangestore" { 2 } else { 1 };
    if is_by_member && words.len() > source {
        words[source] = Bytes::from_static(b"y");
    }
    // Redis would block.
    if name(&words).starts_with("xread")
        && let Some(index) = words.iter().position(|word| word.eq_ignore_ascii_case(b"BLOCK"))
    {
        words.drain(index..(index + 2).min(words.len()));
    }
    // Returns a collection in a single step, as the steps of both servers differ.
    if name(&words).ends_with("scan") && words.len() > 1 {
        words.extend(["COUNT", "1000"].map(Bytes::from));
    }
    words
}

fn sorted(answer: &Answer, width: usize) -> Answer {
    let Answer::Many(kind, all) = answer else { return answer.clone() };
    let mut parts: Vec<&[Answer]> = all.chunks(width).collect();
    parts.sort_by(|a, b| a.partial_cmp(b).unwrap());
    Answer::Many(*kind, parts.concat())
}

/// Details of a stream without [`OWN`], and without the times of deliveries, which come before the last number of a
/// list.
fn without_times(answer: &Answer) -> Answer {
    let Answer::Many(kind, all) = answer else { return answer.clone() };
    let is_number = |index: usize| matches!(all.get(index), Some(Answer::One(b':', _)));
    let one = |(index, one): (usize, &Answer)| {
        let is_own =
            index > 0 && matches!(&all[index - 1], Answer::Text(name) if OWN.contains(&&name[..]));
        let is_time = index > 0 && index + 2 == all.len() && is_number(index + 1);
        if is_number(index) && (is_own || is_time) {
            Answer::One(b':', Bytes::from_static(b"0"))
        } else {
            without_times(one)
        }
    };
    Answer::Many(*kind, all.iter().enumerate().map(one).collect())
}

/// Converts a reply to the form that it has before Redis 7.2.
fn as_before_7_2(ours: &Answer, theirs: &Answer) -> Answer {
    let number = |text: &Bytes| str::from_utf8(text).ok()?.parse::<f64>().ok();
    match (ours, theirs) {
        (Answer::Many(kind, all), Answer::Many(_, others)) => {
            let is_new =
                |one: &Answer| matches!(one, Answer::Text(name) if SINCE_7_2.contains(&&name[..]));
            let is_kept = |index: &usize| !all[index.saturating_sub(1)..=*index].iter().any(is_new);
            let kept = (0..all.len()).filter(is_kept).map(|index| &all[index]);
            let others = others.iter().chain(core::iter::repeat(theirs));
            Answer::Many(
                *kind,
                kept.zip(others).map(|(one, other)| as_before_7_2(one, other)).collect(),
            )
        }
        // Numbers had 17 digits.
        (Answer::Text(short), Answer::Text(long))
        | (Answer::One(b',', short), Answer::One(b',', long))
            if number(short).is_some_and(|it| {
                float::show(it) == *short && float::show_digits(it, 17) == *long
            }) =>
        {
            theirs.clone()
        }
        _ => ours.clone(),
    }
}

fn are_alike(words: &[Bytes], ours: &Answer, theirs: &Answer) -> bool {
    let name = name(words);
    let name = name.as_str();
    let is_scan = matches!(name, "scan" | "sscan" | "zscan");
    if ours == theirs {
        return true;
    }
    if matches!(name, "xinfo" | "xpending") {
        return without_times(ours) == without_times(theirs);
    }
    if let ("dump", Answer::Text(ours), Answer::Text(theirs)) = (name, ours, theirs) {
        // Dumps of streams contain times.
        const STREAM: u8 = 19;
        return ours[0] == STREAM || are_equal(ours, theirs) == Ok(true);
    }
    let width = if name == "zscan" { 2 } else { 1 };
    match (ours, theirs) {
        (Answer::Many(_, ours), Answer::Many(_, theirs)) if is_scan => {
            sorted(&ours[1], width) == sorted(&theirs[1], width)
        }
        (Answer::Many(..), Answer::Many(..)) if UNORDERED.contains(&name) => {
            sorted(ours, width) == sorted(theirs, width)
        }
        (Answer::Many(_, ours), Answer::Many(_, theirs)) if RANDOM_COMMANDS.contains(&name) => {
            ours.len() == theirs.len()
        }
        (Answer::Text(_), Answer::Text(_)) => RANDOM_COMMANDS.contains(&name),
        // Redis counts expired keys until they are accessed.
        (Answer::One(..), Answer::One(b':', _)) if name == "dbsize" => true,
        (Answer::One(b':', ours), Answer::One(b':', theirs)) => {
            let number =
                |bytes: &Bytes| core::str::from_utf8(bytes).unwrap().parse::<f64>().unwrap();
            let most = TIMES.iter().find(|(time, _)| *time == name).map_or(0.0, |(_, most)| *most);
            (number(ours) - number(theirs)).abs() <= most && number(ours) > 0.0
        }
        _ => false,
    }
}

/// Replies of a dataset, and the commands with which a server gets the same data.
fn replies_of_dataset(commands: &Commands) -> (Vec<Answer>, Commands) {
    let (mut dataset, mut connection) = (Dataset::upgraded(), Connection::default());
    #[allow(clippy::disallowed_methods, reason = "a server beside this has the same time")]
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let now_ms = u64::try_from(now.as_millis()).unwrap();
    let mut ctx = Context { now_ms, chance: 7, ..Context::default() };
    let (mut answers, mut sent) = (Vec::new(), Vec::new());
    for words in commands {
        if name(words) == "hello" {
            connection.session.protocol =
                if words[1] == "3" { Protocol::Resp3 } else { Protocol::Resp2 };
            answers.push(Answer::None(b'_'));
            sent.push(words.clone());
            continue;
        }
        let reply = connection.run(&mut dataset, &mut ctx, words);
        ctx.writes.clear();
        let mut out = Vec::new();
        reply.encode(connection.session.protocol, &mut out);
        let (answer, rest) = read(&out).expect("a whole answer");
        assert!(rest.is_empty());
        // Removes the same random members from the server.
        let taken = match (&answer, name(words).as_str()) {
            (Answer::Many(_, taken), "spop") => taken.clone(),
            (Answer::Text(_), "spop") => vec![answer.clone()],
            _ => Vec::new(),
        };
        if let (Answer::Text(id), "xadd") = (&answer, name(words).as_str()) {
            // The server's time differs, so it gets the same id. Ids that clients choose are small.
            let is_time = id.len() > "1000000000000".len();
            let index = words.iter().position(|word| is_time && *word == "*");
            let mut same = words.clone();
            if let Some(index) = index {
                same[index] = id.clone();
            }
            answers.push(answer);
            sent.push(same);
        } else if taken.is_empty() {
            answers.push(answer);
            sent.push(words.clone());
        } else {
            let taken = taken.into_iter().map(|member| match member {
                Answer::Text(text) => text,
                other => panic!("{other:?}"),
            });
            answers.push(Answer::One(b':', taken.len().to_string().into()));
            sent.push([Bytes::from("SREM"), words[1].clone()].into_iter().chain(taken).collect());
        }
    }
    (answers, sent)
}

/// First command with different replies, and both replies.
pub(crate) fn first_difference(
    server: &mut Server,
    commands: &Commands,
) -> Option<(usize, Answer, Answer)> {
    server.ask(&[words("FLUSHALL"), words("FUNCTION FLUSH"), words("SELECT 0"), words("HELLO 2")]);
    let is_before_7_2 = server.is_before_7_2();
    let (ours, sent) = replies_of_dataset(commands);
    let theirs = server.ask(&sent);
    let pairs = ours.into_iter().zip(theirs).map(|(ours, theirs)| {
        (if is_before_7_2 { as_before_7_2(&ours, &theirs) } else { ours }, theirs)
    });
    let pairs = pairs.enumerate();
    let mut found = pairs.filter(|(at, (ours, theirs))| {
        name(&commands[*at]) != "hello" && !are_alike(&sent[*at], ours, theirs)
    });
    found.next().map(|(at, (ours, theirs))| (at, ours, theirs))
}

/// Removes commands that are not needed for the difference.
fn shorten(
    server: &mut Server,
    mut commands: Commands,
) -> (Commands, Option<(usize, Answer, Answer)>) {
    let mut part = commands.len() / 2;
    while part > 0 {
        let mut at = 0;
        while at + 1 < commands.len() {
            let mut shorter = commands.clone();
            shorter.drain(at..(at + part).min(commands.len() - 1));
            match first_difference(server, &shorter) {
                Some((last, ..)) if name(&shorter[last]) == name(&commands[commands.len() - 1]) => {
                    shorter.truncate(last + 1);
                    commands = shorter;
                }
                _ => at += part,
            }
        }
        part /= 2;
    }
    let found = first_difference(server, &commands);
    (commands, found)
}

/// Executes a command from a script, if the order of the reply is defined.
#[cfg(feature = "scripts")]
fn from_script(words: Vec<Bytes>) -> Vec<Bytes> {
    let name = name(&words);
    let name = name.as_str();
    let is_open = UNORDERED.contains(&name)
        || RANDOM_COMMANDS.contains(&name)
        || TIMES.iter().any(|(time, _)| *time == name)
        || name.ends_with("scan")
        || matches!(name, "dbsize" | "dump" | "spop" | "xadd" | "xinfo" | "xpending");
    if is_open {
        return words;
    }
    let script = ["EVAL", "return redis.pcall(unpack(ARGV))", "0"].map(Bytes::from);
    script.into_iter().chain(words).collect()
}

#[cfg(feature = "scripts")]
#[test]
#[ignore = "needs redis-server"]
fn scripts_have_the_same_results_as_in_redis() {
    let mut server = Server::start();
    for version in ["2", "3"] {
        let scripts = SCRIPTS
            .lines()
            .map(|script| ["EVAL", script, "1", "key", "arg"].map(Bytes::from).to_vec());
        let about = [
            "EVAL x",
            "EVAL x -1",
            "EVAL x 3 a",
            "EVALSHA abc 0",
            "SCRIPT EXISTS abc",
            "SCRIPT LOAD x=1",
        ];
        let commands: Commands = [words(&format!("HELLO {version}"))]
            .into_iter()
            .chain(scripts)
            .chain(about.map(words))
            .collect();
        let found = first_difference(&mut server, &commands);
        let found = found.map(|(at, ours, theirs)| (&commands[at], ours, theirs));
        assert!(found.is_none(), "{found:?}");
    }
}

fn assert_no_difference(server: &mut Server, lines: impl Iterator<Item = String>) {
    let commands: Commands = lines.map(|line| words(&line)).collect();
    let found = first_difference(server, &commands);
    let found = found.map(|(at, ours, theirs)| (at, &commands[at][..2], ours, theirs));
    assert!(found.is_none(), "{found:?}");
}

/// Random commands leave all sketches small. These grow until they are dense.
#[test]
#[ignore = "needs redis-server"]
fn hyperloglogs_have_the_same_bytes_as_in_redis() {
    let mut server = Server::start();
    let lines = (0..150_usize).flat_map(|round| {
        let elements =
            (0..round * round / 20 + 1).map(|number| format!("{round}:{}", number * 7_919));
        [
            format!("PFADD large {}", elements.collect::<Vec<_>>().join(" ")),
            format!("PFADD small {round}"),
            "GET large".to_owned(),
            "PFCOUNT large".to_owned(),
            "PFCOUNT small large".to_owned(),
            format!("PFMERGE both:{} small large", round % 9),
            format!("GET both:{}", round % 9),
        ]
    });
    assert_no_difference(&mut server, lines);
}

/// Random commands leave all sorted sets packed. These outgrow that by their number of members, and by a long member.
#[test]
#[ignore = "needs redis-server"]
fn sorted_sets_keep_their_members_when_they_grow_and_shrink() {
    let mut server = Server::start();
    let mut random = Draw::new(1).random;
    let lines = (0..1_200).flat_map(|round| {
        let (member, score) = (random.below(200), random.below(30));
        let (key, member) = match round % 4 {
            0 => ("long", "m".repeat(1 + member * round / 1_500)),
            _ => ("many", member.to_string()),
        };
        [
            match round {
                ..700 => format!("ZADD {key} {score} {member}"),
                _ => format!("ZREM {key} {member}"),
            },
            format!("ZRANK {key} {member}"),
            format!("ZCOUNT {key} ({score} 20"),
            format!("ZRANGE {key} {score} -3 WITHSCORES"),
        ]
    });
    assert_no_difference(&mut server, lines);
}

/// Random commands leave all sets small. This one has positions all over the map.
#[test]
#[ignore = "needs redis-server"]
fn searches_find_the_same_members_as_in_redis() {
    let mut server = Server::start();
    let mut random = Draw::new(1).random;
    let mut degrees = |max: usize| (random.below(2_000_000 * max) as f64) / 1e6 - max as f64;
    let lines = (0..3_000).map(|number| {
        let (longitude, latitude, km) = (degrees(180), degrees(85), degrees(40).powi(2));
        match number % 10 {
            0 => format!(
                "GEOSEARCH map FROMLONLAT {longitude} {latitude} BYRADIUS {km} km ASC WITHDIST"
            ),
            1 => format!(
                "GEOSEARCH map FROMLONLAT {longitude} {latitude} BYBOX {km} 900 km DESC COUNT 3"
            ),
            _ => format!("GEOADD map {longitude} {latitude} {number}"),
        }
    });
    assert_no_difference(&mut server, lines);
}

/// Commands that read all data.
fn read_everything() -> Commands {
    let keys =
        KEY_KINDS.iter().flat_map(|kind| (0..4).map(move |number| format!("{kind}{number}")));
    let looks = [
        "GET K",
        "LRANGE K 0 -1",
        "HGETALL K",
        "SMEMBERS K",
        "ZRANGE K 0 -1 WITHSCORES",
        "XINFO STREAM K FULL COUNT 0",
        "PTTL K",
    ];
    let all = keys
        .flat_map(|key| looks.map(|read_everything| words(&read_everything.replace('K', &key))));
    all.chain([words("DBSIZE")]).collect()
}

#[test]
#[ignore = "needs redis-server"]
fn commands_have_the_same_replies_as_in_redis() {
    let number = |name, otherwise| {
        std::env::var(name).map_or(otherwise, |text: String| text.parse::<u64>().unwrap())
    };
    let (wanted, seed) = (number("REDIS_COMMANDS", 40_000), number("REDIS_SEED", 1));
    let mut server = Server::start();
    let is_before_7_2 = server.is_before_7_2();
    let (mut asked, mut round, mut shown) = (0, 0, BTreeMap::new());
    while asked < wanted && shown.len() < SHOWN_MAX {
        let mut draw = Draw::new(seed << 32 | round);
        round += 1;
        let mut commands: Commands =
            vec![words(if round % 2 == 0 { "HELLO 3" } else { "HELLO 2" })];
        while commands.len() < 600 {
            let words = draw.command();
            if is_sent(&words, is_before_7_2) {
                #[cfg(not(feature = "scripts"))]
                if parse_wait(&words).is_some() {
                    continue;
                }
                // Redis would block, but not in scripts.
                #[cfg(feature = "scripts")]
                if parse_wait(&words).is_some() || draw.random.percent(10) {
                    commands.push(from_script(with_defined_reply(words)));
                    continue;
                }
                commands.push(with_defined_reply(words));
                if draw.random.percent(5) {
                    let member = *draw.random.pick(&["a", "b", "c", "d", "e", "f", "", "1", "2"]);
                    commands.push(["ZADD", "y", "0", member].map(Bytes::from).to_vec());
                }
            }
        }
        commands.extend(read_everything());
        asked += commands.len() as u64;
        let Some((at, ours, theirs)) = first_difference(&mut server, &commands) else { continue };
        let what = format!(
            "{} {:.30} {:.30}",
            name(&commands[at]),
            format!("{ours:?}"),
            format!("{theirs:?}")
        );
        if shown.contains_key(&what) {
            continue;
        }
        commands.truncate(at + 1);
        let (commands, found) = shorten(&mut server, commands);
        let lines = commands.iter().map(|words| format!("  {words:?}\n")).collect::<String>();
        eprintln!(
            "{lines}  ours:   {:?}\n  theirs: {:?}\n",
            found.as_ref().map(|found| &found.1),
            found.as_ref().map(|found| &found.2)
        );
        shown.insert(what, ());
    }
    eprintln!("{asked} commands, {} unexpected differences from Redis", shown.len());
    assert!(shown.is_empty());
}
