//! Tests of voters on a simulated network: at most one leads at a time, and a majority always elects a leader.

use std::collections::BTreeMap as Map;

use proptest::prelude::*;

use super::*;

/// Voters on a simulated network that delays and drops messages, and that can be partitioned.
struct Hall {
    voters: Vec<Votes<usize>>,
    /// For each voter, the thousandths by which its clock runs fast.
    drift: Vec<u64>,
    on_the_way: Vec<(u64, usize, usize, VoteMessage)>,
    /// For each voter, its side of the partition.
    side: Vec<bool>,
    /// A voter that can send messages but receives none.
    deaf: Option<usize>,
    now_ms: u64,
    /// Maximum delay of a message. `lost` is the percentage of messages that are dropped.
    delay_ms: u64,
    lost: u64,
    rng: ChaCha8Rng,
    led: Map<u64, usize>,
}

impl Hall {
    fn new(count: usize, seed: u8) -> Self {
        let needed = count / 2 + 1;
        let voter = |index: usize| {
            let mut own = [seed; 32];
            own[0] = u8::try_from(index).unwrap();
            let ballot = Ballot { epoch: 0, vote: None };
            let mut votes = Votes::new(Instant::from_micros(0), index, ballot, own);
            votes.set_voters((0..count).collect(), needed);
            votes
        };
        Self {
            voters: (0..count).map(voter).collect(),
            drift: (0..count).map(|index| 10 * index as u64).collect(),
            on_the_way: Vec::new(),
            side: std::vec![false; count],
            deaf: None,
            now_ms: 0,
            delay_ms: 20,
            lost: 10,
            rng: ChaCha8Rng::from_seed([seed; 32]),
            led: Map::new(),
        }
    }

    fn clock(&self, voter: usize) -> Instant {
        Instant::from_micros(self.now_ms * (1_000 + self.drift[voter]))
    }

    /// Advances by a millisecond. Asserts that there is at most one leader now, and at most one per epoch.
    fn step(&mut self) {
        self.now_ms += 1;
        let due = |word: &(u64, usize, usize, VoteMessage)| word.0 <= self.now_ms;
        let (now, later) = self.on_the_way.iter().partition::<Vec<_>, _>(|word| due(word));
        self.on_the_way = later;
        for (_, from, to, word) in now {
            let at = self.clock(to);
            self.voters[to].on_word(at, &from, word);
        }
        let mut leaders = 0;
        for index in 0..self.voters.len() {
            let at = self.clock(index);
            if self.voters[index].wake_at(at) <= at {
                self.voters[index].on_tick(at);
            }
            while let Some((to, word)) = self.voters[index].next_word() {
                let delay = self.rng.next_u64() % self.delay_ms;
                if self.side[index] == self.side[to]
                    && self.deaf != Some(to)
                    && self.rng.next_u64() % 100 >= self.lost
                {
                    self.on_the_way.push((self.now_ms + delay, index, to, word));
                }
            }
            if self.voters[index].leads(at) {
                leaders += 1;
                let epoch = self.voters[index].elected().unwrap();
                assert_eq!(*self.led.entry(epoch).or_insert(index), index, "epoch {epoch}");
            }
        }
        assert!(leaders <= 1, "two lead at {} ms", self.now_ms);
    }

    fn leader(&self) -> Option<usize> {
        (0..self.voters.len()).find(|&index| self.voters[index].leads(self.clock(index)))
    }

    fn run(&mut self, ms: u64) {
        (0..ms).for_each(|_| self.step());
    }

    /// Runs until a voter leads. Returns `false` if that takes more than 20 s.
    fn elects(&mut self) -> bool {
        (0..20_000).any(|_| {
            self.step();
            self.leader().is_some()
        })
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn one_leads_at_a_time_and_the_larger_side_has_one(seed: u8, cuts in proptest::collection::vec(0_u8..32, 1..6)) {
        let mut hall = Hall::new(5, seed);
        for cut in cuts {
            hall.side = (0..5).map(|bit| cut >> bit & 1 == 1).collect();
            // Wait until the lease of a leader on the minority side has expired.
            hall.run(1_000);
            prop_assert!(hall.elects(), "a majority has a leader");
            // A candidate that won its pre-vote before it heard from the leader may still replace the leader once.
            hall.run(500);
            prop_assert!(hall.elects(), "a majority has a leader");
            let leader = hall.leader().unwrap();
            let beside = hall.side.iter().filter(|&&side| side == hall.side[leader]).count();
            prop_assert!(beside >= 3);
            let elected = hall.voters[leader].elected();
            hall.run(500);
            prop_assert_eq!(hall.voters[leader].elected(), elected, "nobody unseats a leader that is heard");
        }
    }
}

#[test]
fn all_agree_on_a_leader_though_answers_take_a_second_and_half_of_them_are_lost() {
    for seed in 0..20 {
        let mut hall = Hall::new(3, seed);
        (hall.delay_ms, hall.lost) = (600, 30);
        let everybody: BTreeSet<usize> = (0..3).collect();
        hall.voters.iter_mut().for_each(|voter| voter.set_voters(everybody.clone(), 3));
        while hall.led.is_empty() {
            hall.step();
            assert!(hall.now_ms < 60_000, "seed {seed}");
        }
    }
}

/// Such a leader must stop its heartbeats, or they would keep the other voters from electing a successor.
#[test]
fn a_leader_that_hears_nobody_gives_way_to_another() {
    for seed in 0..20 {
        let mut hall = Hall::new(5, seed);
        assert!(hall.elects());
        let deaf = hall.leader().unwrap();
        hall.deaf = Some(deaf);
        hall.run(1_000);
        assert_eq!(hall.leader(), None, "seed {seed}: its lease is over");
        assert!(hall.elects(), "seed {seed}");
        assert_ne!(hall.leader(), Some(deaf));
        assert!(hall.now_ms < 10_000, "seed {seed}: {} ms", hall.now_ms);
    }
}

#[test]
fn a_vote_goes_to_nobody_who_knows_less() {
    let mut hall = Hall::new(3, 1);
    hall.voters[1].set_position((1, 7));
    hall.voters[2].set_position((1, 7));
    assert!(hall.elects());
    assert_ne!(hall.leader(), Some(0));
}

#[test]
fn a_single_word_does_not_use_up_the_epochs() {
    let mut hall = Hall::new(3, 1);
    hall.voters[0].on_word(Instant::ZERO, &1, VoteMessage::Newer { epoch: EPOCH_MAX });
    assert!(hall.elects());
    assert!(hall.voters[0].ballot().epoch < 100);
}

/// Lets a sole voter win an election at each of these milliseconds, and returns the epochs.
fn win_elections(unix_time: Option<Duration>, times_ms: [u64; 3]) -> [u64; 3] {
    let mut voter = Votes::new(Instant::ZERO, 0, Ballot::default(), [1; 32]);
    voter.set_voters(BTreeSet::from([0]), 1);
    if let Some(unix_time) = unix_time {
        voter.set_unix_time(Instant::ZERO, unix_time);
    }
    times_ms.map(|ms| {
        let now = Instant::from_micros(ms * 1_000);
        voter.resign(now);
        voter.stand(now);
        voter.elected().unwrap()
    })
}

#[test]
fn elections_within_one_second_get_different_epochs() {
    let epochs = win_elections(Some(Duration::from_secs(1_800_000_000)), [1_000, 1_500, 9_000]);
    assert_eq!(epochs, [1_800_000_001, 1_800_000_002, 1_800_000_009]);
}

/// Multicast uses its voters in this way.
#[test]
fn epochs_count_from_one_without_the_unix_time() {
    assert_eq!(win_elections(None, [1_000, 1_500, 9_000]), [1, 2, 3]);
}

#[test]
fn a_ballot_reads_as_stored_and_cut_off_not_at_all() {
    for vote in [None, Some(NodeName::new("a").unwrap())] {
        let ballot = Ballot { epoch: 300, vote };
        let bytes = ballot.to_bytes();
        assert_eq!(Ballot::from_bytes(&bytes), Ok(ballot));
        for len in 0..bytes.len() {
            assert!(Ballot::from_bytes(&bytes[..len]).is_err(), "{len}");
        }
        assert!(Ballot::from_bytes(&[&bytes[..], b"x"].concat()).is_err());
    }
}

proptest! {
    #[test]
    fn words_read_as_written(kind in 0_usize..6, epoch in 0..EPOCH_MAX, a: u64, b: u64, noise: Vec<u8>) {
        let words = [
            VoteMessage::Ask { epoch, is_trial: a % 2 == 0, position: (a, b) },
            VoteMessage::Yes { epoch, is_trial: false },
            VoteMessage::Yes { epoch, is_trial: true },
            VoteMessage::Beat { epoch, sent: a },
            VoteMessage::Heard { epoch, sent: a },
            VoteMessage::Newer { epoch },
        ];
        let mut out = Vec::new();
        words[kind].put(&mut out);
        let mut reader = Reader::new(&out);
        prop_assert_eq!(VoteMessage::read(&mut reader), Ok(words[kind]));
        prop_assert!(reader.is_empty());
        let _ = VoteMessage::read(&mut Reader::new(&noise));
    }
}
