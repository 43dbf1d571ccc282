//! Fits all tags of a member into its 512 bytes of metadata (its *meta*).
//!
//! The tags of the application, of elections and of groups are required, and must all fit. The tags of maps are
//! optional, because only members of release 0.1.3 depend on them. So map tags use only the space that is left over.

use rumormill::MetaError;
use rumormill::wire::META_LEN_MAX;
use rumormill::wire::tags::{Advert, write_tags};

/// Maximum total length in bytes of the map tags that no current member needs. These tags let a member of release 0.1.3
/// find the maps as soon as it joins. They are limited because they enlarge every announcement of this member.
const SPARE_TAGS_LEN_MAX: usize = 256;
/// Maximum length in bytes of the header of a meta with tags.
const HEADER_LEN_MAX: usize = 4;

/// Tag without a value that announces maps.
#[derive(Debug)]
pub(crate) struct MapTag {
    pub(crate) key: String,
    /// Whether another member can find the map only by this tag.
    pub(crate) is_needed: bool,
}

/// Encodes the required tags, followed by as many of `map_tags` as fit. The result exceeds the size limit only if the
/// required tags alone do.
pub(super) fn compose_meta(
    required: &[(&str, &str)],
    map_tags: &[MapTag],
) -> Result<Vec<u8>, MetaError> {
    let encode = |tags: &[_]| write_tags(tags.iter().copied()).ok_or(MetaError::OwnTag);
    let (mut tags, mut spare_len) = (required.to_vec(), 0);
    let mut len = encode(required)?.len() + HEADER_LEN_MAX;
    for (index, tag) in map_tags.iter().enumerate() {
        let more = encode(&[(&tag.key, "")])?.len() - 2;
        let fits = if tag.is_needed {
            len + more <= META_LEN_MAX
        } else {
            len + more + Advert::TAG_LEN <= META_LEN_MAX && spare_len + more <= SPARE_TAGS_LEN_MAX
        };
        // The first tag, `in:m`, tells other members to ask about our maps instead of trusting our tags. If any map tag
        // is needed, the first tag is therefore treated as needed too.
        if fits
            || index == 0 && len + more <= META_LEN_MAX && map_tags.iter().any(|tag| tag.is_needed)
        {
            tags.push((&tag.key, ""));
            len += more;
            spare_len += if tag.is_needed { 0 } else { more };
        }
    }
    encode(&tags)
}

#[cfg(test)]
mod tests {
    use rumormill::Tags;

    use super::*;

    #[test]
    fn tags_of_maps_never_crowd_out_the_application_and_needed_ones_give_way_last() {
        let tag = |key, is_needed| MapTag { key, is_needed };
        let mut map_tags = vec![tag("in:m".to_owned(), false), tag("in:m/old".to_owned(), true)];
        map_tags.extend((0..100).map(|number| tag(format!("in:m/{number}"), false)));
        for len in 0..=505 {
            let value = "v".repeat(len);
            let meta = compose_meta(&[("k", &value)], &map_tags).unwrap();
            let has = |key| Tags::of(&meta).get(key).is_some();
            assert!(meta.len() <= META_LEN_MAX && has("k"), "{len}");
            assert!(has("in:m/old") || len > 480, "{len}");
            assert!(has("in:m") || !has("in:m/old"), "{len}");
            assert!(meta.len() + Advert::TAG_LEN <= META_LEN_MAX || !has("in:m/0"), "{len}");
            assert!((has("in:m/0") || len > 430) && !has("in:m/99"), "{len}");
        }
    }
}
