//! Listpacks, ziplists and intsets: small collections that Redis stores in one piece of memory.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::error::{DumpError, take};

/// Byte behind the last element.
const END: u8 = 0xff;

fn number_text(number: impl Into<i64>) -> Bytes {
    number.into().to_string().into()
}

/// Reads a little-endian integer of `len` bytes.
fn read_int(from: &mut Bytes, len: usize) -> Result<Bytes, DumpError> {
    if from.len() < len { Err(DumpError::Malformed) } else { Ok(number_text(from.get_int_le(len))) }
}

fn read_byte(from: &mut Bytes) -> Result<u8, DumpError> {
    from.try_get_u8().map_err(|_| DumpError::Malformed)
}

fn read_bytes(from: &mut Bytes, len: usize) -> Result<Bytes, DumpError> {
    take(from, len).map_err(|_| DumpError::Malformed)
}

/// Reads all elements behind a header of `head` bytes. `one` gets the first byte of each element.
fn read_elements(
    mut from: Bytes,
    head: usize,
    one: impl Fn(u8, &mut Bytes) -> Result<Bytes, DumpError>,
) -> Result<Vec<Bytes>, DumpError> {
    read_bytes(&mut from, head)?;
    let mut all = Vec::new();
    loop {
        match read_byte(&mut from)? {
            END => return Ok(all),
            first => all.push(one(first, &mut from)?),
        }
    }
}

pub(super) fn listpack(from: Bytes) -> Result<Vec<Bytes>, DumpError> {
    read_elements(from, 6, |first, from| {
        let before = from.len();
        let short = usize::from(first);
        let element = match first {
            0..0x80 => number_text(first),
            0x80..0xc0 => read_bytes(from, short & 0x3f)?,
            0xc0..0xe0 => {
                let bits = (i64::from(first & 0x1f) << 8) | i64::from(read_byte(from)?);
                number_text(if bits < 1 << 12 { bits } else { bits - (1 << 13) })
            }
            0xe0..0xf0 => {
                let len = ((short & 0xf) << 8) | usize::from(read_byte(from)?);
                read_bytes(from, len)?
            }
            0xf0 => {
                let len = from.try_get_u32_le().map_err(|_| DumpError::Malformed)?;
                read_bytes(from, usize::try_from(len).unwrap_or(usize::MAX))?
            }
            0xf1..=0xf3 => read_int(from, short - 0xef)?,
            0xf4 => read_int(from, 8)?,
            _ => return Err(DumpError::Malformed),
        };
        // The length of the element follows, for reading from the end.
        let len = 1 + before - from.len();
        read_bytes(from, len_of_len(len))?;
        Ok(element)
    })
}

/// Number of bytes for the length behind an element.
const fn len_of_len(len: usize) -> usize {
    match len {
        0..0x80 => 1,
        0x80..0x3fff => 2,
        0x3fff..0x1f_ffff => 3,
        0x1f_ffff..0xfff_ffff => 4,
        _ => 5,
    }
}

pub(super) fn ziplist(from: Bytes) -> Result<Vec<Bytes>, DumpError> {
    read_elements(from, 10, |first, from| {
        // Each element begins with the length of the previous element.
        if first == 0xfe {
            read_bytes(from, 4)?;
        }
        let kind = read_byte(from)?;
        let short = usize::from(kind & 0x3f);
        match kind {
            0..0x40 => read_bytes(from, short),
            0x40..0x80 => {
                let len = (short << 8) | usize::from(read_byte(from)?);
                read_bytes(from, len)
            }
            0x80 => {
                let len = from.try_get_u32().map_err(|_| DumpError::Malformed)?;
                read_bytes(from, usize::try_from(len).unwrap_or(usize::MAX))
            }
            0xc0 => read_int(from, 2),
            0xd0 => read_int(from, 4),
            0xe0 => read_int(from, 8),
            0xf0 => read_int(from, 3),
            0xfe => read_int(from, 1),
            0xf1..=0xfd => Ok(number_text(kind - 0xf1)),
            _ => Err(DumpError::Malformed),
        }
    })
}

pub(super) fn intset(mut from: Bytes) -> Result<Vec<Bytes>, DumpError> {
    let width = usize::try_from(from.try_get_u32_le().map_err(|_| DumpError::Malformed)?);
    let width = width.ok().filter(|width| [2, 4, 8].contains(width)).ok_or(DumpError::Malformed)?;
    read_bytes(&mut from, 4)?;
    let mut all = Vec::new();
    while !from.is_empty() {
        all.push(read_int(&mut from, width)?);
    }
    Ok(all)
}

// ── Writing ──────────────────────────────────────────────────────────────────────────────────────

/// Writer of a listpack.
#[derive(Debug, Default)]
pub(super) struct ListpackWriter {
    count: u16,
    elements: Vec<u8>,
}

impl ListpackWriter {
    fn end_element(&mut self, start: usize) {
        let len = self.elements.len() - start;
        let bytes = len_of_len(len);
        for index in (0..bytes).rev() {
            let part = (len >> (7 * index)).to_le_bytes()[0] & 0x7f;
            self.elements.push(if index + 1 == bytes { part } else { part | 0x80 });
        }
        // The greatest number means that the elements have to be counted.
        self.count = self.count.saturating_add(1);
    }

    pub(super) fn number(&mut self, number: i64) {
        let start = self.elements.len();
        self.elements.push(0xf4);
        self.elements.put_i64_le(number);
        self.end_element(start);
    }

    pub(super) fn text(&mut self, text: &[u8]) {
        let start = self.elements.len();
        match u32::try_from(text.len()) {
            Ok(len @ 0..0x40) => self.elements.push(0x80 | len.to_le_bytes()[0]),
            Ok(len) => {
                self.elements.push(0xf0);
                self.elements.put_u32_le(len);
            }
            // No string is so long.
            Err(_) => return,
        }
        self.elements.extend_from_slice(text);
        self.end_element(start);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.elements.len() + 7);
        out.put_u32_le(u32::try_from(self.elements.len() + 7).unwrap_or(u32::MAX));
        out.put_u16_le(self.count);
        out.extend_from_slice(&self.elements);
        out.push(END);
        out
    }
}
