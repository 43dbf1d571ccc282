//! Fits all tags of a member into its 512 bytes of metadata (its *meta*).
//!
//! The tags of the application, of elections and of groups are required, and must all fit. The tag that announces maps
//! is optional, because members also ask each other about their maps. So that tag uses only the space that is left over.

use rumormill::wire::META_LEN_MAX;
use rumormill::wire::tags::{Advert, write_tags};
use rumormill::{BootEpoch, MetaError};

/// Tag of the members that have maps and answer questions about them.
pub(crate) const MAPS_TAG: &str = "in:m";
/// Bytes by which the header of a meta can grow when the node adds its advert as a further tag.
const HEADER_GROWTH_MAX: usize = 2;

/// Encodes the required tags, and adds [`MAPS_TAG`] if the member has maps and the tag leaves room for the node's advert.
///
/// The result exceeds the size limit only if the required tags alone do.
pub(super) fn compose_meta(
    required: &[(&str, &str)],
    has_maps: bool,
) -> Result<Vec<u8>, MetaError> {
    let required = required.iter().copied();
    if has_maps
        && let Some(meta) = write_tags(required.clone().chain([(MAPS_TAG, "")]))
        && meta.len() + HEADER_GROWTH_MAX + Advert::TAG_LEN <= META_LEN_MAX
    {
        return Ok(meta);
    }
    write_tags(required).ok_or(MetaError::OwnTag)
}

pub(super) fn has_room_for_advert(meta: &[u8]) -> bool {
    Advert { capabilities: 0, epoch: BootEpoch(0), zone: 0 }.add_to(meta).is_some()
}

/// Formats an epoch as the value of a group's tag.
pub(super) fn format_epoch(BootEpoch(epoch): BootEpoch) -> String {
    // With fixed widths, tags that fit at one start also fit at the next.
    if epoch >> 24 == 0 { format!("{epoch:06x}") } else { format!("{epoch:08x}") }
}

#[cfg(test)]
mod tests {
    use rumormill::Tags;

    use super::*;

    #[test]
    fn the_tag_of_maps_crowds_out_neither_the_application_nor_the_advert() {
        for len in 0..=505 {
            let value = "v".repeat(len);
            let meta = compose_meta(&[("k", &value)], true).unwrap();
            let has = |key| Tags::of(&meta).get(key).is_some();
            assert!(meta.len() <= META_LEN_MAX && has("k"), "{len}");
            assert!(meta.len() + Advert::TAG_LEN <= META_LEN_MAX || !has("in:m"), "{len}");
            assert!(has("in:m") || len > 450, "{len}");
        }
    }
}
