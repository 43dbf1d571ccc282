//! `SCAN`, `HSCAN`, `SSCAN` and `ZSCAN`: iterating over keys and elements in steps.

use bytes::Bytes;

use super::call::{Call, Outcome};
use super::collection::{ElementValue, Elements};
use super::hashes::text_reply;
use super::tree::HASH_BITS;
use super::value::{self, Type};
use crate::glob;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, shown};

/// Maximum length of a collection that is returned in one step, as Redis does with small ones.
const ONE_STEP_LEN_MAX: usize = 128;
/// Maximum number of items that one step looks at.
const STEP_MAX: usize = 100_000;
/// The bits of a hash that a rounded cursor keeps. Among [`STEP_MAX`] keys, many share each value of these bits.
const ROUNDED_BITS: u64 = 0xfff << (HASH_BITS - 12);

/// Parses a cursor like C's `strtoul`, as Redis does: an empty word is 0, and a negative number wraps around.
pub(super) fn parse_cursor(word: &[u8]) -> Result<u64, Fault> {
    let number = if word.is_empty() { Some(0) } else { shown(word).parse::<i128>().ok() };
    let wrapped = number.and_then(|number| {
        let number = u64::try_from(number.unsigned_abs()).ok().map(|size| (size, number < 0));
        number.map(|(size, is_negative)| if is_negative { size.wrapping_neg() } else { size })
    });
    wrapped.ok_or_else(|| "invalid cursor".into())
}

/// Options behind the cursor.
pub(super) struct ScanOptions<'a> {
    count: usize,
    pattern: Option<&'a Bytes>,
    kind: Option<&'a Bytes>,
}

impl<'a> ScanOptions<'a> {
    pub(super) fn read(words: &'a [Bytes], has_type: bool) -> Result<Self, Fault> {
        let mut options = Self { count: 10, pattern: None, kind: None };
        let (pairs, rest) = words.as_chunks::<2>();
        for [name, value] in pairs {
            match option(name).as_str() {
                "COUNT" => {
                    options.count = usize::try_from(number(value)?).unwrap_or(0);
                    if options.count == 0 {
                        return Err(SYNTAX.into());
                    }
                }
                "MATCH" => {
                    glob::check(value)?;
                    options.pattern = Some(value);
                }
                "TYPE" if has_type => options.kind = Some(value),
                _ => return Err(SYNTAX.into()),
            }
        }
        if rest.is_empty() { Ok(options) } else { Err(SYNTAX.into()) }
    }

    pub(super) fn matches(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }

    fn is_type(&self, kind: Type) -> bool {
        self.kind.is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind.name().as_bytes()))
    }

    /// Number of elements that a step looks at, for a collection with a length.
    pub(super) fn step(&self, len: usize) -> usize {
        if len <= ONE_STEP_LEN_MAX { len } else { self.count.min(STEP_MAX) }
    }
}

/// Executes a step through a hash, a set or a sorted set. `show` converts an element to replies.
pub(super) fn scan_elements<'a, const N: usize>(
    words: &[Bytes],
    find: impl FnOnce() -> Result<Option<Elements<'a>>, Fault>,
    show: impl Fn(&[u8], ElementValue) -> [Reply; N],
) -> Outcome {
    let cursor = parse_cursor(&words[2])?;
    let Some(all) = find()? else { return Ok(scan_reply(0, Vec::new())) };
    let options = ScanOptions::read(&words[3..], false)?;
    let mut found = Vec::new();
    let next = all.scan(cursor, options.step(all.len()), &mut |name, value| {
        if options.matches(name) {
            found.extend(show(name, value));
        }
    });
    Ok(scan_reply(next, found))
}

/// Reply to a step: the cursor of the next one, and the items.
pub(super) fn scan_reply(next: u64, found: Vec<Reply>) -> Reply {
    Reply::List(vec![Reply::text(next.to_string()), Reply::List(found)])
}

pub(super) fn scan(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    scan_visible(call, words, &|_| true)
}

/// Executes a step of `SCAN` over the keys for which `is_visible` returns true.
///
/// A cursor is the hash of the next key, from which a client could guess that key's name. So a step ends only before a
/// visible key. If it has skipped [`STEP_MAX`] keys without finding one, it ends at a rounded hash instead.
pub(super) fn scan_visible(
    call: &Call<'_>,
    words: &[Bytes],
    is_visible: &dyn Fn(&[u8]) -> bool,
) -> Outcome {
    let cursor = parse_cursor(&words[1])?;
    let options = ScanOptions::read(&words[2..], true)?;
    let (keys, count) = (&call.db().keys, options.count.min(STEP_MAX));
    let (mut found, mut skipped, mut last, mut next) = (Vec::new(), 0, 0, 0);
    for entry in keys.range(value::from_cursor(keys, cursor)..) {
        let (hash, is_visible) = (entry.key.name_hash(), is_visible(&entry.key));
        // Keys that share a cursor must be in the same step.
        if is_visible && found.len() >= count && hash > last {
            next = hash;
            break;
        }
        if skipped >= STEP_MAX && hash & ROUNDED_BITS > last {
            next = hash & ROUNDED_BITS;
            break;
        }
        last = hash;
        if is_visible {
            found.push(entry);
        } else {
            skipped += 1;
        }
    }
    let found = found.into_iter().filter(|entry| {
        !entry.is_expired(call.now_ms())
            && options.is_type(entry.value.kind())
            && options.matches(&entry.key)
    });
    Ok(scan_reply(next, found.map(|entry| text_reply(&entry.key)).collect()))
}
