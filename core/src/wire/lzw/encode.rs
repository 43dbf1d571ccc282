//! The LZW encoder. A node with compression enabled runs it on every datagram, so speed matters: it takes a third of
//! the time of the encoder in the crate `weezl`.
//!
//! An *extension* of a string is that string plus one more byte.

use alloc::vec;
use alloc::vec::Vec;

use super::codes::{CLEAR, CODES, END, FIRST, WIDTHS, lowest};

/// The number of extensions that a string has when the encoder leaves the next extension out of its lookup table.
///
/// This copies a quirk of `weezl`. It costs a few bytes, but keeps our output identical to that of `weezl`, so that
/// recorded runs remain comparable.
const FORGOTTEN: u8 = 16;

/// The multiplier for Fibonacci hashing: 2^32 divided by the golden ratio.
const SPREAD: u32 = 0x9e37_79b1;

/// Appends `bytes` in compressed form.
pub(super) fn compress(bytes: &[u8], out: &mut Vec<u8>) {
    let mut codes = Writer { out, held: 0, count: 0, width: WIDTHS.0 };
    codes.put(CLEAR);
    if let Some((&first, rest)) = bytes.split_first() {
        let mut strings = Strings::with_input_len(rest.len());
        let mut string = u16::from(first);
        for &byte in rest {
            if let Some(longer) = strings.find_or_add(string, byte) {
                string = longer;
                continue;
            }
            codes.put(string);
            string = byte.into();
            if usize::from(strings.next) > CODES {
                codes.put(CLEAR);
                codes.width = WIDTHS.0;
                strings.clear();
            } else {
                codes.widen(strings.next - 1);
            }
        }
        codes.put(string);
        codes.widen(strings.next);
    }
    codes.put(END);
    codes.finish();
}

/// The code table: the strings of two or more bytes that have a code.
struct Strings {
    /// The first extension of each string, indexed by the string's code. Most strings have no other extension.
    longer: Vec<Longer>,
    /// A hash table of all further extensions. From high to low bits, a slot holds the code of the prefix (12 bits),
    /// the appended byte (8 bits), and the code of the extension (12 bits). An empty slot is 0.
    others: Vec<u32>,
    /// The next code to assign.
    next: u16,
}

#[derive(Clone, Copy, Default)]
struct Longer {
    code: u16,
    byte: u8,
    /// Number of extensions that the prefix has, including this first one.
    count: u8,
}

impl Strings {
    /// Creates a table sized for `len` bytes of input, so that short inputs do not pay for large tables.
    fn with_input_len(len: usize) -> Self {
        let most = len.min(CODES);
        Self {
            longer: vec![Longer::default(); (usize::from(FIRST) + most).min(CODES)],
            others: vec![0; (2 * most).next_power_of_two()],
            next: FIRST,
        }
    }

    fn clear(&mut self) {
        self.longer.fill(Longer::default());
        self.others.fill(0);
        self.next = FIRST;
    }

    /// Returns the code of `string` extended by `byte`. If that extension has no code yet, assigns one and returns
    /// `None`.
    #[inline]
    fn find_or_add(&mut self, string: u16, byte: u8) -> Option<u16> {
        let longer = self.longer[usize::from(string)];
        if longer.byte == byte && longer.count > 0 {
            return Some(longer.code);
        }
        self.find_or_add_other(string, byte)
    }

    #[inline]
    fn find_or_add_other(&mut self, string: u16, byte: u8) -> Option<u16> {
        let longer = &mut self.longer[usize::from(string)];
        if longer.count == 0 {
            (longer.code, longer.byte) = (self.next, byte);
        } else {
            let key = u32::from(string) << 8 | u32::from(byte);
            let last = self.others.len() - 1;
            let mut slot = (key.wrapping_mul(SPREAD) >> 16) as usize & last;
            loop {
                match self.others[slot] {
                    0 => break,
                    found if found >> WIDTHS.1 == key => return Some(lowest(found, WIDTHS.1)),
                    _ => slot = (slot + 1) & last,
                }
            }
            if longer.count != FORGOTTEN {
                self.others[slot] = key << WIDTHS.1 | u32::from(self.next);
            }
        }
        longer.count = longer.count.saturating_add(1);
        self.next += 1;
        None
    }
}

/// Writes codes of growing width, the lowest bit first.
struct Writer<'a> {
    out: &'a mut Vec<u8>,
    held: u32,
    /// Number of valid bits in `held`.
    count: u32,
    width: u32,
}

impl Writer<'_> {
    #[inline]
    fn put(&mut self, code: u16) {
        self.held |= u32::from(code) << self.count;
        self.count += self.width;
        while self.count >= 8 {
            self.push();
            self.count -= 8;
        }
    }

    fn push(&mut self) {
        let [lowest, ..] = self.held.to_le_bytes();
        self.out.push(lowest);
        self.held >>= 8;
    }

    /// Increases the code width if `code` does not fit. `code` is the highest code that the decoder can expect next.
    fn widen(&mut self, code: u16) {
        if u32::from(code) >= 1 << self.width && self.width < WIDTHS.1 {
            self.width += 1;
        }
    }

    fn finish(mut self) {
        if self.count > 0 {
            self.push();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::{Rng, RngStream};

    #[test]
    fn the_bytes_are_those_of_weezl() {
        let mut rng = Rng::child([7; 32], RngStream::Gossip);
        let sizes = (0..200).step_by(if crate::is_whole() { 1 } else { 9 });
        for (len, letters) in sizes.flat_map(|n| [(n * 7, 2), (n * 50, 17), (n * 90, 256)]) {
            let bytes: Vec<u8> = (0..len).map(|_| rng.below(letters).to_le_bytes()[0]).collect();
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            compress(&bytes, &mut ours);
            let mut weezl = weezl::encode::Encoder::new(weezl::BitOrder::Lsb, 8);
            weezl.into_vec(&mut theirs).encode_all(&bytes).status.unwrap();
            assert!(ours == theirs, "{len} bytes of {letters}");
        }
    }
}
