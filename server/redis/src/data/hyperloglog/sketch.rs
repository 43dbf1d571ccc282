//! HyperLogLog sketches as strings in Redis' format, so that `GET`, `DUMP` and imports carry them in both directions.
//!
//! | bytes | content |
//! |---|---|
//! | 4 | `HYLL` |
//! | 4 | the encoding, 0 for dense and 1 for sparse, and three zeros |
//! | 8 | the last estimate, little-endian. The highest bit marks it as stale |
//! | the rest | 16 384 registers. Dense: six bits each, the lowest first. Sparse: [runs](Run) of equal registers |

use crate::reply::Fault;

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const ESTIMATE_AT: usize = 8;
const HEADER_LEN: usize = 16;
/// Bit in the last byte of the header that marks the estimate as stale.
const STALE: u8 = 0x80;

/// Number of bits of a hash that choose the register.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const REGISTER_BITS: usize = 6;
const REGISTER_MASK: u16 = (1 << REGISTER_BITS) - 1;
/// Number of bits of a hash in which zeros are counted.
const COUNTED_BITS: usize = 50;
const DENSE_LEN: usize = HEADER_LEN + REGISTERS * REGISTER_BITS / 8;
/// Maximum length of a sparse sketch in bytes: Redis' default for `hll-sparse-max-bytes`.
const SPARSE_LEN_MAX: usize = 3_000;

/// Values of all registers.
type Registers = [u8; REGISTERS];
const NO_REGISTERS: Registers = [0; REGISTERS];

fn not_a_sketch() -> Fault {
    Fault::new("WRONGTYPE", "Key is not a valid HyperLogLog string value.")
}

fn corrupted() -> Fault {
    Fault::new("INVALIDOBJ", "Corrupted HLL object detected")
}

/// Neighbouring registers with the same value, in a sparse sketch. `00llllll` stands for up to 64 zeros, `01llllll
/// llllllll` for up to 16 384, and `1vvvvvll` for up to 4 registers with a value up to 32. All numbers are stored less 1.
#[derive(Clone, Copy)]
struct Run {
    value: u8,
    len: usize,
}

impl Run {
    const VALUE_MAX: u8 = 32;
    const VALUES_LEN_MAX: usize = 4;
    const SHORT_ZEROS_MAX: usize = 64;

    /// Decodes the run at the start of some bytes. Returns the number of its bytes, too.
    fn read(bytes: &[u8]) -> Option<(Self, usize)> {
        let run = |value, len: u16| Self { value, len: usize::from(len) + 1 };
        match *bytes {
            [byte @ 0x80..=0xff, ..] => Some((run((byte >> 2 & 0x1f) + 1, (byte & 3).into()), 1)),
            [byte @ 0..0x40, ..] => Some((run(0, byte.into()), 1)),
            [high, low, ..] => Some((run(0, u16::from_be_bytes([high & 0x3f, low])), 2)),
            _ => None,
        }
    }

    fn write(self, out: &mut Vec<u8>) {
        let Some([low, high, ..]) = self.len.checked_sub(1).map(usize::to_le_bytes) else { return };
        match self.value {
            0 if self.len <= Self::SHORT_ZEROS_MAX => out.push(low),
            0 => out.extend([0x40 | high, low]),
            value => out.push(0x80 | (value - 1) << 2 | low),
        }
    }
}

/// A string with a valid header. The runs of a sparse sketch are checked when they are read.
#[derive(Clone)]
pub(super) struct Sketch(Vec<u8>);

impl Default for Sketch {
    fn default() -> Self {
        let mut bytes = [MAGIC, &[SPARSE]].concat();
        bytes.resize(HEADER_LEN, 0);
        Run { value: 0, len: REGISTERS }.write(&mut bytes);
        Self(bytes)
    }
}

impl Sketch {
    /// Maximum length of a valid sketch in bytes: a sparse one with two bytes for each register.
    const LEN_MAX: usize = HEADER_LEN + 2 * REGISTERS;

    /// Checks the first bytes of a string with a length.
    pub(super) fn check_header(start: &[u8], len: usize) -> Result<(), Fault> {
        match start.get(ENCODING_AT).filter(|_| len >= HEADER_LEN && start.starts_with(MAGIC)) {
            Some(&SPARSE) if len > Self::LEN_MAX => Err(corrupted()),
            Some(&SPARSE) => Ok(()),
            Some(&DENSE) if len == DENSE_LEN => Ok(()),
            _ => Err(not_a_sketch()),
        }
    }

    pub(super) fn parse(bytes: Vec<u8>) -> Result<Self, Fault> {
        Self::check_header(&bytes, bytes.len()).map(|()| Self(bytes))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    fn is_dense(&self) -> bool {
        self.0[ENCODING_AT] == DENSE
    }

    /// The estimate in the header, unless it is stale.
    pub(super) fn cached_estimate(&self) -> Option<u64> {
        let bytes = self.0[ESTIMATE_AT..HEADER_LEN].try_into().ok()?;
        (self.0[HEADER_LEN - 1] & STALE == 0).then(|| u64::from_le_bytes(bytes))
    }

    pub(super) fn cache_estimate(&mut self, estimate: u64) {
        self.0[ESTIMATE_AT..HEADER_LEN].copy_from_slice(&estimate.to_le_bytes());
    }

    pub(super) fn mark_stale(&mut self) {
        self.0[HEADER_LEN - 1] |= STALE;
    }

    /// Adds an element. Returns whether a register has changed.
    pub(super) fn add(&mut self, element: &[u8]) -> Result<bool, Fault> {
        let hash = murmur_hash(element);
        let zeros = (hash >> INDEX_BITS | 1 << COUNTED_BITS).trailing_zeros().to_le_bytes()[0];
        self.raise(usize::try_from(hash % REGISTERS as u64).unwrap_or(0), zeros + 1)
    }

    /// Raises each of `registers` to the value that it has in this sketch.
    fn merge_into(&self, registers: &mut Registers) -> Result<(), Fault> {
        if self.is_dense() {
            for (index, register) in registers.iter_mut().enumerate() {
                *register = self.dense_register(index).max(*register);
            }
            return Ok(());
        }
        let (mut runs, mut rest) = (&self.0[HEADER_LEN..], &mut registers[..]);
        while !runs.is_empty() {
            let (run, size) = Run::read(runs).ok_or_else(corrupted)?;
            let (covered, after) = rest.split_at_mut_checked(run.len).ok_or_else(corrupted)?;
            if run.value > 0 {
                covered.iter_mut().for_each(|register| *register = run.value.max(*register));
            }
            (runs, rest) = (&runs[size..], after);
        }
        if rest.is_empty() { Ok(()) } else { Err(corrupted()) }
    }

    /// Adds all elements of other sketches. The result is dense if one of them is.
    pub(super) fn merge(&mut self, others: &Union) -> Result<(), Fault> {
        let mut own = NO_REGISTERS;
        self.merge_into(&mut own)?;
        if others.is_dense {
            self.make_dense()?;
        }
        for (index, (&own, &other)) in own.iter().zip(&others.registers).enumerate() {
            if other > own {
                self.raise(index, other)?;
            }
        }
        self.mark_stale();
        Ok(())
    }

    /// Raises a register to a value. Returns whether it was lower.
    fn raise(&mut self, index: usize, value: u8) -> Result<bool, Fault> {
        if !self.is_dense() {
            match self.raise_sparse(index, value)? {
                Some(was_lower) => return Ok(was_lower),
                None => self.make_dense()?,
            }
        }
        let was_lower = self.dense_register(index) < value;
        if was_lower {
            self.set_dense_register(index, value);
        }
        Ok(was_lower)
    }

    // ── Dense sketches ───────────────────────────────────────────────────────────────────────────

    /// Two bytes that contain a register, their offset, and the position of the register's lowest bit in them.
    fn dense_word(&self, index: usize) -> (u16, usize, usize) {
        // The last register ends with the last byte.
        let at = (HEADER_LEN + index * REGISTER_BITS / 8).min(DENSE_LEN - 2);
        let shift = index * REGISTER_BITS - (at - HEADER_LEN) * 8;
        (u16::from_le_bytes([self.0[at], self.0[at + 1]]), at, shift)
    }

    fn dense_register(&self, index: usize) -> u8 {
        let (word, _, shift) = self.dense_word(index);
        (word >> shift & REGISTER_MASK).to_le_bytes()[0]
    }

    fn set_dense_register(&mut self, index: usize, value: u8) {
        let (word, at, shift) = self.dense_word(index);
        let word = word & !(REGISTER_MASK << shift) | u16::from(value) << shift;
        self.0[at..at + 2].copy_from_slice(&word.to_le_bytes());
    }

    fn make_dense(&mut self) -> Result<(), Fault> {
        if self.is_dense() {
            return Ok(());
        }
        let mut registers = NO_REGISTERS;
        self.merge_into(&mut registers)?;
        self.0.truncate(HEADER_LEN);
        self.0.resize(DENSE_LEN, 0);
        self.0[ENCODING_AT] = DENSE;
        for (index, value) in registers.into_iter().enumerate().filter(|(_, value)| *value > 0) {
            self.set_dense_register(index, value);
        }
        Ok(())
    }

    // ── Sparse sketches ──────────────────────────────────────────────────────────────────────────

    /// Like [`raise`](Self::raise). `None`: the result does not fit a sparse sketch.
    fn raise_sparse(&mut self, index: usize, value: u8) -> Result<Option<bool>, Fault> {
        let (mut previous, mut at, mut before) = (HEADER_LEN, HEADER_LEN, index);
        let (run, size) = loop {
            let (run, size) = Run::read(&self.0[at..]).ok_or_else(corrupted)?;
            if before < run.len {
                break (run, size);
            }
            (previous, at, before) = (at, at + size, before - run.len);
        };
        if run.value >= value {
            return Ok(Some(false));
        }
        if value > Run::VALUE_MAX {
            return Ok(None);
        }
        let mut parts = Vec::new();
        for (value, len) in [(run.value, before), (value, 1), (run.value, run.len - before - 1)] {
            Run { value, len }.write(&mut parts);
        }
        if parts.len() > size && self.0.len() + parts.len() - size > SPARSE_LEN_MAX {
            return Ok(None);
        }
        self.0.splice(at..at + size, parts);
        self.join_runs(previous);
        Ok(Some(true))
    }

    /// Joins equal neighbours among the five runs from an offset on: a split run, and the runs on both sides.
    fn join_runs(&mut self, mut at: usize) {
        for _ in 0..5 {
            let Some((run, size)) = Run::read(&self.0[at..]) else { return };
            let fits =
                |next: &Run| next.value == run.value && run.len + next.len <= Run::VALUES_LEN_MAX;
            match Run::read(&self.0[at + size..]).filter(|(next, _)| run.value > 0 && fits(next)) {
                Some((next, _)) => {
                    let mut joined = Vec::new();
                    Run { len: run.len + next.len, ..run }.write(&mut joined);
                    self.0.splice(at..at + 2, joined);
                }
                None => at += size,
            }
        }
    }
}

/// Registers of several sketches together.
pub(super) struct Union {
    registers: Registers,
    /// Whether any of the sketches is dense.
    is_dense: bool,
}

impl Union {
    pub(super) const fn new() -> Self {
        Self { registers: NO_REGISTERS, is_dense: false }
    }

    pub(super) fn add(&mut self, sketch: &Sketch) -> Result<(), Fault> {
        self.is_dense |= sketch.is_dense();
        sketch.merge_into(&mut self.registers)
    }

    /// Estimated number of distinct elements, by the improved estimator in Otmar Ertl's "New cardinality estimation
    /// algorithms for HyperLogLog sketches" (2017).
    pub(super) fn estimate(&self) -> u64 {
        let mut histogram = [0_u32; 1 << REGISTER_BITS];
        self.registers.iter().for_each(|&value| histogram[usize::from(value)] += 1);
        let (all, count) =
            (f64::from(1_u32 << INDEX_BITS), |value: usize| f64::from(histogram[value]));
        let saturated = all * tau((all - count(COUNTED_BITS + 1)) / all);
        let sum = (1..=COUNTED_BITS).rev().fold(saturated, |sum, value| (sum + count(value)) * 0.5);
        let estimate =
            0.5 / core::f64::consts::LN_2 * all * all / (sum + all * sigma(count(0) / all));
        #[expect(clippy::cast_possible_truncation, reason = "it saturates")]
        (estimate.round() as i64).unsigned_abs()
    }
}

/// Ertl's correction for the share of registers that are zero.
fn sigma(mut share: f64) -> f64 {
    if share >= 1.0 {
        return f64::INFINITY;
    }
    let (mut sum, mut weight) = (share, 1.0);
    loop {
        share *= share;
        let next = sum + share * weight;
        if next <= sum {
            return sum;
        }
        (sum, weight) = (next, weight + weight);
    }
}

/// Ertl's correction for the share of registers that are below their maximum.
fn tau(mut share: f64) -> f64 {
    if share <= 0.0 || share >= 1.0 {
        return 0.0;
    }
    let (mut sum, mut weight) = (1.0 - share, 1.0);
    loop {
        (share, weight) = (share.sqrt(), weight * 0.5);
        let next = sum - (1.0 - share).powi(2) * weight;
        if next >= sum {
            return sum / 3.0;
        }
        sum = next;
    }
}

/// Austin Appleby's MurmurHash64A, with the seed of Redis.
fn murmur_hash(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    let fold = |number: u64| number ^ number >> 47;
    let (words, rest) = bytes.as_chunks::<8>();
    let mut hash = SEED ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        let mixed = fold(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
        hash = (hash ^ mixed).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u64::from_le_bytes(last)).wrapping_mul(FACTOR);
    }
    fold(fold(hash).wrapping_mul(FACTOR))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn registers(sketch: &Sketch) -> Registers {
        let mut registers = NO_REGISTERS;
        sketch.merge_into(&mut registers).unwrap();
        registers
    }

    proptest! {
        #[test]
        fn both_encodings_keep_the_greatest_value_of_each_register(
            raised in prop::collection::vec((prop_oneof![0..20_usize, REGISTERS - 9..REGISTERS, 0..REGISTERS], 1..4_u8), 0..99),
            last in 1..52_u8,
        ) {
            let (mut sketch, mut expected) = (Sketch::default(), NO_REGISTERS);
            for (index, value) in raised.into_iter().chain([(REGISTERS - 1, last)]) {
                prop_assert_eq!(sketch.raise(index, value), Ok(expected[index] < value));
                expected[index] = expected[index].max(value);
            }
            prop_assert_eq!(sketch.is_dense(), last > Run::VALUE_MAX);
            prop_assert!(registers(&sketch) == expected);
        }

        #[test]
        fn damaged_sketches_are_refused_or_stay_usable(runs in prop::collection::vec(any::<u8>(), 0..9)) {
            let mut sketch = Sketch::parse([&Sketch::default().0[..HEADER_LEN], &runs].concat()).unwrap();
            let was_valid = Union::new().add(&sketch).is_ok();
            let is_added = sketch.add(b"element").is_ok();
            prop_assert!(is_added || !was_valid);
            prop_assert_eq!(Union::new().add(&sketch).is_ok(), was_valid);
        }
    }
}
