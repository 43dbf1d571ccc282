//! Settings of a DNS zone.

use core::fmt;
use core::str::FromStr;

use simple_dns::Name;
use thiserror::Error;

/// Domain of the zone, the suffix of all its names. `consul` by default.
///
/// ```
/// use kv_catalog::dns::Domain;
///
/// assert_eq!(Domain::default().to_string(), "consul");
/// assert_eq!("Services.Example.org.".parse::<Domain>().unwrap().to_string(), "services.example.org");
/// assert!("a b".parse::<Domain>().is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domain(String);

/// Error for text that is not a domain name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "`{}` is no domain: write letters, digits and hyphens between dots, at most {LEN_MAX}, as in services.example.org",
    given.escape_debug()
)]
pub struct InvalidDomain {
    given: String,
}

/// Maximum length of a domain, in bytes. Names of services and nodes precede the domain, and DNS limits the whole to
/// 253.
const LEN_MAX: usize = 128;

impl Default for Domain {
    fn default() -> Self {
        Self("consul".to_owned())
    }
}

impl Domain {
    /// The domain in lowercase, without a trailing dot.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Domain {
    type Err = InvalidDomain;

    fn from_str(text: &str) -> Result<Self, InvalidDomain> {
        let bare = text.strip_suffix('.').unwrap_or(text);
        if bare.len() <= LEN_MAX && is_host(bare) {
            Ok(Self(bare.to_ascii_lowercase()))
        } else {
            Err(InvalidDomain { given: text.to_owned() })
        }
    }
}

/// Returns whether resolvers accept the text as a host name.
pub(super) fn is_host(name: &str) -> bool {
    let is_tidy = !name.split('.').any(str::is_empty);
    is_tidy && Name::new(name).is_ok_and(|name| name.is_valid_hostname())
}

/// Settings of the zone at one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Suffix of all names.
    pub domain: Domain,
    /// Time to live of answers, in seconds.
    pub ttl: u32,
    /// Name of the node that answers.
    pub own: String,
    /// Whether queries for other domains are forwarded. Answers then carry the flag "recursion available".
    pub forwards: bool,
}
