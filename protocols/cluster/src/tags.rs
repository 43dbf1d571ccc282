//! Fits all tags of a member into its 512 bytes of metadata (its *meta*).
//!
//! A machine announces itself through an internal tag. For example, all participants of the election `cleaner` have the tag
//! `in:e/cleaner`. This module merges these tags with the application's tags.
//!
//! The tags of the application, of elections and of groups are required, and must all fit. The tag that announces maps
//! is optional, because members also ask each other about their maps. So that tag uses only the space that is left over.

use rumormill::wire::META_LEN_MAX;
use rumormill::wire::tags::{Advert, write_tags};
use rumormill::{BootEpoch, Instant, MetaError, Node, Tags};
use rumormill_group::driver::GROUP_LEN_MAX;

use crate::error::ParticipationError;

/// Prefix of the tags that announce a member's participation.
const TAG_PREFIX: &str = "in:";
/// Maximum length in bytes of the name of an election, a group or a map.
const NAME_LEN_MAX: usize = GROUP_LEN_MAX - TAG_PREFIX.len() - 2;
/// Tag of the members that take part in key rotation.
pub(crate) const KEYS_TAG: &str = "in:k/";
/// Tag of the members that have maps and answer questions about them.
pub(crate) const MAPS_TAG: &str = "in:m";
/// Bytes by which the header of a meta can grow when the node adds its advert as a further tag.
const HEADER_GROWTH_MAX: usize = 2;

/// Kind of a machine. Each kind has its own namespace, so an election and a group may share a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TagKind {
    Election,
    Group,
    /// Key rotation. There is a single machine per member, whose name is empty.
    Keys,
    Map,
}

impl TagKind {
    /// Tag of the members that take part under this name.
    pub(crate) fn tag(self, name: &str) -> Result<String, ParticipationError> {
        if name.len() > NAME_LEN_MAX {
            return Err(ParticipationError::NameTooLong { len: name.len(), max: NAME_LEN_MAX });
        }
        let letter = match self {
            Self::Election => 'e',
            Self::Group => 'g',
            Self::Keys => 'k',
            Self::Map => 'm',
        };
        Ok(format!("{TAG_PREFIX}{letter}/{name}"))
    }
}

/// What happens if the other tags leave no room for the epochs that the groups need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crowding {
    /// The call fails.
    Refuse,
    /// The application has changed the node's tags directly, so no call can fail any more. A group that finds its own value
    /// empty does without its epoch.
    DropEpochs,
}

/// The internal tags that this member publishes.
#[derive(Debug, Default)]
pub(crate) struct InternalTags {
    /// The key of each tag. That of a group comes with the epoch under which this member takes part, which is the tag's value.
    all: Vec<(String, Option<BootEpoch>)>,
    /// Whether one of those epochs is not the one in the node's advert, so that only the group's tag can show it.
    has_own_epoch: bool,
    /// Whether the member has opened a map. Maps are never closed.
    has_maps: bool,
    /// The member's meta when we last checked its tags.
    checked_meta: Vec<u8>,
    /// Whether the internal tags have changed since that check.
    is_stale: bool,
}

impl InternalTags {
    /// Publishes a further tag at once.
    pub(crate) fn add(
        &mut self,
        node: &mut Node,
        now: Instant,
        key: &str,
        epoch: Option<BootEpoch>,
    ) -> Result<(), MetaError> {
        let had_own_epoch = self.has_own_epoch;
        self.has_own_epoch |= epoch.is_some() && node.local().advert.is_none();
        self.all.push((key.to_owned(), epoch));
        self.is_stale = true;
        self.publish(node, now, Crowding::Refuse).inspect_err(|_| {
            self.remove(key);
            self.has_own_epoch = had_own_epoch;
        })
    }

    /// Removes a tag with the next [`refresh`](Self::refresh).
    pub(crate) fn remove(&mut self, key: &str) {
        self.all.retain(|(other, _)| other != key);
        self.is_stale = true;
    }

    /// Adds the tag of maps with the next [`refresh`](Self::refresh).
    pub(crate) const fn announce_maps(&mut self) {
        self.has_maps = true;
        self.is_stale = true;
    }

    /// Notices if a group has fallen back to the epoch 0, because this member's tags have crowded out its own.
    pub(crate) fn follow_epoch(&mut self, key: &str, group: &str, epoch: BootEpoch) {
        if self.has_own_epoch
            && let Some((_, published)) = self.all.iter_mut().find(|(other, _)| other == key)
            && published.replace(epoch) != Some(epoch)
        {
            self.is_stale = true;
            tracing::warn!(
                group,
                "this member has no room for its epoch in its tags, so the group can lose its messages after a restart under the same name: shorten the tags by 8 bytes for each group"
            );
        }
    }

    /// Returns whether neither the internal tags nor the member's meta have changed since the last check.
    pub(crate) fn is_current(&self, node: &Node) -> bool {
        !self.is_stale
            && (self.all.is_empty() && !self.has_maps || self.checked_meta == node.local().meta)
    }

    pub(crate) fn refresh(&mut self, node: &mut Node, now: Instant) {
        match self.publish(node, now, Crowding::DropEpochs) {
            Ok(()) | Err(MetaError::Left) => {}
            Err(error) => {
                tracing::warn!(%error, "failed to publish in which elections and groups this member takes part");
            }
        }
    }

    fn publish(
        &mut self,
        node: &mut Node,
        now: Instant,
        crowding: Crowding,
    ) -> Result<(), MetaError> {
        if self.is_current(node) {
            return Ok(());
        }
        let published = self.merge(node, now, crowding);
        (self.checked_meta, self.is_stale) = (node.local().meta.to_vec(), false);
        published
    }

    /// Updates the internal tags in the member's meta, and keeps the application's tags.
    fn merge(&self, node: &mut Node, now: Instant, crowding: Crowding) -> Result<(), MetaError> {
        let local = node.local();
        if !Advert::is_tag_map(local.meta) {
            if self.all.is_empty() {
                // Maps work without tags.
                return Ok(());
            }
            // Without its tag, the member would leave an election unnoticed, and there could be two leaders.
            tracing::error!(
                "discarded the meta from `set_meta`, because elections, groups and key rotation need tags: use `set_tags` instead"
            );
        }
        let meta = self.compose(local.user_tags(), crowding)?;
        if Tags::of(&meta).iter().eq(local.tags()) { Ok(()) } else { node.set_meta(now, &meta) }
    }

    /// Encodes the application's tags together with the internal ones.
    pub(crate) fn compose<'a>(
        &'a self,
        own: impl Iterator<Item = (&'a str, &'a str)>,
        crowding: Crowding,
    ) -> Result<Vec<u8>, MetaError> {
        let mut required: Vec<_> =
            own.chain(self.all.iter().map(|(key, _)| (&**key, ""))).collect();
        let without_epochs = compose_meta(&required, self.has_maps)?;
        let epochs =
            self.all.iter().filter_map(|(key, epoch)| Some((key, format_epoch((*epoch)?))));
        let epochs: Vec<_> = epochs.collect();
        required.extend(epochs.iter().map(|(key, epoch)| (key.as_str(), epoch.as_str())));
        let meta = compose_meta(&required, self.has_maps)?;
        // Epochs that only repeat the advert must not crowd it out, because elections depend on it.
        let omits_epochs = !self.has_own_epoch
            && has_room_for_advert(&without_epochs)
            && !has_room_for_advert(&meta);
        if !omits_epochs && meta.len() <= META_LEN_MAX {
            return Ok(meta);
        }
        // Without an advert, only the epochs tell this member's boots apart.
        if !omits_epochs && crowding == Crowding::Refuse {
            return Err(MetaError::TooLong { len: meta.len(), max: META_LEN_MAX });
        }
        Ok(without_epochs)
    }
}

/// Encodes the required tags, and adds [`MAPS_TAG`] if the member has maps and the tag leaves room for the node's advert.
///
/// The result exceeds the size limit only if the required tags alone do.
fn compose_meta(required: &[(&str, &str)], has_maps: bool) -> Result<Vec<u8>, MetaError> {
    let required = required.iter().copied();
    if has_maps
        && let Some(meta) = write_tags(required.clone().chain([(MAPS_TAG, "")]))
        && meta.len() + HEADER_GROWTH_MAX + Advert::TAG_LEN <= META_LEN_MAX
    {
        return Ok(meta);
    }
    write_tags(required).ok_or(MetaError::OwnTag)
}

fn has_room_for_advert(meta: &[u8]) -> bool {
    Advert { capabilities: 0, epoch: BootEpoch(0), zone: 0 }.add_to(meta).is_some()
}

/// Formats an epoch as the value of a group's tag.
fn format_epoch(BootEpoch(epoch): BootEpoch) -> String {
    // With fixed widths, tags that fit at one start also fit at the next.
    if epoch >> 24 == 0 { format!("{epoch:06x}") } else { format!("{epoch:08x}") }
}

#[cfg(test)]
mod tests {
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
