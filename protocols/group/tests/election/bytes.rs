//! Whatever others say, a member answers with a value or an error, and little of it.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use rumormill::{BootEpoch, Instant, NodeName};
use rumormill_group::election::{Algorithm, Election, Terms};
use rumormill_group::votes::Ballot;
use rumormill_group::{Machine as _, Output, Peer};

fn peer(number: u8) -> Peer {
    Peer { name: NodeName::new([b'a' + number]).unwrap(), epoch: BootEpoch(1) }
}

/// `code` is the first byte of the algorithm's messages, and its place among all.
fn member(code: u8) -> Election {
    let algorithm = Algorithm::ALL[usize::from(code)].clone();
    let terms = Terms { algorithm, expected: 3, ballot: Ballot::default(), seed: [1; 32] };
    let mut member = Election::new(Instant::ZERO, peer(1), terms);
    member.handle_members(Instant::ZERO, &(0..3).map(peer).collect::<BTreeSet<_>>());
    member
}

/// A time of day, who speaks, and the first bytes of a message behind the algorithm's.
fn words() -> impl Strategy<Value = Vec<(u64, u8, Vec<u8>)>> {
    let small = prop_oneof![4 => 0_u8..8, 1 => any::<u8>()];
    let word = (0..5_000_000_u64, 0..4_u8, prop::collection::vec(small, 0..12));
    prop::collection::vec(word, 0..40)
}

proptest! {
    #[test]
    fn any_bytes_are_an_error_or_a_few_answers(code in 0..Algorithm::ALL.len() as u8, words in words()) {
        let mut member = member(code);
        let mut now = 0;
        for (pause, from, word) in words {
            now += pause;
            let at = Instant::from_micros(now);
            let message = [&[code][..], &word].concat();
            let _ = member.handle_message(at, &peer(from), &message.into());
            let mut outputs = 0;
            while !matches!(member.poll_output(), Output::Timer(_)) {
                outputs += 1;
            }
            prop_assert!(outputs <= 12, "{outputs} answers to one message");
            member.handle_tick(at);
        }
    }
}

/// Nobody polls, as while a disk stands still.
#[test]
fn what_waits_to_be_polled_is_limited() {
    // Each wants an answer, or to be handed on.
    for message in [&[2, 0][..], &[3, 0, 1, b'c', 1], &[4, 4, 0, 0], &[5, 0, 4, 0, 0]] {
        let mut member = member(message[0]);
        for _ in 0..10_000 {
            let message = Bytes::copy_from_slice(message);
            member.handle_message(Instant::ZERO, &peer(0), &message).unwrap();
        }
        let waiting = std::iter::from_fn(|| Some(member.poll_output()));
        let waiting = waiting.take_while(|output| !matches!(output, Output::Timer(_))).count();
        assert!((1_000..1_100).contains(&waiting), "{message:?}: {waiting}");
    }
}

#[test]
fn members_with_another_algorithm_are_refused_by_name() {
    let error = member(4).handle_message(Instant::ZERO, &peer(0), &vec![3, 0].into()).unwrap_err();
    assert_eq!(error.to_string(), "malformed algorithm: all members need the same");
}

#[test]
fn algorithms_are_found_by_their_names() {
    for algorithm in Algorithm::ALL {
        assert_eq!(Algorithm::named(&algorithm.name().to_uppercase()), Some(algorithm));
    }
    assert_eq!(Algorithm::named("paxos"), None);
}
