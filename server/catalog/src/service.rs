//! Definition of a service, as announced by its node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Maximum length of a name, id or tag, in bytes.
pub const NAME_LEN_MAX: usize = 255;
/// Maximum number of tags, and of entries in `meta`.
pub(crate) const TAGS_MAX: usize = 64;
/// Maximum length of a value in `meta`, in bytes.
pub const META_LEN_MAX: usize = 512;
/// Maximum number of checks per service.
pub const CHECKS_MAX: usize = 32;
/// Maximum length of a check's output, in bytes. Longer output is cut off.
pub const OUTPUT_LEN_MAX: usize = 512;

/// Kind of the check that passes the health of a node on to each of its services.
const NODE_HEALTH: &str = "node";

/// Status of a check, as in Consul.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// The check succeeds.
    Passing,
    /// The service works, but an operator should look at it.
    Warning,
    /// The service does not work, or the check has not run yet.
    #[default]
    Critical,
}

impl Health {
    /// Name in JSON and in Consul's API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// A health check with its last result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Check {
    /// Check id, unique per node.
    pub id: String,
    /// Human-readable name.
    pub name: String,
    /// `ttl`, `tcp`, `http`, `script` or `maintenance`. Empty for a check of an external node.
    pub kind: String,
    /// Last status. `critical` is left out of the encoding, so that a failing check takes no more space than before.
    #[serde(skip_serializing_if = "is_critical")]
    pub health: Health,
    /// Beginning of the last output, at most [`OUTPUT_LEN_MAX`] bytes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub output: String,
    /// Beginning of the notes for people, at most [`OUTPUT_LEN_MAX`] bytes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub notes: String,
    /// Interval as defined, such as `10s`; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub interval: String,
    /// Timeout as defined; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub timeout: String,
}

impl Check {
    /// Returns the check that each service of a node gets while checks of the node itself do not pass. With it the record
    /// of a service tells its health alone.
    #[must_use]
    pub fn of_node_health(node_checks: &[Self]) -> Option<Self> {
        let worst = node_checks.iter().max_by_key(|check| check.health)?;
        let Self { id, name, health, output, .. } = worst.clone();
        let kind = NODE_HEALTH.to_owned();
        (health != Health::Passing).then(|| Self {
            id,
            name,
            kind,
            health,
            output,
            ..Self::default()
        })
    }
}

/// A further address of a service, for clients on another network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaggedAddress {
    /// IP address or host name.
    pub address: String,
    /// Port. 0 if there is none.
    pub port: u16,
}

/// Weights in DNS SRV records: how often an instance is chosen among those of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Weights {
    /// Weight while all checks pass.
    pub passing: u16,
    /// Weight while a check warns.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// A registered service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    /// Service id, unique per node.
    pub id: String,
    /// Service name for lookups, such as `web`. Several instances share a name.
    pub name: String,
    /// IP address or host name of the service. `None`: the address of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Port. 0 if the service has none.
    pub port: u16,
    /// Tags for filtering, such as `v2`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Arbitrary metadata for clients.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<String, String>,
    /// Weights for load balancing.
    #[serde(skip_serializing_if = "is_default")]
    pub weights: Weights,
    /// Health checks. The worst result decides.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
    /// Further addresses by their purpose, such as `wan`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tagged_addresses: BTreeMap<String, TaggedAddress>,
    /// Consul's flag of this name. It has no effect, but clients that find it changed register again and again.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub enable_tag_override: bool,
    /// Number that its node gave the last change, which counts towards the [index](crate::index). Not part of the record.
    #[serde(skip)]
    pub change: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes it so")]
const fn is_critical(health: &Health) -> bool {
    matches!(health, Health::Critical)
}

fn is_default(weights: &Weights) -> bool {
    *weights == Weights::default()
}

/// Limit that a service definition violates. The message names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ServiceError {
    /// A required text is empty.
    #[error("{0} is empty")]
    Empty(&'static str),
    /// A text is too long.
    #[error("{what} has {len} bytes: use {max} at most")]
    TooLong {
        /// Name of the field.
        what: String,
        /// Actual length in bytes.
        len: usize,
        /// Maximum length in bytes.
        max: usize,
    },
    /// A list is too long.
    #[error("there are {count} {what}: use {max} at most")]
    TooMany {
        /// Name of the list.
        what: &'static str,
        /// Actual number of entries.
        count: usize,
        /// Maximum number of entries.
        max: usize,
    },
    /// A text contains control characters, which would disturb terminals and logs.
    #[error("{0} contains a line break or another control character: leave it out")]
    Control(String),
}

impl Service {
    /// Worst status of all checks. `Passing` without checks.
    #[must_use]
    pub fn health(&self) -> Health {
        self.checks.iter().map(|check| check.health).max().unwrap_or(Health::Passing)
    }

    /// Checks of the service itself, without [that of its node's health](Check::of_node_health).
    pub fn own_checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.kind != NODE_HEALTH)
    }

    /// Weight for the current health. 0 while critical.
    #[must_use]
    pub fn weight(&self) -> u16 {
        match self.health() {
            Health::Passing => self.weights.passing,
            Health::Warning => self.weights.warning,
            Health::Critical => 0,
        }
    }

    /// Checks the limits. Definitions received from other nodes have to pass the same check.
    pub fn check(&self) -> Result<(), ServiceError> {
        check_name("the service's name", &self.name, NAME_LEN_MAX)?;
        check_name("the service's id", &self.id, NAME_LEN_MAX)?;
        check_count("tagged addresses", self.tagged_addresses.len(), TAGS_MAX)?;
        let tagged = self.tagged_addresses.iter().flat_map(|(tag, it)| [tag, &it.address]);
        for address in self.address.iter().chain(tagged) {
            check_text(|| "the service's address".to_owned(), address, NAME_LEN_MAX)?;
        }
        check_count("tags", self.tags.len(), TAGS_MAX)?;
        for tag in &self.tags {
            check_text(|| format!("the tag {:?}", excerpt(tag)), tag, NAME_LEN_MAX)?;
        }
        check_meta(&self.meta)?;
        check_checks(&self.checks)
    }
}

pub(crate) fn check_meta(meta: &BTreeMap<String, String>) -> Result<(), ServiceError> {
    check_count("entries in meta", meta.len(), TAGS_MAX)?;
    meta.iter().try_for_each(|(key, value)| {
        check_text(|| format!("the key {:?} in meta", excerpt(key)), key, NAME_LEN_MAX)?;
        check_len(|| format!("meta's {:?}", excerpt(key)), value, META_LEN_MAX)
    })
}

pub(crate) fn check_checks(checks: &[Check]) -> Result<(), ServiceError> {
    check_count("checks", checks.len(), CHECKS_MAX)?;
    checks.iter().try_for_each(|check| {
        let field = |name: &'static str| move || format!("a check's {name}");
        check_text(field("id"), &check.id, 2 * NAME_LEN_MAX)?;
        check_text(field("name"), &check.name, 2 * NAME_LEN_MAX)?;
        check_text(field("kind"), &check.kind, NAME_LEN_MAX)?;
        check_text(field("interval"), &check.interval, NAME_LEN_MAX)?;
        check_text(field("timeout"), &check.timeout, NAME_LEN_MAX)?;
        check_len(field("output"), &check.output, OUTPUT_LEN_MAX)?;
        check_len(field("notes"), &check.notes, OUTPUT_LEN_MAX)
    })
}

/// Checks a text that must not be empty.
pub(crate) fn check_name(what: &'static str, text: &str, max: usize) -> Result<(), ServiceError> {
    if text.is_empty() {
        Err(ServiceError::Empty(what))
    } else {
        check_text(|| what.to_owned(), text, max)
    }
}

/// First characters of a text, enough to identify it in an error message.
fn excerpt(text: &str) -> String {
    text.chars().take(20).collect()
}

/// Checks that a text is at most `max` bytes long and has no control characters.
fn check_text(what: impl Fn() -> String, text: &str, max: usize) -> Result<(), ServiceError> {
    check_len(&what, text, max)?;
    if text.contains(char::is_control) { Err(ServiceError::Control(what())) } else { Ok(()) }
}

fn check_len(what: impl Fn() -> String, text: &str, max: usize) -> Result<(), ServiceError> {
    let len = text.len();
    if len > max { Err(ServiceError::TooLong { what: what(), len, max }) } else { Ok(()) }
}

const fn check_count(what: &'static str, count: usize, max: usize) -> Result<(), ServiceError> {
    if count > max { Err(ServiceError::TooMany { what, count, max }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_check_determines_the_status_of_a_service() {
        let check = |health| Check { health, ..Check::default() };
        let health = |checks: &[Health]| {
            let checks = checks.iter().copied().map(check).collect();
            Service { checks, ..Service::default() }.health()
        };
        assert_eq!(health(&[]), Health::Passing);
        assert_eq!(health(&[Health::Passing, Health::Warning]), Health::Warning);
        assert_eq!(health(&[Health::Critical, Health::Passing]), Health::Critical);
    }

    #[test]
    fn names_may_be_any_text_of_one_line_that_is_not_long() {
        let named = |name: &str| {
            Service { id: name.into(), name: name.into(), ..Service::default() }.check()
        };
        for name in ["web", "my.web", "grüne Äpfel", &"x".repeat(NAME_LEN_MAX)] {
            assert_eq!(named(name), Ok(()), "{name}");
        }
        assert_eq!(named(""), Err(ServiceError::Empty("the service's name")));
        let long = named(&"x".repeat(NAME_LEN_MAX + 1)).unwrap_err().to_string();
        assert!(long.contains("256 bytes: use 255 at most"), "{long}");
        assert!(matches!(named("a\nb"), Err(ServiceError::Control(_))));
    }

    #[test]
    fn there_are_limits_to_all_that_a_service_has() {
        let web = Service { id: "web".into(), name: "web".into(), ..Service::default() };
        let with = |change: &dyn Fn(&mut Service)| {
            let mut service = web.clone();
            change(&mut service);
            service.check()
        };
        let tags = |count: usize| vec!["v2".to_owned(); count];
        assert_eq!(with(&|it| it.tags = tags(TAGS_MAX)), Ok(()));
        assert!(with(&|it| it.tags = tags(TAGS_MAX + 1)).is_err());
        let long = with(&|it| it.tags = vec!["ü".repeat(150)]).unwrap_err().to_string();
        assert_eq!(long, format!("the tag \"{}\" has 300 bytes: use 255 at most", "ü".repeat(20)));
        let note = |len: usize| BTreeMap::from([("note".to_owned(), "ü\n".repeat(len))]);
        assert_eq!(with(&|it| it.meta = note(100)), Ok(()));
        assert!(with(&|it| it.meta = note(META_LEN_MAX)).is_err());
        let checks = |count: usize| vec![Check::default(); count];
        assert_eq!(with(&|it| it.checks = checks(CHECKS_MAX)), Ok(()));
        assert!(with(&|it| it.checks = checks(CHECKS_MAX + 1)).is_err());
    }
}
