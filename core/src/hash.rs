//! Hash functions of two kinds.
//!
//! The *agreed* hash has a fixed key, so all nodes compute the same value. The *keyed* hashes have secret per-node
//! keys, so peers cannot predict their values.

use core::hash::Hasher as _;
use core::net::SocketAddr;

use siphasher::sip::SipHasher13;
use siphasher::sip128;

use crate::rng::{Rng, RngStream};

/// The key of the agreed hash. It is part of the wire protocol, so it must never change.
const AGREED_KEY: [u64; 2] = [u64::from_le_bytes(*b"rumormil"), u64::from_le_bytes(*b"l-agreed")];

/// Hashes the concatenation of `parts` with SipHash-1-3-128 and the fixed key. Nodes use it wherever they must reach
/// the same result without communicating, such as for the id of a broadcast.
pub(crate) fn agreed(parts: &[&[u8]]) -> u128 {
    AgreedPrefix::new(parts).finish(&[])
}

/// The state of the [`agreed`] hash after the bytes that many inputs have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AgreedPrefix(sip128::SipHasher13);

impl AgreedPrefix {
    pub(crate) fn new(parts: &[&[u8]]) -> Self {
        let mut hasher = sip128::SipHasher13::new_with_keys(AGREED_KEY[0], AGREED_KEY[1]);
        parts.iter().for_each(|part| hasher.write(part));
        Self(hasher)
    }

    #[inline]
    pub(crate) fn finish(mut self, rest: &[u8]) -> u128 {
        self.0.write(rest);
        sip128::Hasher128::finish128(&self.0).as_u128()
    }
}

/// Returns a member's position in one of the hash rings from which members derive their backup links for broadcasts.
pub(crate) fn ring_position(ring: u8, name: &[u8]) -> u128 {
    agreed(&[b"ring", &[ring], name])
}

/// The finalizer of SplitMix64: a cheap bijection in which each bit of the input affects all bits of the output.
pub(crate) const fn mix(word: u64) -> u64 {
    let word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ word >> 31
}

/// SipHash-1-3 with a key derived from this node's random seed.
///
/// Use it for hash tables whose keys come from peers. A peer then cannot craft keys that all fall into one bucket.
#[derive(Clone, Debug)]
pub(crate) struct Keyed(SipHasher13);

impl Keyed {
    pub(crate) fn new(rng_seed: [u8; 32], table: u64) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::HashKeys);
        let (a, b) = (rng.next_u64(), rng.next_u64());
        Self(SipHasher13::new_with_keys(a, b ^ table))
    }

    pub(crate) fn bytes(&self, bytes: &[u8]) -> u64 {
        self.0.hash(bytes)
    }

    /// Hashes several byte strings. Each is prefixed with its length, so `ab`, `c` and `a`, `bc` hash differently.
    pub(crate) fn parts(&self, parts: &[&[u8]]) -> u64 {
        let mut hasher = self.0;
        for part in parts {
            hasher.write_u64(part.len() as u64);
            hasher.write(part);
        }
        hasher.finish()
    }
}

/// A fast keyed hash for socket addresses and single words, with a key derived from this node's random seed.
///
/// Every received packet needs an address lookup, and SipHash takes several times as long. The algorithm is
/// multiply-shift (Thorup, High Speed Hashing for Integers and Strings, §3): multiply each 64-bit word by a part of the
/// key, add the products, and keep the upper half. Without the key, a peer cannot cause more collisions than chance.
#[derive(Clone, Debug)]
pub(crate) struct FastKeyed {
    factors: [u128; 3],
    shift: u128,
}

impl FastKeyed {
    pub(crate) fn new(rng_seed: [u8; 32]) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::AddrKeys);
        let mut next = || u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
        Self { factors: [next(), next(), next()], shift: next() }
    }

    pub(crate) fn word(&self, word: u64) -> u64 {
        halves(u128::from(word).wrapping_mul(self.factors[0]).wrapping_add(self.shift))[0]
    }

    pub(crate) fn hash(&self, addr: SocketAddr) -> u64 {
        let port = u64::from(addr.port());
        let [low, middle, high] = match addr {
            SocketAddr::V4(v4) => [u64::from(v4.ip().to_bits()) << 16 | port, 0, 0],
            SocketAddr::V6(v6) => {
                let [high, low] = halves(v6.ip().to_bits());
                [port, low, high]
            }
        };
        let products = [low, middle, high].map(u128::from);
        let products =
            products.iter().zip(&self.factors).map(|(&part, key)| part.wrapping_mul(*key));
        let [upper, _] = halves(products.fold(self.shift, u128::wrapping_add));
        upper
    }
}

#[allow(clippy::cast_possible_truncation, reason = "each half is what is meant")]
const fn halves(number: u128) -> [u64; 2] {
    [(number >> 64) as u64, number as u64]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agreed_hash_is_pinned_because_it_is_part_of_the_wire() {
        assert_eq!(agreed(&[]), 75_956_470_268_415_379_645_110_643_118_415_749_247);
        assert_eq!(agreed(&[b"rumor", b"mill"]), agreed(&[b"rumormill"]));
    }

    #[test]
    fn addresses_are_spread_over_a_table_whoever_numbered_them() {
        let v4 = |n: u32| SocketAddr::from(((0x0a00_0000 | n).to_be_bytes(), 7_946));
        let one_host = |n: u32| SocketAddr::from(([10, 0, 0, 1], n as u16));
        let v6 = |n: u32| SocketAddr::from(((0xfd00 << 112 | u128::from(n)).to_be_bytes(), 7_946));
        let one_v6_host = |n: u32| SocketAddr::from(([0xfd; 16], n as u16));
        for seed in 0..16 {
            let keyed = FastKeyed::new([seed; 32]);
            for numbered in [v4, one_host, v6, one_v6_host] {
                let mut buckets = [0; 1_024];
                for addr in (0..4_096).map(numbered) {
                    buckets[(keyed.hash(addr) % 1_024) as usize] += 1;
                }
                let fullest = buckets.into_iter().max().unwrap();
                assert!(fullest < 24, "seed {seed}: {fullest} of 4096 in one of 1024 buckets");
            }
        }
    }

    #[test]
    fn two_seeds_hash_differently() {
        let (a, b) = (Keyed::new([1; 32], 0), Keyed::new([2; 32], 0));
        assert_ne!(a.bytes(b"name"), b.bytes(b"name"));
        let addr = SocketAddr::from(([10, 0, 0, 1], 7_946));
        assert_ne!(FastKeyed::new([1; 32]).hash(addr), FastKeyed::new([2; 32]).hash(addr));
    }
}
