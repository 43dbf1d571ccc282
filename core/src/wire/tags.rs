//! The key-value tags in a member's metadata (its *meta*), and the tag that advertises Rumormill's extensions.
//!
//! Serf and Consul store tags in the meta as the byte `ff` followed by a MessagePack map of strings. [`Tags`] reads
//! that format. Rumormill adds its own tag `rm`, the *advert*, to the same map, so that Serf's and Consul's tools show
//! it. The value of that tag has 32 characters:
//!
//! ```text
//! 1-0001-65a1b2c3-0000000000000000
//! | |    |        hash of the zone's name, 16 hex digits
//! | |    boot epoch, which differs at each start, 8 hex digits
//! | region (2 hex digits), then capabilities (2 hex digits)
//! version of this tag
//! ```
//!
//! A *region* is a group of nearby members for relayed broadcasts. Members measure their distance to a region at one of
//! its members, the *anchor*. The capabilities are these bits, in hexadecimal:
//!
//! | bit | the member |
//! |---|---|
//! | 01 | understands Rumormill's header in user messages (the *envelope*), for DATA and DIRECT |
//! | 02 | forwards broadcasts along links to its neighbours |
//! | 04 | exchanges the differences between member tables |
//! | 08 | is far from the anchor of its region |
//! | 10, 20 | (reserved) |
//! | 40 | relays broadcasts |
//! | 80 | is an anchor |
//!
//! If the application's meta has another format, or has no room for the tag, the node leaves the meta unchanged. It
//! then encodes its capabilities in its [version bytes](Versions::marked), and does not advertise its epoch and zone.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use super::message::Versions;
pub use super::message::{
    CAPABILITY_DIFFERENCES, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS,
};
use super::msgpack::{Blob, put_raw, read_bytes};
use super::{DecodeError, META_LEN_MAX, Reader};
use crate::identity::BootEpoch;

/// The key of our tag.
pub const KEY: &[u8] = b"rm";

/// The bit with which a member advertises that it is the anchor of its region.
const ROLE_ANCHOR: u16 = 0x80;

/// The bit with which a member advertises that it is far from the anchor of its region.
const ROLE_REMOTE: u16 = 8;

/// A member's region and its role in that region. Both are encoded in the capability bits of the advert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// The number of the member's region.
    pub(crate) region: u8,
    /// Whether the member is the anchor, at which other members measure their distance to the region.
    pub(crate) is_anchor: bool,
    /// Whether the member is far from its anchor, as happens in the wide regions of a scattered cluster.
    pub(crate) is_remote: bool,
}

impl Place {
    pub(crate) const fn of(capabilities: u16) -> Self {
        Self {
            region: capabilities.to_be_bytes()[0],
            is_anchor: capabilities & ROLE_ANCHOR != 0,
            is_remote: capabilities & ROLE_REMOTE != 0,
        }
    }

    /// Encodes the region and the role as capability bits.
    pub(crate) fn bits(self) -> u16 {
        let role = if self.is_anchor { ROLE_ANCHOR } else { 0 };
        u16::from(self.region) << 8 | role | if self.is_remote { ROLE_REMOTE } else { 0 }
    }
}

const WHAT: &str = "tags";
const MAP_MARKER: u8 = 0xff;
const VALUE_LEN: usize = 32;

/// Returns the capabilities that a member advertises, either in its meta or in its version bytes.
#[must_use]
pub fn capabilities(meta: &[u8], versions: Versions) -> u16 {
    versions.capabilities() | Advert::find(meta).map_or(0, |advert| advert.capabilities)
}

/// Returns whether a member with this meta and these versions understands the envelope.
#[must_use]
pub fn takes_envelopes(meta: &[u8], versions: Versions) -> bool {
    capabilities(meta, versions) & CAPABILITY_ENVELOPE != 0
}

/// The tags that a member's meta holds, in the form of Serf's agents.
///
/// ```
/// use rumormill::Tags;
///
/// let tags = Tags::of(b"\xff\x82\xa4role\xa3web\xa4port\xa48080");
/// assert_eq!(tags.get("role"), Some("web"));
/// assert_eq!(tags.iter().collect::<Vec<_>>(), [("role", "web"), ("port", "8080")]);
/// ```
#[derive(Clone, Copy)]
pub struct Tags<'a> {
    /// The encoded entries, which have already been validated.
    entries: Reader<'a>,
}

impl<'a> Tags<'a> {
    /// Parses a member's metadata, such as the `meta` of [`EventKind::Joined`](crate::EventKind::Joined). Metadata that
    /// is not in Serf's format yields no tags.
    #[must_use]
    pub fn of(meta: &'a [u8]) -> Self {
        let entries = walk(meta, |_, _, _| {}).and_then(|()| open(meta));
        Self { entries: entries.map_or(Reader::new(&[]), |(_, entries)| entries) }
    }

    /// The value of a tag.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&'a str> {
        // If a key occurs twice, the last value wins, as in Go.
        self.iter().filter(|(name, _)| *name == key).last().map(|(_, value)| value)
    }

    /// Iterates over the keys and values in their stored order. Skips the tag `rm` and any tag that is not UTF-8.
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.into_iter()
    }
}

impl<'a> IntoIterator for Tags<'a> {
    type Item = (&'a str, &'a str);
    type IntoIter = TagsIter<'a>;

    fn into_iter(self) -> TagsIter<'a> {
        TagsIter(self.entries)
    }
}

impl fmt::Debug for Tags<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(*self).finish()
    }
}

/// The iterator behind [`Tags::iter`].
#[derive(Clone, Debug)]
pub struct TagsIter<'a>(Reader<'a>);

impl<'a> Iterator for TagsIter<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let key = read_bytes(&mut self.0, WHAT).ok()?;
            let value = read_bytes(&mut self.0, WHAT).ok()?;
            if let Some((key, value)) = text(&key).zip(text(&value))
                && key.as_bytes() != KEY
            {
                return Some((key, value));
            }
        }
    }
}

fn text<'a>(bytes: &Blob<'a>) -> Option<&'a str> {
    match bytes {
        Blob::Borrowed(bytes) => core::str::from_utf8(bytes).ok(),
        // Go never encodes a string as nil or as an array, so such a tag is skipped.
        Blob::Nil | Blob::Collected(_) => None,
    }
}

/// Encodes tags as a meta, without checking the length. If a key occurs twice, the last value wins.
///
/// Returns `None` if a tag uses the reserved [`KEY`].
#[must_use]
pub fn write_tags<K: AsRef<str>, V: AsRef<str>>(
    tags: impl IntoIterator<Item = (K, V)>,
) -> Option<Vec<u8>> {
    let mut sorted = BTreeMap::new();
    for (key, value) in tags {
        sorted.insert(Vec::from(key.as_ref()), Vec::from(value.as_ref()));
    }
    if sorted.contains_key(KEY) {
        return None;
    }
    let mut meta = Vec::new();
    if !sorted.is_empty() {
        meta.push(MAP_MARKER);
        put_map_header(&mut meta, sorted.len());
    }
    for text in sorted.iter().flat_map(|(key, value)| [key, value]) {
        // A vector is never full.
        put_raw(&mut meta, text).ok()?;
    }
    Some(meta)
}

/// Content of our tag in a member's meta.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Advert {
    /// The capability bits, with the region in the upper byte.
    pub capabilities: u16,
    /// The member's boot epoch, which differs at every start.
    pub epoch: BootEpoch,
    /// The hash of the name of the member's [zone](crate::Zone), or 0 for no zone.
    pub zone: u64,
}

impl Advert {
    /// Length of the tag in the meta in bytes: key and value with their headers.
    pub const TAG_LEN: usize = 1 + KEY.len() + 3 + VALUE_LEN;

    /// Returns whether `meta` is empty or a map of tags in Serf's format, so that our tag can be added.
    #[must_use]
    pub fn is_tag_map(meta: &[u8]) -> bool {
        meta.is_empty() || walk(meta, |_, _, _| {}).is_ok()
    }

    /// Finds our tag in a member's meta. A meta in another format yields `None` and is not an error, because the
    /// application may store anything there.
    #[must_use]
    pub fn find(meta: &[u8]) -> Option<Self> {
        let mut found = None;
        walk(meta, |key, value, _| {
            if key == KEY {
                found = Self::parse(value);
            }
        })
        .ok()?;
        found
    }

    /// Returns `meta` with this advert added, replacing any earlier advert. Returns `None` if the meta is not a map of
    /// tags, or if the result would be too long.
    #[must_use]
    pub fn add_to(&self, meta: &[u8]) -> Option<Vec<u8>> {
        let mut entries = Vec::new();
        let mut count = 1;
        if !meta.is_empty() {
            walk(meta, |key, _, bytes| {
                if key != KEY {
                    entries.extend_from_slice(bytes);
                    count += 1;
                }
            })
            .ok()?;
        }
        let mut tagged = Vec::with_capacity(entries.len() + Self::TAG_LEN + 6);
        tagged.push(MAP_MARKER);
        put_map_header(&mut tagged, count);
        tagged.extend_from_slice(&entries);
        // A vector is never full.
        put_raw(&mut tagged, KEY).ok()?;
        put_raw(&mut tagged, &self.text()).ok()?;
        (tagged.len() <= META_LEN_MAX).then_some(tagged)
    }

    fn text(&self) -> [u8; VALUE_LEN] {
        let mut text = *b"1-0000-00000000-0000000000000000";
        put_hex(&mut text[2..6], self.capabilities.into());
        put_hex(&mut text[7..15], self.epoch.0.into());
        put_hex(&mut text[16..], self.zone);
        text
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let text: &[u8; VALUE_LEN] = text.try_into().ok()?;
        if text[..2] != *b"1-" || text[6] != b'-' || text[15] != b'-' {
            return None;
        }
        Some(Self {
            capabilities: u16::try_from(read_hex(&text[2..6])?).ok()?,
            epoch: BootEpoch(u32::try_from(read_hex(&text[7..15])?).ok()?),
            zone: read_hex(&text[16..])?,
        })
    }
}

fn put_hex(digits: &mut [u8], mut value: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b"0123456789abcdef"[usize::from((value & 0xf) as u8)];
        value >>= 4;
    }
}

fn read_hex(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0, |value, &digit| {
        let digit = char::from(digit).to_digit(16)?;
        Some(value << 4 | u64::from(digit))
    })
}

fn put_map_header(out: &mut Vec<u8>, count: usize) {
    match u16::try_from(count).map(u16::to_be_bytes) {
        Ok([0, count @ 0..=15]) => out.push(0x80 | count),
        Ok([a, b]) => out.extend_from_slice(&[0xde, a, b]),
        // This many tags exceed the limit of a meta anyway. The exact count is irrelevant, as the caller rejects the
        // result.
        Err(_) => out.extend_from_slice(&[0xdf, 0xff, 0xff, 0xff, 0xff]),
    }
}

/// Reads the header of a meta. Returns the number of tags, and a reader positioned at the first tag.
fn open(meta: &[u8]) -> Result<(u16, Reader<'_>), DecodeError> {
    let mut reader = Reader::new(meta);
    let found = reader.u8(WHAT)?;
    if found != MAP_MARKER {
        return Err(DecodeError::WrongKind { what: WHAT, found });
    }
    let count = match reader.u8(WHAT)? {
        marker @ 0x80..=0x8f => u16::from(marker & 0x0f),
        0xde => reader.u16(WHAT)?,
        found => return Err(DecodeError::WrongKind { what: WHAT, found }),
    };
    Ok((count, reader))
}

/// Calls `entry(key, value, encoded)` for each tag, where `encoded` is the wire form of the key and the value.
fn walk<'a>(
    meta: &'a [u8],
    mut entry: impl FnMut(&[u8], &[u8], &'a [u8]),
) -> Result<(), DecodeError> {
    let (count, mut reader) = open(meta)?;
    for _ in 0..count {
        let before = reader.rest();
        let key = read_bytes(&mut reader, WHAT)?;
        let value = read_bytes(&mut reader, WHAT)?;
        entry(&key, &value, &before[..before.len() - reader.len()]);
    }
    if reader.is_empty() { Ok(()) } else { Err(DecodeError::Trailing(reader.len())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const ADVERT: Advert = Advert { capabilities: 1, epoch: BootEpoch(0x65a1_b2c3), zone: 0xabcd };

    #[test]
    fn the_tag_has_these_bytes() {
        let meta = ADVERT.add_to(b"").unwrap();
        assert_eq!(meta, b"\xff\x81\xa2rm\xda\x00\x201-0001-65a1b2c3-000000000000abcd");
        assert_eq!(Advert::find(&meta), Some(ADVERT));
    }

    #[test]
    fn serf_tags_stay_and_an_older_advert_is_replaced() {
        let serf = b"\xff\x82\xa4role\xa3web\xa2dc\xa1x";
        let once = Advert { zone: 1, ..ADVERT }.add_to(serf).unwrap();
        let twice = ADVERT.add_to(&once).unwrap();
        assert!(twice.starts_with(b"\xff\x83\xa4role\xa3web\xa2dc\xa1x\xa2rm"));
        assert_eq!(once.len(), twice.len());
        assert_eq!(Advert::find(&twice), Some(ADVERT));
    }

    #[test]
    fn meta_that_is_no_tag_map_is_left_alone() {
        for meta in [&b"role=web"[..], b"\xff", b"\xff\x81\xa4role", b"\xff\x90", b"\xff\x80x"] {
            assert_eq!(ADVERT.add_to(meta), None, "{meta:?}");
            assert_eq!(Advert::find(meta), None, "{meta:?}");
        }
    }

    fn write(tags: &[(&str, &str)]) -> Vec<u8> {
        write_tags(tags.iter().copied()).unwrap()
    }

    #[test]
    fn tags_have_the_bytes_of_serf() {
        assert_eq!(write(&[]), b"");
        // The last of two values for a key wins, and the tags are sorted by key.
        let meta = write(&[("role", "db"), ("role", "web"), ("dc", "")]);
        assert_eq!(meta, b"\xff\x82\xa2dc\xa0\xa4role\xa3web");
        let long = "v".repeat(32);
        assert_eq!(write(&[("k", &long)])[..7], *b"\xff\x81\xa1k\xda\x00\x20");
    }

    #[test]
    fn as_many_tags_are_read_as_fit_a_meta() {
        for count in [0, 1, 15, 16, 127] {
            let keys: Vec<_> = (0..count).map(|key| alloc::format!("{key:02x}")).collect();
            let meta = write_tags(keys.iter().map(|key| (key, ""))).unwrap();
            assert!(meta.len() <= META_LEN_MAX, "{count}");
            assert!(Tags::of(&meta).iter().map(|(key, _)| key).eq(&keys), "{count}");
        }
        let too_many = write_tags((0..=u16::MAX).map(|key| (alloc::format!("{key}"), "")));
        assert!(too_many.is_some_and(|meta| meta.len() > META_LEN_MAX));
    }

    #[test]
    fn our_own_tag_is_not_among_the_applications() {
        assert_eq!(write_tags([("rm", "x")]), None);
        let meta = ADVERT.add_to(&write(&[("role", "web")])).unwrap();
        assert!(Tags::of(&meta).into_iter().eq([("role", "web")]));
        assert_eq!(alloc::format!("{:?}", Tags::of(&meta)), r#"{"role": "web"}"#);
        assert_eq!(Tags::of(&meta).get("rm"), None);
    }

    #[test]
    fn what_is_cut_off_has_no_tags_and_what_is_no_text_is_left_out() {
        let meta = b"\xff\x84\xa4role\xa2db\xa1\xff\xa0\xa1n\x91\x07\xa4role\xa3web";
        assert!(Tags::of(meta).iter().eq([("role", "db"), ("role", "web")]));
        assert_eq!(Tags::of(meta).get("role"), Some("web"));
        for len in 0..meta.len() {
            assert_eq!(Tags::of(&meta[..len]).iter().count(), 0, "{len} bytes");
        }
        assert_eq!(Tags::of(&[&meta[..], b"x"].concat()).get("role"), None);
        assert_eq!(Tags::of(b"role=web").get("role"), None);
    }

    #[test]
    fn a_tag_that_is_not_ours_is_no_advert() {
        for value in
            ["", "1-0001", "2-0001-65a1b2c3-000000000000abcd", "1-0001-65a1b2c3-00000000000zabcd"]
        {
            let mut meta = vec![0xff, 0x81];
            put_raw(&mut meta, KEY).unwrap();
            put_raw(&mut meta, value.as_bytes()).unwrap();
            assert_eq!(Advert::find(&meta), None, "{value}");
        }
    }

    #[test]
    fn meta_without_room_for_the_tag_is_left_alone() {
        let with_filler = |len: usize| {
            let mut meta = vec![0xff, 0x81];
            put_raw(&mut meta, b"k").unwrap();
            put_raw(&mut meta, &vec![b'v'; len]).unwrap();
            meta
        };
        let room = META_LEN_MAX - Advert::TAG_LEN - with_filler(300).len() + 300;
        assert_eq!(ADVERT.add_to(&with_filler(room)).map(|meta| meta.len()), Some(META_LEN_MAX));
        assert_eq!(ADVERT.add_to(&with_filler(room + 1)), None);
    }
}
