//! Text form of session IDs: a UUID, as in Consul.

use core::fmt;
use core::str::FromStr;

use rumormill::codec::Malformed;

use super::SessionId;

/// Numbers of hex digits between the hyphens.
const GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:032x}", self.0);
        let mut rest = digits.as_str();
        for (index, len) in GROUPS.into_iter().enumerate() {
            let (group, after) = rest.split_at(len);
            f.write_str(if index == 0 { "" } else { "-" })?;
            f.write_str(group)?;
            rest = after;
        }
        Ok(())
    }
}

impl FromStr for SessionId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let error = Malformed("session id");
        let is_uuid = text.split('-').map(str::len).eq(GROUPS)
            && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
        if !is_uuid {
            return Err(error);
        }
        u128::from_str_radix(&text.replace('-', ""), 16).map(Self).map_err(|_| error)
    }
}
