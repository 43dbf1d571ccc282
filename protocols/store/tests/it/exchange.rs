//! What two nodes say to each other, message by message: neither asks for what it has.

use kv_store::{Limits, Now, Origin, OutgoingMessage, Replica, SHORT_MAX, SetOptions, Store};

use crate::world::EPOCH_MS;

const LONG: &[u8] = &[7; 100_000];

fn at(steady_ms: u64) -> Now {
    Now { wall_ms: EPOCH_MS + steady_ms, steady_ms }
}

/// Two nodes that have greeted each other.
fn two() -> [Replica; 2] {
    let mut two = [b"a", b"b"].map(|name| {
        let origin = Origin { name: name[..].into(), generation: EPOCH_MS };
        Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16])
    });
    let [a, b] = &mut two;
    a.set_members(at(0), [&b"b"[..]]);
    b.set_members(at(0), [&b"a"[..]]);
    while carry(0, a, b) + carry(0, b, a) > 0 {}
    two
}

fn write(replica: &mut Replica, keys: u8) {
    for key in 0..keys {
        replica.store_mut().set(at(0), &[key], LONG, SetOptions::default()).unwrap();
    }
}

fn letters(from: &mut Replica) -> Vec<OutgoingMessage> {
    std::iter::from_fn(|| from.poll()).collect()
}

fn deliver(ms: u64, letter: &OutgoingMessage, to: &mut Replica) {
    let taken = if letter.by_stream {
        to.receive_by_stream(at(ms), &letter.message)
    } else {
        to.receive(at(ms), &letter.message)
    };
    taken.unwrap();
}

/// Carries all that one has to say. Returns how many bytes that were.
fn carry(ms: u64, from: &mut Replica, to: &mut Replica) -> usize {
    let letters = letters(from);
    letters.iter().for_each(|letter| deliver(ms, letter, to));
    letters.iter().map(|letter| letter.message.len()).sum()
}

#[test]
fn who_wrote_something_does_not_fetch_it_back() {
    let [mut a, mut b] = two();
    write(&mut a, 3);
    // The first write is late.
    let news = a.store_mut().news(1, SHORT_MAX);
    news.iter().for_each(|part| b.receive(at(1), part).unwrap());
    b.request_statuses(at(2));
    carry(2, &mut b, &mut a);
    let asked = letters(&mut a);
    asked.iter().for_each(|letter| deliver(3, letter, &mut b));
    let answers = letters(&mut b);
    let sent: usize = answers.iter().map(|letter| letter.message.len()).sum();
    assert!(asked.len() == 2 && sent < SHORT_MAX, "{sent} bytes for {} letters", asked.len());
}

#[test]
fn a_part_that_comes_twice_is_not_asked_for_twice_from_then_on() {
    let [mut a, mut b] = two();
    write(&mut a, 9);
    a.request_statuses(at(1));
    carry(1, &mut a, &mut b);
    carry(1, &mut b, &mut a);
    let part = letters(&mut a).into_iter().find(|it| it.message.len() > LONG.len()).unwrap();
    let parts = [part.clone(), part];
    deliver(901, &parts[0], &mut b);
    assert_eq!(letters(&mut b).len(), 1, "it asks for the next part");
    deliver(902, &parts[1], &mut b);
    assert_eq!(letters(&mut b).len(), 0, "it has asked for the next part");
}

#[test]
fn a_batch_on_a_slow_path_is_sent_once_although_its_request_is_repeated() {
    let [mut a, mut b] = two();
    write(&mut a, 2);
    a.request_statuses(at(1));
    carry(1, &mut a, &mut b);
    b.tick(at(900));
    let requests = letters(&mut b);
    assert_eq!(requests.iter().filter(|it| it.message[1] == 3).count(), 2);
    requests.iter().for_each(|request| deliver(900, request, &mut a));
    assert_eq!(letters(&mut a).iter().filter(|it| it.message.len() > LONG.len()).count(), 1);
}

#[test]
fn a_part_that_takes_seconds_is_asked_for_once_and_one_that_is_too_late_is_kept() {
    let [mut a, mut b] = two();
    write(&mut a, 1);
    a.request_statuses(at(1));
    let question = letters(&mut a).remove(0);
    // Whoever asks by a stream gets its questions that way, too.
    deliver(1, &OutgoingMessage { by_stream: true, ..question }, &mut b);
    carry(1, &mut b, &mut a);
    let part = letters(&mut a).into_iter().max_by_key(|it| it.message.len()).unwrap();
    let mut asks_again = |b: &mut Replica, ms| {
        b.tick(at(ms));
        carry(ms, b, &mut a) > 0 && letters(&mut a).iter().any(|it| it.message.len() > LONG.len())
    };
    assert!((1..5).all(|second| !asks_again(&mut b, second * 1_000)));
    b.tick(at(6_000));
    assert!(!b.is_fetching(), "it may ask another one");
    deliver(6_001, &part, &mut b);
    assert_eq!(b.store().len(), 1);
}

#[test]
fn who_hears_of_news_before_it_knows_the_sender_fetches_them_as_soon_as_they_meet() {
    let [mut a, mut b] = two();
    write(&mut a, 1);
    // After a parting one of them sees the other again first.
    b.set_members(at(1), []);
    a.request_statuses(at(2));
    for question in letters(&mut a) {
        deliver(2, &OutgoingMessage { by_stream: true, ..question }, &mut b);
    }
    // What it says goes nowhere.
    letters(&mut b);
    b.set_members(at(3), [&b"a"[..]]);
    while carry(3, &mut b, &mut a) + carry(3, &mut a, &mut b) > 0 {}
    assert_eq!(b.store().len(), 1);
}

#[test]
fn a_fetch_that_starts_before_the_other_node_knows_the_sender_is_answered_when_they_meet() {
    for (met_at, keys) in [(3, 1), (6_000, 0)] {
        let [mut a, mut b] = two();
        write(&mut a, 1);
        // A stream that was opened during a partition delivers its status afterwards.
        a.request_statuses(at(1));
        let status = letters(&mut a).remove(0);
        a.set_members(at(1), []);
        deliver(2, &OutgoingMessage { by_stream: true, ..status }, &mut b);
        carry(2, &mut b, &mut a);
        // No message can be sent to a node that is no member.
        letters(&mut a);
        a.set_members(at(met_at), [&b"b"[..]]);
        carry(met_at, &mut a, &mut b);
        assert_eq!(b.store().len(), keys, "answered only while the sender waits: {met_at} ms");
    }
}

/// Lets the new node `c` meet `a` and `b`, which have the same keys, and begin its load at `a`. Returns whether `c` has
/// turned to `b` a second later, although no batch has arrived.
fn turns_to_another_source(is_first_source_reachable: bool) -> bool {
    let [mut a, mut b] = two();
    write(&mut a, 1);
    a.request_statuses(at(1));
    while carry(1, &mut a, &mut b) + carry(1, &mut b, &mut a) > 0 {}
    let origin = Origin { name: b"c"[..].into(), generation: EPOCH_MS };
    let mut c = Replica::new(Store::new(origin, Limits::default(), [7; 16]), [7; 16]);
    c.expect_members(true);
    c.set_members(at(2), [&b"a"[..], b"b"]);
    let greeting = letters(&mut c).into_iter().find(|letter| *letter.to == *b"a").unwrap();
    a.set_members(at(2), [&b"b"[..], b"c"]);
    b.set_members(at(2), [&b"a"[..], b"c"]);
    if is_first_source_reachable {
        deliver(2, &greeting, &mut a);
    }
    carry(2, &mut a, &mut c);
    carry(2, &mut b, &mut c);
    letters(&mut c);
    c.tick(at(1_002));
    letters(&mut c).iter().any(|letter| *letter.to == *b"b" && letter.message[1] == 3)
}

#[test]
fn a_load_leaves_an_unreachable_source_but_not_a_slow_one() {
    assert_eq!([false, true].map(turns_to_another_source), [true, false]);
}
