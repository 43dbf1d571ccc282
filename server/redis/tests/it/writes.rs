//! Replication by writes.

use bytes::Bytes;
use rumormill_redis::data::{
    Context, Dataset, DecodeWriteError, ORDERED_FIELDS_MAX, Write, run, sweep, upgrade,
};

use super::draw::Draw;
use super::server::words;
use super::session::Connection;

/// Applies encoded writes to a replica.
fn apply_encoded(copy: &mut Dataset, writes: &[Write]) {
    let mut bytes = Vec::new();
    writes.iter().for_each(|write| write.encode(&mut bytes));
    let mut bytes = Bytes::from(bytes);
    for write in writes {
        let read = Write::decode(&mut bytes).unwrap();
        assert_eq!(read, *write);
        copy.apply(&read);
    }
    assert!(bytes.is_empty());
}

#[test]
fn equal_writes_make_equal_datasets() {
    let seeds = if crate::is_whole() { 20 } else { 4 };
    for seed in 0..seeds {
        let mut draw = Draw::new(seed);
        let (mut dataset, mut copy) = (Dataset::default(), Dataset::default());
        let mut connection = Connection::default();
        let mut ctx = Context { now_ms: 1_000_000, chance: seed, ..Context::default() };
        let mut kept = Vec::new();
        for number in 0..3_000 {
            // Sometimes enough time passes for keys to expire.
            ctx.now_ms += if draw.random.percent(1) { 200_000_000 } else { 1 };
            let words = draw.command();
            let before = (ctx.writes.len(), dataset.clone());
            let reply = connection.run(&mut dataset, &mut ctx, &words);
            if matches!(reply, rumormill_redis::reply::Reply::Fault(_)) {
                assert_eq!(
                    ctx.writes.len(),
                    before.0,
                    "{words:?} was refused, but has written something"
                );
            }
            if number == seed * 200 {
                upgrade(&mut dataset, &mut ctx);
            }
            if number % 500 == 0 {
                kept.push((dataset.clone(), ctx.writes.len()));
            }
            if draw.random.percent(1) {
                sweep(&mut dataset, &mut ctx, 3);
            }
        }
        apply_encoded(&mut copy, &ctx.writes);
        assert_eq!(copy, dataset, "seed {seed}");
        let mut again = Dataset::default();
        apply_encoded(&mut again, &dataset.to_writes().collect::<Vec<_>>());
        assert_eq!(again, dataset, "seed {seed}");
        for (old, writes) in kept {
            let mut copy = Dataset::default();
            ctx.writes[..writes].iter().for_each(|write| copy.apply(write));
            assert_eq!(copy, old, "a copy has changed");
        }
    }
}

/// A replica that came by a snapshot must continue like the others, also after a hash was large for a while.
#[test]
fn fields_have_the_same_order_after_a_snapshot() {
    let (mut dataset, mut ctx) = (Dataset::upgraded(), Context::default());
    let mut random = Draw::new(1).random;
    for round in 0..800 {
        let mut copy = Dataset::default();
        dataset.to_writes().for_each(|write| copy.apply(&write));
        let field = random.below(2 * ORDERED_FIELDS_MAX);
        let line = if round < 200 || random.percent(50) {
            format!("hset h {field} x")
        } else {
            format!("hdel h {field}")
        };
        run(&mut dataset, &mut ctx, &words(&line));
        ctx.writes.drain(..).for_each(|write| copy.apply(&write));
        assert!(copy == dataset, "{round}");
    }
}

/// A replica that came by a snapshot packs a sorted set that has become small again.
#[test]
fn small_sorted_sets_are_packed_and_equal_to_large_ones_that_have_shrunk() {
    let (mut dataset, mut ctx) = (Dataset::upgraded(), Context::default());
    for number in 0..200 {
        run(&mut dataset, &mut ctx, &words(&format!("zadd z {number} member-{number:03}")));
    }
    run(&mut dataset, &mut ctx, &words("zremrangebyrank z 100 -1"));
    let mut copy = Dataset::default();
    copy.apply_all(dataset.to_writes());
    assert_eq!(copy, dataset);
    // Redis' listpack takes 22 bytes for such a member with the score of a position.
    assert!(copy.bytes() - Dataset::default().bytes() < 100 * 22, "{}", copy.bytes());
    run(&mut dataset, &mut ctx, &words("flushall"));
    assert_eq!(dataset.bytes(), Dataset::default().bytes());
}

/// Replicas of older releases sort all fields, and know no times of consumers' deliveries.
#[test]
fn the_first_format_keeps_nothing_that_an_earlier_replica_would_lose() {
    let replies = |mut dataset: Dataset, fields: &str| {
        let ctx = &mut Context { now_ms: 5, ..Context::default() };
        let mut ask = |line: &str| format!("{:?}", run(&mut dataset, ctx, &words(line)));
        ask(&format!("hset h {fields}"));
        ask("xgroup create x g 0 mkstream");
        ask("xadd x 1 a b");
        ask("xreadgroup group g ann streams x >");
        (ask("hkeys h"), ask("xinfo consumers x g").ends_with("Number(-1))])])"))
    };
    let [first, second] = [Dataset::default(), Dataset::upgraded()].map(|dataset| {
        ["a 1 b 2 c 3", "c 3 b 2 a 1"].map(|fields| replies(dataset.clone(), fields))
    });
    assert!(first[0] == first[1] && first[0].1, "{first:?}");
    assert!(second[0] != second[1] && !second[0].1, "{second:?}");
}

#[test]
fn a_sweep_deletes_at_most_the_given_number_of_keys() {
    let (mut dataset, mut ctx) = (Dataset::default(), Context { now_ms: 1, ..Context::default() });
    for line in ["set a 1 px 5", "set b 1 px 5", "select 1", "set c 1 px 5", "set d 1 px 5"] {
        run(&mut dataset, &mut ctx, &words(line));
    }
    ctx.now_ms = 10;
    for left in [1, 0] {
        sweep(&mut dataset, &mut ctx, 3);
        assert_eq!((0..2).map(|db| dataset.keys(db)).sum::<usize>(), left);
    }
}

#[test]
fn invalid_writes_are_refused() {
    let mut draw = Draw::new(1);
    let (mut dataset, mut ctx) = (Dataset::default(), Context::default());
    for _ in 0..500 {
        Connection::default().run(&mut dataset, &mut ctx, &draw.command());
    }
    for write in ctx.writes {
        let mut bytes = Vec::new();
        write.encode(&mut bytes);
        for cut in 0..bytes.len() {
            let error = Write::decode(&mut Bytes::copy_from_slice(&bytes[..cut])).unwrap_err();
            assert_eq!(error, DecodeWriteError::CutOff);
        }
    }
    for (bytes, error) in [
        (&[200, 0, 0][..], DecodeWriteError::Kind(200)),
        (&[0, 17], DecodeWriteError::Database(17)),
        (&[10, 0, 1, b'k', 1, 0x7f, 0xff, 0, 0, 0, 0, 0, 0, 1, b'm'], DecodeWriteError::Score),
        (&[7, 0, 1, b'k', 0x80, 0x80, 0x80, 0x80, 2, 1, b'x'], DecodeWriteError::TooLong),
        (&[9, 0, 1, b'k', 0xff, 0xff, 0xff, 0xff, 0x7f], DecodeWriteError::CutOff),
    ] {
        assert_eq!(Write::decode(&mut Bytes::copy_from_slice(bytes)), Err(error));
    }
}
