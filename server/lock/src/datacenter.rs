//! Names of datacentres.

use core::fmt;
use core::str::FromStr;

use thiserror::Error;

/// Maximum length of a name, in bytes.
const NAME_MAX: usize = 64;

/// Name of a datacentre. Case-insensitive, as in Consul.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Datacenter(String);

/// Error for text that is not the name of a datacentre.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a datacentre's name has 1 to {NAME_MAX} ASCII letters, digits, `-` and `_`, as dc1 has")]
pub struct NoDatacenter;

impl FromStr for Datacenter {
    type Err = NoDatacenter;

    fn from_str(text: &str) -> Result<Self, NoDatacenter> {
        let is_fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        let is_name = (1..=NAME_MAX).contains(&text.len()) && text.bytes().all(is_fine);
        is_name.then(|| Self(text.to_ascii_lowercase())).ok_or(NoDatacenter)
    }
}

impl Default for Datacenter {
    fn default() -> Self {
        Self("dc1".to_owned())
    }
}

impl fmt::Display for Datacenter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datacentre_has_a_plain_name() {
        let name = |text: &str| text.parse::<Datacenter>().map(|name| name.to_string());
        assert_eq!(name("EU-west_1"), Ok("eu-west_1".to_owned()));
        for odd in ["", "dc 1", "a.b", "z\u{fc}rich", "a/b", &"x".repeat(65)] {
            assert_eq!(name(odd), Err(NoDatacenter), "{odd:?}");
        }
    }
}
