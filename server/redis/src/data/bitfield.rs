//! `BITFIELD`: integers of any width within a string.

use bytes::Bytes;

use super::bits;
use super::call::{Call, Outcome};
use super::value::Value;
use super::write::Change;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, whole};

/// Treatment of numbers that overflow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

/// Type and position of an integer.
#[derive(Clone, Copy)]
struct IntegerField {
    is_signed: bool,
    bits: usize,
    from: usize,
}

enum BitfieldOperation {
    Get(IntegerField),
    Set(IntegerField, i64, Overflow),
    Add(IntegerField, i64, Overflow),
}

impl IntegerField {
    fn read(encoding: &[u8], offset: &[u8]) -> Result<Self, Fault> {
        let wrong = "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
        let (is_signed, bits_max) = match encoding.first() {
            Some(b'i') => (true, 64),
            Some(b'u') => (false, 63),
            _ => return Err(wrong.into()),
        };
        let bits = whole(&encoding[1..]).and_then(|bits| usize::try_from(bits).ok());
        let bits = bits.filter(|bits| (1..=bits_max).contains(bits)).ok_or(wrong)?;
        let from = match offset.strip_prefix(b"#") {
            Some(number) => {
                let number = bits::parse_offset(number)?.saturating_mul(bits);
                bits::parse_offset(number.to_string().as_bytes())?
            }
            None => bits::parse_offset(offset)?,
        };
        Ok(Self { is_signed, bits, from })
    }

    /// Bytes that contain the integer, and the offset of the first byte.
    fn bytes(self, value: Option<&Value>) -> (usize, Vec<u8>) {
        let (from, to) = (self.from / 8, (self.from + self.bits).div_ceil(8));
        let mut bytes =
            value.map_or(Vec::new(), |value| value.parts(from, to).collect::<Vec<_>>().concat());
        bytes.resize(to - from, 0);
        (from, bytes)
    }

    /// Number of unrelated bits behind the integer in the last byte.
    const fn shift(self) -> usize {
        (self.from + self.bits).div_ceil(8) * 8 - self.from - self.bits
    }

    fn get(self, value: Option<&Value>) -> i128 {
        let all = self.bytes(value).1.iter().fold(0_u128, |sum, &byte| sum << 8 | u128::from(byte));
        let number = (all >> self.shift()).cast_signed();
        self.wrap(number)
    }

    /// Bytes that contain the integer, with a new value, and the offset of the first byte.
    fn with(self, value: Option<&Value>, number: i128) -> (usize, Vec<u8>) {
        let (from, bytes) = self.bytes(value);
        let mask = ((1_u128 << self.bits) - 1) << self.shift();
        let old = bytes.iter().fold(0_u128, |sum, &byte| sum << 8 | u128::from(byte));
        let new = old & !mask | (number.cast_unsigned() << self.shift()) & mask;
        (from, new.to_be_bytes()[16 - bytes.len()..].to_vec())
    }

    const fn range(self) -> (i128, i128) {
        if self.is_signed {
            (-(1 << (self.bits - 1)), (1 << (self.bits - 1)) - 1)
        } else {
            (0, (1 << self.bits) - 1)
        }
    }

    /// Discards the bits that do not fit.
    const fn wrap(self, number: i128) -> i128 {
        let number = number & ((1 << self.bits) - 1);
        if number > self.range().1 { number - (1 << self.bits) } else { number }
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        let (min, max) = self.range();
        if (min..=max).contains(&number) {
            return Some(number);
        }
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(min, max)),
            Overflow::Fail => None,
        }
    }
}

fn parse_operations(mut words: &[Bytes]) -> Result<Vec<BitfieldOperation>, Fault> {
    let (mut operations, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(word) = words.first() {
        words = match (option(word).as_str(), &words[1..]) {
            ("GET", [encoding, offset, rest @ ..]) => {
                operations.push(BitfieldOperation::Get(IntegerField::read(encoding, offset)?));
                rest
            }
            ("SET", [encoding, offset, value, rest @ ..]) => {
                operations.push(BitfieldOperation::Set(
                    IntegerField::read(encoding, offset)?,
                    number(value)?,
                    overflow,
                ));
                rest
            }
            ("INCRBY", [encoding, offset, value, rest @ ..]) => {
                operations.push(BitfieldOperation::Add(
                    IntegerField::read(encoding, offset)?,
                    number(value)?,
                    overflow,
                ));
                rest
            }
            ("OVERFLOW", [overflow_type, rest @ ..]) => {
                overflow = match option(overflow_type).as_str() {
                    "WRAP" => Overflow::Wrap,
                    "SAT" => Overflow::Saturate,
                    "FAIL" => Overflow::Fail,
                    _ => return Err("Invalid OVERFLOW type specified".into()),
                };
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    Ok(operations)
}

fn number_reply(number: i128) -> Reply {
    Reply::Number(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(super) fn bitfield(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, operations) = (&words[1], parse_operations(&words[2..])?);
    let only_reads = words[0].eq_ignore_ascii_case(b"bitfield_ro");
    let written = operations.iter().filter_map(|operation| match operation {
        BitfieldOperation::Get(_) => None,
        BitfieldOperation::Set(field, ..) | BitfieldOperation::Add(field, ..) => {
            Some((field.from + field.bits - 1) / 8)
        }
    });
    let last = written.max();
    if only_reads && last.is_some() {
        return Err("BITFIELD_RO only supports the GET subcommand".into());
    }
    let len = call.text(key)?.map_or(0, Value::text_len);
    if let Some(last) = last.filter(|&last| last >= len) {
        call.check_growth(len, last + 1)?;
        call.change(key, Change::Patch { at: last as u64, bytes: Bytes::from_static(&[0]) });
    }
    let mut replies = Vec::new();
    for operation in operations {
        let (field, requested, overflow, replies_old) = match operation {
            BitfieldOperation::Get(field) => {
                replies.push(number_reply(field.get(call.text(key)?)));
                continue;
            }
            BitfieldOperation::Set(field, number, overflow) if field.is_signed => {
                (field, i128::from(number), overflow, true)
            }
            BitfieldOperation::Set(field, number, overflow) => {
                (field, i128::from(number.cast_unsigned()), overflow, true)
            }
            BitfieldOperation::Add(field, amount, overflow) => {
                (field, field.get(call.text(key)?) + i128::from(amount), overflow, false)
            }
        };
        let old = field.get(call.text(key)?);
        let Some(new) = field.fit(requested, overflow) else {
            replies.push(Reply::Nothing);
            continue;
        };
        let (at, bytes) = field.with(call.text(key)?, new);
        call.change(key, Change::Patch { at: at as u64, bytes: bytes.into() });
        replies.push(number_reply(if replies_old { old } else { new }));
    }
    Ok(Reply::List(replies))
}
