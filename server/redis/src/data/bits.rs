//! Commands on bitmaps: strings as sequences of bits, with the highest bit of each byte first.

use bytes::Bytes;

use super::call::{Call, Outcome, index_range, to_i64};
use super::encoding::TEXT_LEN_MAX;
use super::strings::byte_range;
use super::value::{Value, bytes_of};
use super::write::Change;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, whole};

/// Parses the offset of a bit.
pub(super) fn parse_offset(word: &[u8]) -> Result<usize, Fault> {
    let offset = whole(word).and_then(|offset| usize::try_from(offset).ok());
    offset
        .filter(|offset| offset / 8 < TEXT_LEN_MAX)
        .ok_or_else(|| "bit offset is not an integer or out of range".into())
}

/// Byte at an offset; 0 behind the end.
fn byte(value: Option<&Value>, at: usize) -> u8 {
    value.and_then(|value| value.parts(at, at + 1).flatten().next().copied()).unwrap_or(0)
}

pub(super) fn getbit(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let offset = parse_offset(&words[2])?;
    let byte = byte(call.text(&words[1])?, offset / 8);
    Ok(Reply::Number((byte >> (7 - offset % 8) & 1).into()))
}

pub(super) fn setbit(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let offset = parse_offset(&words[2])?;
    let is_set = match whole(&words[3]) {
        Some(bit @ 0..=1) => bit == 1,
        _ => return Err("bit is not an integer or out of range".into()),
    };
    let value = call.text(&words[1])?;
    call.check_growth(value.map_or(0, Value::text_len), offset / 8 + 1)?;
    let (old, mask) = (byte(value, offset / 8), 0x80 >> (offset % 8));
    let new = if is_set { old | mask } else { old & !mask };
    if new != old || value.is_none_or(|value| value.text_len() <= offset / 8) {
        let bytes = Bytes::copy_from_slice(&[new]);
        call.change(&words[1], Change::Patch { at: (offset / 8) as u64, bytes });
    }
    Ok(Reply::Number((old & mask != 0).into()))
}

/// Parses `BIT` or `BYTE`. Returns whether the unit is a bit.
fn is_bit(word: &Bytes) -> Result<bool, Fault> {
    match option(word).as_str() {
        "BIT" => Ok(true),
        "BYTE" => Ok(false),
        _ => Err(SYNTAX.into()),
    }
}

/// Bytes that contain a range of bits. `before` bits of the first byte and `after` bits of the last byte are outside
/// the range.
struct BitRange {
    bytes: Vec<u8>,
    before: usize,
    after: usize,
}

impl BitRange {
    fn new(value: &Value, from: usize, to: usize) -> Self {
        let bytes = value.parts(from / 8, to.div_ceil(8)).collect::<Vec<_>>().concat();
        Self { bytes, before: from % 8, after: to.div_ceil(8) * 8 - to }
    }

    /// Returns the bytes with all bits outside the range set to `outside`.
    fn masked(mut self, outside: bool) -> Vec<u8> {
        let (first, last) = (!(0xff_u8 >> self.before), !(0xff_u16 << self.after).to_le_bytes()[0]);
        let set = |byte: &mut u8, mask: u8| if outside { *byte |= mask } else { *byte &= !mask };
        if let Some(byte) = self.bytes.first_mut() {
            set(byte, first);
        }
        if let Some(byte) = self.bytes.last_mut() {
            set(byte, last);
        }
        self.bytes
    }
}

pub(super) fn bitcount(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some(value) = call.text(&words[1])? else { return Ok(Reply::Number(0)) };
    let len = value.text_len();
    let bits = match &words[2..] {
        [] => 0..len * 8,
        [from, to, unit @ ..] if unit.len() < 2 => {
            let (from, to) = (number(from)?, number(to)?);
            // As in Redis, this reply comes even if the unit is invalid.
            if from < 0 && to < 0 && from > to {
                return Ok(Reply::Number(0));
            }
            if unit.first().map_or(Ok(false), is_bit)? {
                byte_range(from, to, len * 8)
            } else {
                let bytes = byte_range(from, to, len);
                bytes.start * 8..bytes.end * 8
            }
        }
        _ => return Err(SYNTAX.into()),
    };
    let bytes = BitRange::new(value, bits.start, bits.end).masked(false);
    Ok(Reply::Number(bytes.iter().map(|byte| i64::from(byte.count_ones())).sum()))
}

pub(super) fn bitpos(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let wanted = match number(&words[2])? {
        bit @ 0..=1 => bit == 1,
        _ => return Err("The bit argument must be 1 or 0.".into()),
    };
    let Some(value) = call.text(&words[1])? else {
        return Ok(Reply::Number(if wanted { -1 } else { 0 }));
    };
    let len = value.text_len();
    let (from, to, unit) = match &words[3..] {
        [] => (0, None, None),
        [from] => (number(from)?, None, None),
        [from, to] => (number(from)?, Some(to), None),
        [from, to, unit] => (number(from)?, Some(to), Some(unit)),
        _ => return Err(SYNTAX.into()),
    };
    let scale = if unit.map_or(Ok(false), is_bit)? { 1 } else { 8 };
    let end = to.map_or(Ok(-1), |to| number(to))?;
    let range = index_range(
        from,
        if end < 0 && end.unsigned_abs() > (len * 8 / scale) as u64 { 0 } else { end },
        len * 8 / scale,
    );
    if range.is_empty() {
        return Ok(Reply::Number(-1));
    }
    let (from, to_bit) = (range.start * scale, range.end * scale);
    let bytes = BitRange::new(value, from, to_bit).masked(!wanted);
    let found = bytes.iter().position(|&byte| byte != if wanted { 0 } else { 0xff });
    Ok(Reply::Number(match found {
        Some(at) => {
            let within = if wanted { bytes[at] } else { !bytes[at] }.leading_zeros();
            to_i64(from / 8 * 8 + at * 8) + i64::from(within)
        }
        // A string is followed by zeros, unless the command limits the range.
        None if !wanted && to.is_none() => to_i64(len * 8),
        None => -1,
    }))
}

pub(super) fn bitop(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, name) = (&words[2], option(&words[1]));
    let combine: fn(u8, u8) -> u8 = match name.as_str() {
        "AND" => |a, b| a & b,
        "OR" => |a, b| a | b,
        "XOR" => |a, b| a ^ b,
        "NOT" if words.len() > 4 => {
            return Err("BITOP NOT must be called with a single source key.".into());
        }
        "NOT" => |a, _| !a,
        _ => return Err(SYNTAX.into()),
    };
    call.limit_duplicate_keys(&words[3..])?;
    let values = words[3..].iter().map(|key| Ok(call.text(key)?.map(bytes_of).unwrap_or_default()));
    let values: Vec<Bytes> = values.collect::<Result<_, Fault>>()?;
    let len = values.iter().map(Bytes::len).max().unwrap_or(0);
    let padded = |value: &Bytes| {
        let mut value = value.to_vec();
        value.resize(len, 0);
        value
    };
    let (first, others) = values.split_first().ok_or(SYNTAX)?;
    let mut row = padded(first);
    if name == "NOT" {
        row.iter_mut().for_each(|byte| *byte = combine(*byte, 0));
    }
    for other in others {
        row.iter_mut().zip(padded(other)).for_each(|(byte, other)| *byte = combine(*byte, other));
    }
    if len == 0 {
        call.delete(key);
    } else {
        call.set_text(key, row.into(), None);
    }
    Ok(Reply::count(len))
}
