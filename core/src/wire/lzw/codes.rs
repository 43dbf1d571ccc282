//! The special codes and code widths that the LZW encoder and decoder share.

/// The code that resets the code table. Each code below it stands for a single byte.
pub(super) const CLEAR: u16 = 0x100;
pub(super) const END: u16 = CLEAR + 1;
/// The first code that stands for a string of two or more bytes.
pub(super) const FIRST: u16 = END + 1;

/// The initial and the maximum width of a code, in bits.
pub(super) const WIDTHS: (u32, u32) = (9, 12);
pub(super) const CODES: usize = 1 << WIDTHS.1;

/// Returns the lowest `width` bits of `bits` as a code.
#[allow(clippy::cast_possible_truncation, reason = "no code is longer")]
pub(super) const fn lowest(bits: u32, width: u32) -> u16 {
    (bits & ((1 << width) - 1)) as u16
}
