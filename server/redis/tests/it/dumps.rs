//! `DUMP` and `RESTORE` between datasets and a real `redis-server`, and with damaged dumps.

use bytes::Bytes;
use rumormill_redis::data::dump::{DumpError, are_equal, open, seal};
use rumormill_redis::data::{Context, Dataset, run};
use rumormill_redis::reply::{OK, Reply};

use super::draw::{Draw, Random};
use super::server::{Answer, Server, words};

/// Dataset after random commands, with some values that are large enough for other encodings in Redis.
fn drawn(seed: u64) -> (Dataset, Context) {
    let (mut dataset, mut draw) = (Dataset::default(), Draw::new(seed));
    let mut ctx = Context { now_ms: 1_700_000_000_000, chance: seed, ..Context::default() };
    let mut ask = |words: &[Bytes]| {
        // Keeps all keys in a single database.
        ctx.db = 0;
        run(&mut dataset, &mut ctx, words)
    };
    for _ in 0..600 {
        let words = draw.command();
        if !words[0].starts_with(b"flush") {
            ask(&words);
        }
    }
    let number = |number: u64| number.pow(6).to_string();
    for item in 0..u64::from(draw.random.percent(50)) * 900 {
        for line in [
            format!("RPUSH long {}", number(item)),
            format!("SADD numbers -{}", number(item)),
            format!("SADD few -{}", number(item % 9)),
            format!("HSET wide {item} {}", "again".repeat(usize::try_from(item % 99).unwrap())),
            format!("ZADD high {}.25 {item}", number(item)),
            format!("XADD many 5-{} value {item}", item + 1),
            format!("APPEND text {item}"),
        ] {
            ask(&words(&line));
        }
    }
    ask(&words(&format!("SET packed {}", "ten bytes ".repeat(50).trim_end().replace(' ', "_"))));
    (dataset, ctx)
}

fn dump(dataset: &mut Dataset, ctx: &mut Context, key: &Bytes) -> Bytes {
    match run(dataset, ctx, &[Bytes::from_static(b"DUMP"), key.clone()]) {
        Reply::Bytes(dump) => dump,
        other => panic!("{other:?}"),
    }
}

fn dumps(dataset: &mut Dataset, ctx: &mut Context) -> Vec<(Bytes, Bytes)> {
    ctx.db = 0;
    let Reply::List(keys) = run(dataset, ctx, &words("KEYS *")) else { panic!("no keys") };
    let keys = keys.into_iter().map(|key| match key {
        Reply::Bytes(key) => key,
        other => panic!("{other:?}"),
    });
    keys.map(|key| (key.clone(), dump(dataset, ctx, &key))).collect()
}

fn restore(key: &Bytes, dump: &Bytes) -> Vec<Bytes> {
    let [restore, zero, replace] = ["RESTORE", "0", "REPLACE"].map(Bytes::from);
    vec![restore, key.clone(), zero, dump.clone(), replace]
}

#[test]
#[ignore = "needs redis-server"]
fn dumps_are_restored_by_redis_and_the_other_way_round() {
    let mut server = Server::start();
    for seed in 0..8 {
        let (mut dataset, mut ctx) = drawn(seed);
        for (key, ours) in dumps(&mut dataset, &mut ctx) {
            let answers = server.ask(&[restore(&key, &ours), vec!["DUMP".into(), key.clone()]]);
            assert_eq!(answers[0], Answer::One(b'+', "OK".into()), "{seed}: {key:?} {ours:?}");
            let Answer::Text(theirs) = &answers[1] else { panic!("{:?}", answers[1]) };
            assert_eq!(are_equal(&ours, theirs), Ok(true), "{seed}: {key:?} {ours:?} {theirs:?}");
            assert_eq!(run(&mut dataset, &mut ctx, &restore(&key, theirs)), OK);
            assert_eq!(dump(&mut dataset, &mut ctx, &key), ours, "{seed}: {key:?}");
            // A restored stream takes further entries.
            const STREAM: u8 = 19;
            if ours[0] == STREAM {
                let add = ["XADD", "*", "a", "b"].map(Bytes::from);
                let [add, next, name, value] = add;
                let added = server.ask(&[vec![add, key.clone(), next, name, value]]);
                assert!(matches!(added[0], Answer::Text(_)), "{added:?}");
            }
        }
    }
}

/// Dump of some bytes with a valid checksum.
fn sealed(bytes: &[u8]) -> Bytes {
    let mut dump = bytes.to_vec();
    seal(&mut dump);
    dump.into()
}

#[test]
fn a_damaged_dump_is_refused_or_gives_a_valid_value() {
    let (mut random, key) = (Random(7), Bytes::from_static(b"broken"));
    for seed in 0..3 {
        let (mut dataset, mut ctx) = drawn(seed);
        for (_, dump) in dumps(&mut dataset, &mut ctx) {
            let value = &dump[..dump.len() - 10];
            for _ in 0..12 {
                let cut = random.below(value.len());
                assert!(open(&sealed(&value[..cut])).is_err(), "{cut} bytes of {dump:?}");
                let mut broken = value.to_vec();
                for _ in 0..=random.below(3) {
                    let index = random.below(broken.len());
                    broken[index] = u8::try_from(random.below(256)).unwrap();
                }
                let broken = sealed(&broken);
                let is_taken = open(&broken).is_ok();
                let answer = run(&mut dataset, &mut ctx, &restore(&key, &broken));
                assert_eq!(answer == OK, is_taken, "{broken:?}");
                if is_taken {
                    let again = self::dump(&mut dataset, &mut ctx, &key);
                    assert_eq!(are_equal(&broken, &again), Ok(true), "{broken:?}");
                }
            }
            let mut other = dump.to_vec();
            other[0] ^= 1;
            assert_eq!(open(&other.into()), Err(DumpError::Checksum));
        }
    }
}

/// Forms that only older servers write.
#[test]
fn dumps_of_older_servers_are_restored() {
    let mut ziplist = vec![0; 10];
    // A short string, a number in the type byte, then a number of each width.
    ziplist.extend(b"\x00\x02ab\x04\xf6\x02\xfe\xff\x03\xc0\x00\x01\x04\xf0\xff\xff\xff\x05\xd0\x00\x00\x00\x80");
    ziplist.extend(b"\x06\xe0\x00\x00\x00\x00\x00\x00\x00\x80\xfe\x0a\x00\x00\x00\x40\x01c\xff");
    let expected = "RPUSH k ab 5 -1 256 -1 -2147483648 -9223372036854775808 c";
    let mut whole = vec![u8::try_from(ziplist.len()).unwrap()];
    whole.extend(&ziplist);
    let (mut dataset, mut ctx) = (Dataset::default(), Context::default());
    run(&mut dataset, &mut ctx, &words(expected));
    let ours = dump(&mut dataset, &mut ctx, &"k".into());
    assert_eq!(are_equal(&sealed(&[&[10], &whole[..]].concat()), &ours), Ok(true));
    assert_eq!(are_equal(&sealed(&[&[14, 1], &whole[..]].concat()), &ours), Ok(true));
}
