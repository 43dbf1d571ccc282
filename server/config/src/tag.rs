//! Tags: named values that a member announces, such as the role of the services on its host.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;

use rumormill::Member;
use thiserror::Error;

/// Tag of a member, written `role=web`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tag {
    /// Name of the tag.
    pub key: String,
    /// Value of the tag; may be empty.
    pub value: String,
}

/// Error for a text that is not a tag. The message names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{0}` is not a tag: write it as name=value, such as role=web")]
pub struct BadTag(String);

impl FromStr for Tag {
    type Err = BadTag;

    fn from_str(text: &str) -> Result<Self, BadTag> {
        let (key, value) = text.split_once('=').unwrap_or_default();
        let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
        if key.is_empty() { Err(BadTag(text.to_owned())) } else { Ok(Self { key, value }) }
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

/// Tags of a member, sorted by name.
pub type Tags = BTreeMap<String, String>;

/// Returns the tags of a member.
#[must_use]
pub fn tags_of(member: &Member<'_>) -> Tags {
    member.tags().iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Whether `tags` contain all of the `wanted` tags.
#[must_use]
pub fn has_tags(tags: &Tags, wanted: &[Tag]) -> bool {
    wanted.iter().all(|tag| tags.get(&tag.key) == Some(&tag.value))
}

/// Formats all tags as one text, such as `port=8080,role=web`.
#[must_use]
pub fn format_tags(tags: &Tags) -> String {
    let tags: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    tags.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_has_a_name_and_perhaps_a_value() {
        for (text, key, value) in
            [("role=web", "role", "web"), (" a = b=c ", "a", "b=c"), ("spare=", "spare", "")]
        {
            let tag: Tag = text.parse().unwrap();
            assert_eq!((&*tag.key, &*tag.value), (key, value));
        }
        for text in ["", "role", "=web"] {
            let refused = text.parse::<Tag>().unwrap_err().to_string();
            assert!(refused.contains("role=web"), "{refused}");
        }
    }

    #[test]
    fn all_wanted_tags_must_be_present() {
        let tags: Tags =
            [("role", "web"), ("port", "80")].map(|(k, v)| (k.into(), v.into())).into();
        let has = |wanted: &[&str]| {
            let wanted: Vec<Tag> = wanted.iter().map(|tag| tag.parse().unwrap()).collect();
            has_tags(&tags, &wanted)
        };
        assert!(has(&[]) && has(&["role=web"]) && has(&["port=80", "role=web"]));
        assert!(!has(&["role=db"]) && !has(&["role=web", "zone=a"]) && !has(&["port="]));
        assert_eq!(format_tags(&tags), "port=80,role=web");
    }
}
