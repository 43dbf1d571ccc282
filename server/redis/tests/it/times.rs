//! Expiry times by a clock of the clients that is ahead of the clock for expiring keys.

use rumormill_redis::data::{Context, Dataset, run};
use rumormill_redis::reply::{Protocol, Reply};

use super::server::words;

#[test]
fn expiry_times_refer_to_the_clock_of_the_clients() {
    let mut dataset = Dataset::default();
    let mut ctx = Context { now_ms: 10_000, wall_ahead_ms: 5_000, ..Context::default() };
    for (line, expected) in [
        ("time", "*2\r\n$2\r\n15\r\n$1\r\n0\r\n"),
        ("set a 1 pxat 18000", "+OK\r\n"),
        ("pttl a", ":3000\r\n"),
        ("pexpiretime a", ":18000\r\n"),
        ("expiretime a", ":18\r\n"),
        ("expireat a 20", ":1\r\n"),
        ("pttl a", ":5000\r\n"),
        ("getex a exat 21", "$1\r\n1\r\n"),
        ("pttl a", ":6000\r\n"),
        ("pexpire a 100", ":1\r\n"),
        ("pttl a", ":100\r\n"),
        ("xadd s * a b", "$7\r\n15000-0\r\n"),
        ("pexpireat a 14999", ":1\r\n"),
        ("exists a", ":0\r\n"),
        ("set a 1 exat 2", "+OK\r\n"),
        ("exists a", ":0\r\n"),
    ] {
        let (reply, mut out): (Reply, _) = (run(&mut dataset, &mut ctx, &words(line)), Vec::new());
        reply.encode(Protocol::Resp2, &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{line}");
    }
}
