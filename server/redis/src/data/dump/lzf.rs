//! LZF decompression: the input consists of literals, and of references to earlier output.

use super::error::DumpError;

/// Maximum length of the output for three bytes of input.
const OUTPUT_MAX: usize = 7 + 255 + 2;

/// Decompresses data to the original length `len`.
pub(super) fn decompress(mut from: &[u8], len: usize) -> Result<Vec<u8>, DumpError> {
    // `len` is only claimed, so the capacity depends on the length of the input.
    let mut out = Vec::with_capacity(len.min(from.len().saturating_mul(OUTPUT_MAX / 3)));
    while let [control, rest @ ..] = from {
        let control = usize::from(*control);
        if control < 32 {
            let (literal, rest) = rest.split_at_checked(control + 1).ok_or(DumpError::Malformed)?;
            out.extend_from_slice(literal);
            from = rest;
        } else {
            let (more, rest) = match (control >> 5, rest) {
                (7, [more, rest @ ..]) => (usize::from(*more), rest),
                (_, rest) => (0, rest),
            };
            let (low, rest) = rest.split_first().ok_or(DumpError::Malformed)?;
            let back = ((control & 31) << 8) + usize::from(*low) + 1;
            let start = out.len().checked_sub(back).ok_or(DumpError::Malformed)?;
            // The referenced bytes may overlap the output of this reference.
            for index in start..start + (control >> 5) + more + 2 {
                out.push(out[index]);
            }
            from = rest;
        }
        if out.len() > len {
            return Err(DumpError::Malformed);
        }
    }
    if out.len() == len { Ok(out) } else { Err(DumpError::Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_may_overlap_their_output() {
        // "ab", then eight bytes from two bytes back, then "c".
        let packed = [1, b'a', b'b', 6 << 5, 1, 0, b'c'];
        assert_eq!(decompress(&packed, 11).unwrap(), b"abababababc");
        assert_eq!(decompress(&packed, 10), Err(DumpError::Malformed));
        assert_eq!(decompress(&packed, usize::MAX), Err(DumpError::Malformed));
        assert_eq!(decompress(&[1 << 5, 0], 3), Err(DumpError::Malformed));
    }
}
