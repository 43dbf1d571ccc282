//! Random number generators, all derived from one 32-byte seed.
//!
//! Each purpose has its own *child* generator. All children use the seed as their ChaCha8 key, with different stream
//! numbers. An extra draw for one purpose, such as one more probe or AES-GCM nonce, therefore never changes the numbers
//! that the other purposes get.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng};

/// The purpose of a child generator. The discriminant is the ChaCha stream number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub(crate) enum RngStream {
    /// The choice of members for direct and indirect probes, and the initial delays of periodic actions.
    Membership = 1,
    /// Targets of gossip ticks.
    Gossip = 2,
    /// The secret keys of the hash functions for tables that peers can fill.
    HashKeys = 3,
    /// Partners of push/pulls, and the pauses between attempts to join.
    PushPull = 4,
    /// The key of the generator for the nonces of encrypted datagrams and streams.
    Nonces = 5,
    /// The choice and timing of attempts to reconnect to dead peers.
    Healing = 6,
    /// The direction in which a network coordinate moves when two nodes have the same position.
    Coordinates = 7,
    /// The key of the hash for addresses.
    AddrKeys = 8,
    /// The ids and the choices of relays for relayed broadcasts.
    Relay = 9,
}

/// A reproducible random number generator.
#[derive(Debug)]
pub(crate) struct Rng(ChaCha8Rng);

impl Rng {
    pub(crate) fn child(seed: [u8; 32], stream: RngStream) -> Self {
        Self::numbered(seed, stream as u64)
    }

    /// Creates the generator for any stream number of a key. The key must not be a node's seed, whose streams are taken.
    pub(crate) fn numbered(key: [u8; 32], stream: u64) -> Self {
        let mut rng = ChaCha8Rng::from_seed(key);
        rng.set_stream(stream);
        Self(rng)
    }

    pub(crate) fn next_u32(&mut self) -> u32 {
        self.0.next_u32()
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Random bytes.
    pub(crate) fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.0.fill_bytes(&mut bytes);
        bytes
    }

    /// A uniform number below `bound`; 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        let bound = bound as u64;
        if bound == 0 {
            return 0;
        }
        // Rejection sampling: values in the last, incomplete multiple of `bound` would favour small results.
        // The first comparison accepts nearly every draw, and saves a division.
        loop {
            let draw = self.next_u64();
            if draw < u64::MAX - bound || draw < u64::MAX - u64::MAX % bound {
                #[allow(clippy::cast_possible_truncation, reason = "below a usize")]
                return (draw % bound) as usize;
            }
        }
    }

    /// A uniform number of microseconds in `[0, bound)`; 0 if `bound` is 0.
    pub(crate) fn below_duration(&mut self, bound: core::time::Duration) -> core::time::Duration {
        let micros = usize::try_from(bound.as_micros()).unwrap_or(usize::MAX);
        core::time::Duration::from_micros(self.below(micros) as u64)
    }

    /// Shuffles `items` with the Fisher-Yates algorithm, so that every order is equally likely.
    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}

/// Random numbers for the choice of partners and times.
#[derive(Debug)]
pub(crate) struct Rngs {
    pub(crate) membership: Rng,
    pub(crate) gossip: Rng,
    pub(crate) push_pull: Rng,
    pub(crate) healing: Rng,
}

impl Rngs {
    /// Creates the generators. The caller passes `membership`, because it has already used that generator to build the
    /// member table.
    pub(crate) fn new(seed: [u8; 32], membership: Rng) -> Self {
        Self {
            membership,
            gossip: Rng::child(seed, RngStream::Gossip),
            push_pull: Rng::child(seed, RngStream::PushPull),
            healing: Rng::child(seed, RngStream::Healing),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_and_stream_give_the_same_numbers() {
        let mut a = Rng::child([7; 32], RngStream::Gossip);
        let mut b = Rng::child([7; 32], RngStream::Gossip);
        for _ in 0..100 {
            assert_eq!(a.next_u64(), b.next_u64());
        }
    }

    #[test]
    fn streams_of_one_seed_differ() {
        let mut a = Rng::child([7; 32], RngStream::Gossip);
        let mut b = Rng::child([7; 32], RngStream::Membership);
        assert_ne!(
            core::array::from_fn::<u64, 4, _>(|_| a.next_u64()),
            core::array::from_fn::<u64, 4, _>(|_| b.next_u64())
        );
    }

    #[test]
    fn the_stream_is_pinned_so_that_old_seeds_keep_replaying() {
        let mut rng = Rng::child([0; 32], RngStream::Membership);
        assert_eq!(rng.next_u64(), 0xca06_8379_b34b_8f2b);
    }

    #[test]
    fn below_stays_below_and_reaches_every_value() {
        let mut rng = Rng::child([1; 32], RngStream::Gossip);
        let mut seen = [0_u32; 5];
        for _ in 0..5_000 {
            seen[rng.below(5)] += 1;
        }
        assert!(seen.iter().all(|&count| (800..1_200).contains(&count)), "{seen:?}");
        assert_eq!(rng.below(0), 0);
        assert_eq!(rng.below(1), 0);
    }

    #[test]
    fn shuffle_keeps_the_items() {
        let mut rng = Rng::child([2; 32], RngStream::Gossip);
        let mut items: [u8; 50] = core::array::from_fn(|i| i as u8);
        rng.shuffle(&mut items);
        assert_ne!(items, core::array::from_fn::<u8, 50, _>(|i| i as u8));
        items.sort_unstable();
        assert_eq!(items, core::array::from_fn::<u8, 50, _>(|i| i as u8));
    }

    #[test]
    fn offsets_in_a_large_range_differ() {
        let mut rng = Rng::child([3; 32], RngStream::Gossip);
        let mut offsets: [usize; 100] = core::array::from_fn(|_| rng.below(1 << 31));
        offsets.sort_unstable();
        assert!(offsets.windows(2).all(|pair| pair[0] < pair[1]), "{offsets:?}");
    }
}
