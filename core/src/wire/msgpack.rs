//! The subset of MessagePack that memberlist's structs need.
//!
//! The encoder writes only the forms that the oldest memberlist versions write: strings and byte strings as *raw* (the
//! string type of the original MessagePack specification), integers in the shortest unsigned form, and maps with sorted
//! keys. See `docs/reference/protocol.md#messagepack`.
//!
//! The decoder accepts every form that any memberlist version accepts, except a message that is entirely nil:
//!
//! - A struct may be a map with keys in any order, or an array in Go's order of declaration.
//! - Unknown keys are skipped, and the last of several equal keys wins.
//! - A nil value is read as zero.

use alloc::vec::Vec;
use core::ops::Deref;

use super::{DecodeError, Full, Reader, Sink};

const NIL: u8 = 0xc0;
const FALSE: u8 = 0xc2;
const TRUE: u8 = 0xc3;

/// A byte string that distinguishes nil from empty, because Go encodes a nil slice and an empty slice differently.
#[derive(Clone, Debug, Default)]
pub enum Blob<'a> {
    /// The field was nil or absent.
    #[default]
    Nil,
    /// The bytes are borrowed from the packet.
    Borrowed(&'a [u8]),
    /// The peer sent the bytes as an array of integers, so they had to be copied.
    Collected(Vec<u8>),
}

impl<'a> Blob<'a> {
    /// Returns whether the string was nil or absent rather than empty.
    #[must_use]
    pub const fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    /// Borrows `bytes`, or returns nil if `bytes` is empty.
    #[must_use]
    pub const fn nil_if_empty(bytes: &'a [u8]) -> Self {
        if bytes.is_empty() { Self::Nil } else { Self::Borrowed(bytes) }
    }
}

impl Deref for Blob<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Nil => &[],
            Self::Borrowed(bytes) => bytes,
            Self::Collected(bytes) => bytes,
        }
    }
}

impl PartialEq for Blob<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.is_nil() == other.is_nil() && **self == **other
    }
}

impl Eq for Blob<'_> {}

impl<'a> From<&'a [u8]> for Blob<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::Borrowed(bytes)
    }
}

impl<'a> From<Option<&'a [u8]>> for Blob<'a> {
    fn from(bytes: Option<&'a [u8]>) -> Self {
        bytes.map_or(Self::Nil, Self::Borrowed)
    }
}

/// Reads a struct by calling `field(i, reader)` for each known field that is present.
///
/// `names` must list the keys in Go's order of declaration, and `i` is the field's index in `names`. The callback must
/// read exactly one value.
///
/// # Errors
///
/// Any [`DecodeError`] of a key, a value or the callback.
pub fn read_struct<'a>(
    reader: &mut Reader<'a>,
    names: &[&str],
    mut field: impl FnMut(usize, &mut Reader<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    const WHAT: &str = "struct";
    let Some((pairs, form)) = read_header(reader, WHAT)? else { return Err(DecodeError::Nil) };
    for position in 0..pairs as usize {
        let index = match form {
            ContainerForm::Map => read_key(reader, names)?,
            ContainerForm::List => Some(position),
        };
        match index.filter(|&index| index < names.len()) {
            Some(index) => field(index, reader)?,
            None => skip(reader)?,
        }
    }
    Ok(())
}

/// Form of a collection: entries with or without keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ContainerForm {
    Map,
    List,
}

/// Reads the header of a map or a list, and returns the number of entries. Returns `None` for nil.
#[inline]
fn read_header(
    reader: &mut Reader<'_>,
    what: &'static str,
) -> Result<Option<(u32, ContainerForm)>, DecodeError> {
    let (entries, form) = match reader.u8(what)? {
        NIL => return Ok(None),
        marker @ 0x80..=0x8f => (u32::from(marker & 0x0f), ContainerForm::Map),
        0xde => (u32::from(reader.u16(what)?), ContainerForm::Map),
        0xdf => (reader.u32(what)?, ContainerForm::Map),
        marker @ 0x90..=0x9f => (u32::from(marker & 0x0f), ContainerForm::List),
        0xdc => (u32::from(reader.u16(what)?), ContainerForm::List),
        0xdd => (reader.u32(what)?, ContainerForm::List),
        found => return Err(DecodeError::WrongKind { what, found }),
    };
    // Every entry takes at least one byte, so a count above the remaining input can be rejected at once.
    bounded_by_input(u64::from(entries), reader, what)?;
    Ok(Some((entries, form)))
}

/// Reads a map with arbitrary keys by calling `value(key, reader)` for each entry. The callback must read exactly one
/// value. Nil counts as an empty map.
///
/// # Errors
///
/// [`DecodeError`] if the value is not a map, a key is malformed, or the callback fails.
pub fn read_map<'a>(
    reader: &mut Reader<'a>,
    what: &'static str,
    mut value: impl FnMut(&[u8], &mut Reader<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    for _ in 0..read_count(reader, ContainerForm::Map, what)? {
        let key = read_bytes(reader, what)?;
        value(&key, reader)?;
    }
    Ok(())
}

/// Reads a list by calling `value` for each entry. The callback must read exactly one value. Nil counts as an empty
/// list.
///
/// # Errors
///
/// [`DecodeError`] if the value is not a list, or the callback fails.
pub fn read_list<'a>(
    reader: &mut Reader<'a>,
    what: &'static str,
    mut value: impl FnMut(&mut Reader<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    (0..read_count(reader, ContainerForm::List, what)?).try_for_each(|_| value(reader))
}

fn read_count(
    reader: &mut Reader<'_>,
    wanted: ContainerForm,
    what: &'static str,
) -> Result<u32, DecodeError> {
    let found = reader.rest().first().copied().unwrap_or_default();
    match read_header(reader, what)? {
        None => Ok(0),
        Some((entries, form)) if form == wanted => Ok(entries),
        Some(_) => Err(DecodeError::WrongKind { what, found }),
    }
}

/// Reads a map key, and returns its index in `names`. Returns `None` for an unknown or nil key.
#[inline]
fn read_key(reader: &mut Reader<'_>, names: &[&str]) -> Result<Option<usize>, DecodeError> {
    // This fast path matters because keys take half of the decoding time. All known keys are short, and every encoder
    // writes short strings in this form.
    if let Some((&marker @ 0xa0..=0xbf, _)) = reader.rest().split_first() {
        reader.u8("key")?;
        return Ok(position_of(reader.take(usize::from(marker & 0x1f), "key")?, names));
    }
    Ok(position_of(&read_bytes(reader, "key")?, names))
}

/// Returns the index of `key` in `names`. Comparing the length and the last byte first rules out the other keys of a
/// struct, so only one full comparison is needed.
#[inline]
fn position_of(key: &[u8], names: &[&str]) -> Option<usize> {
    let last = key.last();
    let alike = |name: &[u8]| name.len() == key.len() && name.last() == last && name == key;
    names.iter().position(|name| alike(name.as_bytes()))
}

/// Reads a non-negative integer of any form; nil is 0.
///
/// # Errors
///
/// [`DecodeError`] for a negative or other value.
#[inline]
pub fn read_u64(reader: &mut Reader<'_>, what: &'static str) -> Result<u64, DecodeError> {
    let signed = |value: i64| u64::try_from(value).map_err(|_| DecodeError::OutOfRange { what });
    match reader.u8(what)? {
        NIL => Ok(0),
        small @ 0x00..=0x7f => Ok(u64::from(small)),
        0xe0..=0xff => Err(DecodeError::OutOfRange { what }),
        0xcc => reader.u8(what).map(u64::from),
        0xcd => reader.u16(what).map(u64::from),
        0xce => reader.u32(what).map(u64::from),
        0xcf => reader.u64(what),
        0xd0 => signed(i64::from(i8::from_be_bytes(reader.array(what)?))),
        0xd1 => signed(i64::from(i16::from_be_bytes(reader.array(what)?))),
        0xd2 => signed(i64::from(i32::from_be_bytes(reader.array(what)?))),
        0xd3 => signed(i64::from_be_bytes(reader.array(what)?)),
        found => Err(DecodeError::WrongKind { what, found }),
    }
}

/// Reads an integer that must fit `T`; nil is 0.
///
/// # Errors
///
/// [`DecodeError::OutOfRange`] if the value does not fit, and the errors of [`read_u64`].
#[inline]
pub fn read_uint<T: TryFrom<u64>>(
    reader: &mut Reader<'_>,
    what: &'static str,
) -> Result<T, DecodeError> {
    T::try_from(read_u64(reader, what)?).map_err(|_| DecodeError::OutOfRange { what })
}

/// Reads a bool. Like memberlist's codec, it also accepts the integers 0 and 1, and reads nil as false.
///
/// # Errors
///
/// [`DecodeError::WrongKind`] for anything else.
pub fn read_bool(reader: &mut Reader<'_>, what: &'static str) -> Result<bool, DecodeError> {
    match reader.u8(what)? {
        FALSE | NIL | 0 => Ok(false),
        TRUE | 1 => Ok(true),
        found => Err(DecodeError::WrongKind { what, found }),
    }
}

/// Reads a 32-bit float, a 64-bit float, or a non-negative integer. Nil is read as 0.
///
/// # Errors
///
/// [`DecodeError`] for any other value.
pub fn read_f64(reader: &mut Reader<'_>, what: &'static str) -> Result<f64, DecodeError> {
    let mut ahead = *reader;
    let number = match ahead.u8(what)? {
        0xca => f32::from_be_bytes(ahead.array(what)?).into(),
        0xcb => f64::from_be_bytes(ahead.array(what)?),
        _ => return read_u64(reader, what).map(|integer| integer as f64),
    };
    *reader = ahead;
    Ok(number)
}

/// Reads a string or byte string in any form: raw, str8, bin, nil, or an array of integers below 256. Like Go, it even
/// accepts a map of such integers, and flattens it to key, value, key, value.
///
/// # Errors
///
/// [`DecodeError`] for any other value and for a length beyond the input.
#[inline]
pub fn read_bytes<'a>(
    reader: &mut Reader<'a>,
    what: &'static str,
) -> Result<Blob<'a>, DecodeError> {
    if let Some(len) = read_raw_len(reader, what)? {
        return reader.take(len, what).map(Blob::Borrowed);
    }
    match reader.u8(what)? {
        NIL => Ok(Blob::Nil),
        marker @ 0x90..=0x9f => read_numbers(reader, u64::from(marker & 0x0f), what),
        0xdc => reader.u16(what).and_then(|n| read_numbers(reader, u64::from(n), what)),
        0xdd => reader.u32(what).and_then(|n| read_numbers(reader, u64::from(n), what)),
        marker @ 0x80..=0x8f => read_numbers(reader, 2 * u64::from(marker & 0x0f), what),
        0xde => reader.u16(what).and_then(|n| read_numbers(reader, 2 * u64::from(n), what)),
        0xdf => reader.u32(what).and_then(|n| read_numbers(reader, 2 * u64::from(n), what)),
        found => Err(DecodeError::WrongKind { what, found }),
    }
}

/// Reads a string in the form that Go and this crate write. For any other value, returns `None` and leaves the reader
/// at an unspecified position.
///
/// The `plain_` functions are inlined. A call would force the reader from registers into memory, which costs a third of
/// the time of decoding a message.
#[inline(always)]
pub(super) fn plain_bytes<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let len = match reader.byte()? {
        marker @ 0xa0..=0xbf => usize::from(marker & 0x1f),
        0xda => usize::from(u16::from_be_bytes(reader.chunk()?)),
        _ => return None,
    };
    reader.bytes(len)
}

/// Like `plain_bytes`, but also accepts nil, which it returns as `Some(None)`.
#[inline(always)]
pub(super) fn plain_bytes_or_nil<'a>(reader: &mut Reader<'a>) -> Option<Option<&'a [u8]>> {
    if reader.skip_exact(&[NIL]).is_some() { Some(None) } else { plain_bytes(reader).map(Some) }
}

/// Reads an unsigned integer of at most 32 bits, in the form that Go and this crate write. Returns `None` otherwise.
#[inline(always)]
pub(super) fn plain_uint(reader: &mut Reader<'_>) -> Option<u32> {
    match reader.byte()? {
        small @ 0x00..=0x7f => Some(small.into()),
        0xcc => reader.byte().map(u32::from),
        0xcd => reader.chunk().map(|bytes| u16::from_be_bytes(bytes).into()),
        0xce => reader.chunk().map(u32::from_be_bytes),
        _ => None,
    }
}

/// Reads the header of a raw, str8 or bin value, and returns the number of bytes that follow. If the next value has
/// another type, returns `None` and consumes nothing.
///
/// # Errors
///
/// [`DecodeError::Truncated`] inside the header.
#[inline]
pub fn read_raw_len(
    reader: &mut Reader<'_>,
    what: &'static str,
) -> Result<Option<usize>, DecodeError> {
    let mut ahead = *reader;
    let len = match ahead.u8(what)? {
        marker @ 0xa0..=0xbf => u32::from(marker & 0x1f),
        0xd9 | 0xc4 => u32::from(ahead.u8(what)?),
        0xda | 0xc5 => u32::from(ahead.u16(what)?),
        0xdb | 0xc6 => ahead.u32(what)?,
        _ => return Ok(None),
    };
    *reader = ahead;
    Ok(Some(len as usize))
}

fn read_numbers<'a>(
    reader: &mut Reader<'a>,
    count: u64,
    what: &'static str,
) -> Result<Blob<'a>, DecodeError> {
    bounded_by_input(count, reader, what)?;
    let mut bytes = Vec::new();
    for _ in 0..count {
        bytes.push(read_uint(reader, what)?);
    }
    Ok(Blob::Collected(bytes))
}

fn bounded_by_input(
    count: u64,
    reader: &Reader<'_>,
    what: &'static str,
) -> Result<(), DecodeError> {
    if count > reader.len() as u64 {
        return Err(DecodeError::Truncated { what });
    }
    Ok(())
}

/// Skips a value of any kind, including nested values, without recursion.
///
/// # Errors
///
/// [`DecodeError::Truncated`] if the input ends inside the value.
pub fn skip(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    const WHAT: &str = "unknown field";
    let mut pending = 1_u64;
    while pending > 0 {
        bounded_by_input(pending, reader, WHAT)?;
        pending -= 1;
        let marker = reader.u8(WHAT)?;
        let (bytes, values) = match marker {
            0x80..=0x8f => (0, 2 * u64::from(marker & 0x0f)),
            0x90..=0x9f => (0, u64::from(marker & 0x0f)),
            0xa0..=0xbf => (u32::from(marker & 0x1f), 0),
            0xc4 | 0xd9 => (u32::from(reader.u8(WHAT)?), 0),
            0xc5 | 0xda => (u32::from(reader.u16(WHAT)?), 0),
            0xc6 | 0xdb => (reader.u32(WHAT)?, 0),
            // Extensions: a length, a type byte, data.
            0xc7 => (u32::from(reader.u8(WHAT)?) + 1, 0),
            0xc8 => (u32::from(reader.u16(WHAT)?) + 1, 0),
            0xc9 => (reader.u32(WHAT)?.saturating_add(1), 0),
            0xcc | 0xd0 => (1, 0),
            0xcd | 0xd1 | 0xd4 => (2, 0),
            0xd5 => (3, 0),
            0xca | 0xce | 0xd2 => (4, 0),
            0xd6 => (5, 0),
            0xcb | 0xcf | 0xd3 => (8, 0),
            0xd7 => (9, 0),
            0xd8 => (17, 0),
            0xdc => (0, u64::from(reader.u16(WHAT)?)),
            0xdd => (0, u64::from(reader.u32(WHAT)?)),
            0xde => (0, 2 * u64::from(reader.u16(WHAT)?)),
            0xdf => (0, 2 * u64::from(reader.u32(WHAT)?)),
            // nil, bool, the never used 0xc1, and both families of small integers.
            0x00..=0x7f | 0xc0..=0xc3 | 0xe0..=0xff => (0, 0),
        };
        reader.take(bytes as usize, WHAT)?;
        pending += values;
    }
    Ok(())
}

/// Writes the header of a map with fewer than 16 keys, which is enough for all of memberlist's structs.
///
/// # Errors
///
/// [`Full`].
#[inline]
pub fn put_map<S: Sink + ?Sized>(sink: &mut S, keys: u8) -> Result<(), Full> {
    debug_assert!(keys < 16, "a fixmap has at most 15 keys");
    sink.put(&[0x80 | keys])
}

/// Writes a list header.
///
/// # Errors
///
/// [`Full`], also for 65 536 entries and more.
pub fn put_list<S: Sink + ?Sized>(sink: &mut S, entries: usize) -> Result<(), Full> {
    let [a, b] = u16::try_from(entries).map_err(|_| Full)?.to_be_bytes();
    if entries < 16 { sink.put(&[0x90 | b]) } else { sink.put(&[0xdc, a, b]) }
}

/// Writes an unsigned integer in its shortest form.
///
/// # Errors
///
/// [`Full`].
#[inline]
pub fn put_uint<S: Sink + ?Sized>(sink: &mut S, value: u32) -> Result<(), Full> {
    let [a, b, c, d] = value.to_be_bytes();
    match value {
        0..=0x7f => sink.put(&[d]),
        0x80..=0xff => sink.put(&[0xcc, d]),
        0x100..=0xffff => sink.put(&[0xcd, c, d]),
        _ => sink.put(&[0xce, a, b, c, d]),
    }
}

/// Writes a 64-bit unsigned integer in its shortest form. Only Serf's messages have such integers.
///
/// # Errors
///
/// [`Full`].
pub fn put_u64<S: Sink + ?Sized>(sink: &mut S, value: u64) -> Result<(), Full> {
    if let Ok(short) = u32::try_from(value) {
        return put_uint(sink, short);
    }
    sink.put(&[0xcf])?;
    sink.put(&value.to_be_bytes())
}

/// Writes a 64-bit float. Only Serf's messages have floats.
///
/// # Errors
///
/// [`Full`].
pub fn put_f64<S: Sink + ?Sized>(sink: &mut S, value: f64) -> Result<(), Full> {
    sink.put(&[0xcb])?;
    sink.put(&value.to_be_bytes())
}

/// Writes a bool.
///
/// # Errors
///
/// [`Full`].
pub fn put_bool<S: Sink + ?Sized>(sink: &mut S, value: bool) -> Result<(), Full> {
    sink.put(&[if value { TRUE } else { FALSE }])
}

/// Writes a string or byte string in the raw form.
///
/// # Errors
///
/// [`Full`], also for 4 GiB and more.
#[inline]
pub fn put_raw<S: Sink + ?Sized>(sink: &mut S, bytes: &[u8]) -> Result<(), Full> {
    let [a, b, c, d] = u32::try_from(bytes.len()).map_err(|_| Full)?.to_be_bytes();
    match bytes.len() {
        0..=31 => sink.put(&[0xa0 | d])?,
        32..=0xffff => sink.put(&[0xda, c, d])?,
        _ => sink.put(&[0xdb, a, b, c, d])?,
    }
    sink.put(bytes)
}

/// Writes a byte string, or nil if the blob is nil.
///
/// # Errors
///
/// [`Full`].
#[inline]
pub fn put_blob<S: Sink + ?Sized>(sink: &mut S, blob: &Blob<'_>) -> Result<(), Full> {
    if blob.is_nil() { sink.put(&[NIL]) } else { put_raw(sink, blob) }
}
