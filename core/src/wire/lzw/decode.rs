//! The LZW decoder.
//!
//! Each new entry of LZW's code table is the previously decoded string plus the first byte of the next string. Those
//! bytes are adjacent in the output. The table therefore stores only offsets into the output, and no strings.

use alloc::vec::Vec;

use super::LzwError;
use super::codes::{CLEAR, CODES, END, FIRST, WIDTHS, lowest};

/// Decompresses `compressed` and appends the result to `out`. Fails if `out` would grow beyond `max` bytes.
pub(super) fn decompress(compressed: &[u8], max: usize, out: &mut Vec<u8>) -> Result<(), LzwError> {
    let mut codes = CodeReader { rest: compressed.iter(), held: 0, count: 0, width: WIDTHS.0 };
    // `offsets[n]` is the position in `out` of the n-th string decoded since the last reset. Code `FIRST + n` stands
    // for `out[offsets[n]..=offsets[n + 1]]`.
    let mut offsets = Vec::with_capacity(compressed.len().min(CODES));
    loop {
        let code = codes.next().ok_or(LzwError::Truncated)?;
        match code {
            CLEAR => {
                offsets.clear();
                codes.width = WIDTHS.0;
                continue;
            }
            END => return Ok(()),
            _ => {}
        }
        if offsets.len() <= CODES - usize::from(FIRST) {
            offsets.push(out.len());
        }
        if let Ok(byte) = u8::try_from(code) {
            out.push(byte);
        } else {
            let known = offsets.get(usize::from(code - FIRST)..);
            let Some(&[start, last, ..]) = known else { return Err(LzwError::InvalidCode) };
            if out.len() + (last - start) >= max {
                return Err(LzwError::TooLarge { max });
            }
            out.extend_from_within(start..last);
            // Copy the last byte separately, because it may be the first byte that the line above has just appended.
            out.push(out[last]);
        }
        if out.len() > max {
            return Err(LzwError::TooLarge { max });
        }
        codes.widen(offsets.len());
    }
}

/// Reads codes of growing width, the lowest bit first.
struct CodeReader<'a> {
    rest: core::slice::Iter<'a, u8>,
    held: u32,
    /// Number of valid bits in `held`.
    count: u32,
    width: u32,
}

impl CodeReader<'_> {
    #[inline]
    fn next(&mut self) -> Option<u16> {
        while self.count < self.width {
            self.held |= u32::from(*self.rest.next()?) << self.count;
            self.count += 8;
        }
        let code = lowest(self.held, self.width);
        self.held >>= self.width;
        self.count -= self.width;
        Some(code)
    }

    /// Increases the code width if the next code could need another bit. `codes` is the number of codes read since the
    /// last reset. The next code may refer to the table entry that is still being defined.
    fn widen(&mut self, codes: usize) {
        if usize::from(END) + codes >= 1 << self.width && self.width < WIDTHS.1 {
            self.width += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::{Rng, RngStream};
    use crate::wire::lzw;
    use alloc::vec;

    /// Decodes the same bytes with the crate `weezl`, for comparison.
    fn by_weezl(compressed: &[u8], max: usize) -> Result<Vec<u8>, LzwError> {
        let mut out = vec![0; max + 1];
        let mut decoder = weezl::decode::Decoder::new(weezl::BitOrder::Lsb, 8);
        let (mut read, mut written) = (0, 0);
        loop {
            let step = decoder.decode_bytes(&compressed[read..], &mut out[written..]);
            read += step.consumed_in;
            written += step.consumed_out;
            if written > max {
                return Err(LzwError::TooLarge { max });
            }
            match step.status {
                Ok(weezl::LzwStatus::Done) => break,
                Ok(weezl::LzwStatus::NoProgress) => return Err(LzwError::Truncated),
                Ok(weezl::LzwStatus::Ok) => {}
                Err(_) => return Err(LzwError::InvalidCode),
            }
        }
        out.truncate(written);
        Ok(out)
    }

    #[test]
    fn broken_bytes_are_read_as_weezl_reads_them() {
        let mut rng = Rng::child([8; 32], RngStream::Gossip);
        let mut seen = [0; 4];
        // The step shares no factor with the moduli below, so every kind of damage still occurs.
        let step = if crate::is_whole() { 1 } else { 7 };
        for n in (0..3_000).step_by(step) {
            let letters = [2, 17, 256][n % 3];
            let bytes: Vec<u8> = (0..n * 2).map(|_| rng.below(letters).to_le_bytes()[0]).collect();
            let mut packed = Vec::new();
            lzw::compress(&bytes, &mut packed);
            for _ in 0..n % 4 {
                let at = rng.below(packed.len());
                packed[at] = rng.below(256).to_le_bytes()[0];
            }
            packed.truncate(packed.len() - rng.below(packed.len()) * (n % 5 / 4));
            let max = [10_000, bytes.len()][n % 2];
            let mut out = Vec::new();
            let ours = decompress(&packed, max, &mut out).map(|()| out);
            let kind = match &ours {
                Ok(_) => 0,
                Err(LzwError::Truncated) => 1,
                Err(LzwError::InvalidCode) => 2,
                Err(_) => 3,
            };
            seen[kind] += 1;
            assert!(ours == by_weezl(&packed, max), "{n}: {:?}", ours.map(|out| out.len()));
        }
        assert!(seen.iter().all(|&times| times > 10), "{seen:?}");
    }
}
