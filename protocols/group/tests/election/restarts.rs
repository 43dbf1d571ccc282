//! What a voter must remember. Machines alone, without a network: each case is a few words long.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{BootEpoch, Instant, NodeName};
use rumormill_group::election::{Algorithm, Election, Event, Terms};
use rumormill_group::votes::{Ballot, PROMISE, VoteMessage};
use rumormill_group::{Machine as _, Output, Peer};

fn peer(name: &str) -> Peer {
    Peer { name: NodeName::new(name).unwrap(), epoch: BootEpoch(1) }
}

fn voter(now: Instant, ballot: Ballot<NodeName>) -> Election {
    let terms = Terms { algorithm: Algorithm::Votes, expected: 3, ballot, seed: [7; 32] };
    let mut voter = Election::new(now, peer("a"), terms);
    voter.handle_members(now, &BTreeSet::from(["a", "b", "c"].map(peer)));
    voter
}

/// Encodes a message, after the byte that names the algorithm.
fn encode(message: VoteMessage) -> Bytes {
    let mut bytes = vec![4];
    message.put(&mut bytes);
    bytes.into()
}

/// Returns the voter's outputs after a candidate has asked for its vote.
fn asked(voter: &mut Election, now: Instant, candidate: &str, epoch: u64) -> Vec<Output<Event>> {
    let request = VoteMessage::Ask { epoch, is_trial: false, position: (0, 0) };
    told(voter, now, candidate, request)
}

/// Returns the voter's outputs after a message.
fn told(voter: &mut Election, now: Instant, from: &str, word: VoteMessage) -> Vec<Output<Event>> {
    voter.handle_message(now, &peer(from), &encode(word)).unwrap();
    let next = std::iter::from_fn(|| match voter.poll_output() {
        Output::Timer(_) => None,
        output => Some(output),
    });
    next.collect()
}

#[test]
fn a_vote_is_stored_before_it_is_given_and_outlives_the_voter() {
    let free = Instant::ZERO + PROMISE;
    let mut first = voter(Instant::ZERO, Ballot::default());
    let wants = asked(&mut first, free, "b", 5);
    let [Output::Event(Event::Save(saved)), Output::Send(to, _)] = &wants[..] else {
        panic!("{wants:?}")
    };
    assert_eq!(*to, peer("b"));
    let ballot = Ballot::from_bytes(saved).unwrap();
    assert_eq!(ballot.vote, Some(peer("b").name));
    // It starts anew. Another candidate of the same epoch gets nothing, the same one its vote again.
    let mut again = voter(free, ballot);
    assert_eq!(asked(&mut again, free + PROMISE, "c", 5), []);
    assert!(matches!(&asked(&mut again, free + PROMISE, "b", 5)[..], [Output::Send(..)]));
}

/// An acknowledgement would extend the old leader's lease, although this vote may have elected a new leader.
#[test]
fn a_voter_of_a_later_epoch_promises_the_old_leader_nothing() {
    let free = Instant::ZERO + PROMISE;
    let mut voter = voter(Instant::ZERO, Ballot::default());
    asked(&mut voter, free, "b", 5);
    let outputs = told(&mut voter, free, "c", VoteMessage::Beat { epoch: 4, sent: 0 });
    assert_eq!(outputs, [Output::Send(peer("c"), encode(VoteMessage::Newer { epoch: 5 }))]);
}

/// It may have told a leader so, and cannot know.
#[test]
fn who_starts_elects_nobody_while_a_promise_may_hold() {
    let start = Instant::ZERO + Duration::from_secs(9);
    let mut voter = voter(start, Ballot::default());
    assert_eq!(asked(&mut voter, start + PROMISE / 2, "b", 5), []);
    assert_ne!(asked(&mut voter, start + PROMISE, "b", 5), []);
}

/// The voter has elected `b` in epoch 5, and is restored from a backup of epoch 4. `c` has missed that election.
#[test]
fn a_restored_voter_abstains_until_all_others_have_told_their_epochs() {
    let ballot = Ballot { epoch: 4, vote: None };
    let terms = Terms { algorithm: Algorithm::Votes, expected: 3, ballot, seed: [7; 32] };
    let mut voter = Election::with_outdated_ballot(Instant::ZERO, peer("a"), terms);
    voter.handle_members(Instant::ZERO, &BTreeSet::from(["a", "c"].map(peer)));
    assert_eq!(told(&mut voter, Instant::ZERO, "c", VoteMessage::Newer { epoch: 4 }), []);

    let later = Instant::ZERO + PROMISE * 60;
    voter.handle_tick(later);
    assert_eq!(asked(&mut voter, later, "c", 5), []);
    assert_eq!(told(&mut voter, later, "c", VoteMessage::Beat { epoch: 4, sent: 0 }), []);

    let later = later + PROMISE;
    voter.handle_members(later, &BTreeSet::from(["a", "b", "c"].map(peer)));
    voter.handle_tick(later);
    let question = encode(VoteMessage::Ask { epoch: 0, is_trial: true, position: (0, 0) });
    let outputs = told(&mut voter, later, "b", VoteMessage::Newer { epoch: 5 });
    assert_eq!(outputs, [Output::Send(peer("b"), question)], "nothing is stored yet");

    voter.handle_tick(later);
    let Output::Event(Event::Save(saved)) = voter.poll_output() else { panic!("no ballot") };
    assert_eq!(Ballot::from_bytes(&saved).unwrap().epoch, 5);
    assert_eq!(asked(&mut voter, later + PROMISE, "c", 5), []);
    let yes = encode(VoteMessage::Yes { epoch: 6, is_trial: false });
    assert!(asked(&mut voter, later + PROMISE, "c", 6).contains(&Output::Send(peer("c"), yes)));
}
