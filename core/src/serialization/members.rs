//! The `serde` implementations for node names and members.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::text_or_bytes;
use crate::errors::MetaError;
use crate::identity::NodeName;
use crate::membership::member::{Member, MemberState, OwnedMember};
use crate::wire::META_LEN_MAX;
use crate::wire::tags::{Tags, write_tags};

impl Serialize for NodeName {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        text_or_bytes::serialize(self.as_bytes(), out)
    }
}

impl<'de> Deserialize<'de> for NodeName {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Self::new(text_or_bytes::deserialize(input)?).map_err(D::Error::custom)
    }
}

/// The serialized form of a member. `meta` holds the member's exact metadata bytes, and `tags` shows the same data in
/// readable form.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Member", deny_unknown_fields)]
struct MemberForm {
    name: NodeName,
    addr: SocketAddr,
    state: MemberState,
    #[serde(default)]
    tags: Option<BTreeMap<String, String>>,
    #[serde(default)]
    meta: Option<Vec<u8>>,
}

fn read_tags(meta: &[u8]) -> BTreeMap<String, String> {
    Tags::of(meta).iter().map(|(key, value)| (key.into(), value.into())).collect()
}

impl Serialize for OwnedMember {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Self { name, addr, state, meta } = self.clone();
        let tags = Some(read_tags(&meta));
        MemberForm { name, addr, state, tags, meta: Some(meta) }.serialize(out)
    }
}

/// Serializes in the same form as an [`OwnedMember`], so the output can be deserialized as that type.
impl Serialize for Member<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        OwnedMember::from(*self).serialize(out)
    }
}

impl<'de> Deserialize<'de> for OwnedMember {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let MemberForm { name, addr, state, tags, meta } = MemberForm::deserialize(input)?;
        let meta = match (meta, tags) {
            (Some(meta), Some(tags)) if tags != read_tags(&meta) => {
                return Err(D::Error::custom(
                    "the tags differ from those in the meta: leave out one of the two fields",
                ));
            }
            (None, Some(tags)) => {
                write_tags(tags).ok_or_else(|| D::Error::custom(MetaError::OwnTag))?
            }
            (meta, _) => meta.unwrap_or_default(),
        };
        if meta.len() > META_LEN_MAX {
            return Err(D::Error::custom(MetaError::TooLong {
                len: meta.len(),
                max: META_LEN_MAX,
            }));
        }
        Ok(Self { name, addr, state, meta })
    }
}
