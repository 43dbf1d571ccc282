//! The tag in a member's meta that advertises support of the envelope.
//!
//! Serf and Consul keep a map of strings in the meta, as byte `ff` and a MessagePack map: [`Tags`]. Our tag `rm` is
//! among them, so that their tools show it. The value is text of 32 characters:
//!
//! ```text
//! 1-0001-65a1b2c3-0000000000000000
//! | |    |        zone code, 16 hex digits
//! | |    boot epoch, 8 hex digits
//! | capabilities, 4 hex digits: 1 = understands DATA and DIRECT envelopes, 2 = follows links,
//! | 4 = exchanges differences, 8 = is far from its anchor, 40 = relays, 80 = is an anchor; the first two digits are the region
//! version of this tag
//! ```
//!
//! Application meta that is neither empty nor such a map, or has no room, is left alone. The node then states its
//! capabilities beside its [versions](Versions::marked), and omits its epoch and zone.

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

/// Capability of a member of release 0.1.3 that attaches to a hub. This release has no hubs, and never states it.
pub const CAPABILITY_HUBS: u16 = 0x10;

/// Bit among the capabilities of a member of release 0.1.3 that is a hub at present.
pub const ROLE_HUB: u16 = 0x20;

/// Bit among the capabilities of a member that is the anchor of its region.
const ROLE_ANCHOR: u16 = 0x80;

/// Bit among the capabilities of a member that is far from the anchor of its region.
const ROLE_REMOTE: u16 = 8;

/// A member's place on the relay route, which its tag states among the capabilities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// The number of the member's region.
    pub(crate) region: u8,
    /// Whether other members measure their distance to the region at this member.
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

    /// The bits that state this place.
    pub(crate) fn bits(self) -> u16 {
        let role = if self.is_anchor { ROLE_ANCHOR } else { 0 };
        u16::from(self.region) << 8 | role | if self.is_remote { ROLE_REMOTE } else { 0 }
    }
}

const WHAT: &str = "tags";
const MAP_MARKER: u8 = 0xff;
const VALUE_LEN: usize = 32;

/// Capabilities stated by a member with this meta and these versions.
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
    /// Checked: each entry can be read.
    entries: Reader<'a>,
}

impl<'a> Tags<'a> {
    /// The tags in a meta, such as that of [`EventKind::Joined`](crate::EventKind::Joined). A meta of any other
    /// form has none.
    #[must_use]
    pub fn of(meta: &'a [u8]) -> Self {
        let entries = walk(meta, |_, _, _| {}).and_then(|()| open(meta));
        Self { entries: entries.map_or(Reader::new(&[]), |(_, entries)| entries) }
    }

    /// The value of a tag.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&'a str> {
        // The last one counts, as for Go.
        self.iter().filter(|(name, _)| *name == key).last().map(|(_, value)| value)
    }

    /// All tags with their values, in the order of the meta, without invalid UTF-8 and without our own tag.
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

/// [Tags](Tags::iter) one after the other.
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
        // Go writes strings as such.
        Blob::Nil | Blob::Collected(_) => None,
    }
}

/// Meta with these tags, of any length; `None` if a tag has the key of [our own](KEY). Of values with the same key the
/// last counts.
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
    /// Bits of the supported capabilities.
    pub capabilities: u16,
    /// Different at every start.
    pub epoch: BootEpoch,
    /// The code of the [zone](crate::Zone) that it names; 0: none.
    pub zone: u64,
}

impl Advert {
    /// Length of the tag in the meta in bytes: key and value with their headers.
    pub const TAG_LEN: usize = 1 + KEY.len() + 3 + VALUE_LEN;

    /// Returns whether a meta has Serf's tag form, which has room for our tag.
    #[must_use]
    pub fn is_tag_map(meta: &[u8]) -> bool {
        meta.is_empty() || walk(meta, |_, _, _| {}).is_ok()
    }

    /// Finds the tag in a member's meta. Anything that is not our tag is no advert, not an error:
    /// the meta belongs to the application.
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

    /// `meta` with this tag, replacing an older tag; `None` if the meta is not a map of tags, or has no room.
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
        // Far more than fit a meta: the error states their length.
        Err(_) => out.extend_from_slice(&[0xdf, 0xff, 0xff, 0xff, 0xff]),
    }
}

/// Number of tags stated in a meta, and a reader at the first one.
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

/// Calls `entry(key, value, bytes of both)` for each tag.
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
        // The last of two values counts, and the order is that of the keys.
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
