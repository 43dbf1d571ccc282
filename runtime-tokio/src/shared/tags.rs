//! Shares the 512 bytes of a member's meta between the application and the machines.
//!
//! The tags of the application, of elections and of groups must all fit. Maps work without tags, so their tags take only
//! the room that is left, and give way when the application needs it.

use rumormill::MetaError;
use rumormill::wire::META_LEN_MAX;
use rumormill::wire::tags::{Advert, write_tags};

/// Maximum length in bytes of the tags of maps that no present member needs. They let a member of release 0.1.3 find the
/// maps at once when it joins, but every announcement of this member carries them.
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

/// Encodes the required tags, and as many tags of maps as fit beside them, in their order. The result is too long for a
/// meta only if the required tags are.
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
        // The first tag says how the others are to be read, so it goes wherever a needed tag can follow.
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
