//! Passwords and tokens, and the headers in which HTTP clients send them.

use core::fmt;
use std::borrow::Cow;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use sha2::{Digest as _, Sha256};

/// Hash of a password or token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Password([u8; 32]);

impl Password {
    /// Hashes a password.
    #[must_use]
    pub fn new(text: &[u8]) -> Self {
        Self(Sha256::digest(text).into())
    }

    /// Parses a SHA-256 hash of 64 hexadecimal digits, as `sha256sum` prints it.
    #[must_use]
    pub fn from_hex(text: &str) -> Option<Self> {
        let digits = text.chars().map(|digit| u8::try_from(digit.to_digit(16)?).ok());
        let digits: [u8; 64] = digits.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some(Self(core::array::from_fn(|index| digits[2 * index] << 4 | digits[2 * index + 1])))
    }

    /// Returns the hash.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Compares a password in constant time, as only hashes are compared.
    #[must_use]
    pub fn matches(&self, text: &[u8]) -> bool {
        *self == Self::new(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// Returns whether a password can be sent in a header, which allows only printable ASCII.
#[must_use]
pub fn fits_header(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns the credentials in `Authorization: SCHEME CREDENTIALS`.
#[must_use]
fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (given, credentials) =
        headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    given.eq_ignore_ascii_case(scheme).then(|| credentials.trim())
}

/// Header in which Consul's clients send the token.
pub const CONSUL_TOKEN: HeaderName = HeaderName::from_static("x-consul-token");

/// Returns the token of an HTTP request. Programs send it as a bearer token or in Consul's header, and browsers by basic
/// authentication, which counts only if `accepts_basic`.
#[must_use]
pub fn request_secret(headers: &HeaderMap, accepts_basic: bool) -> Option<Cow<'_, [u8]>> {
    let basic = || basic_password(headers).filter(|_| accepts_basic).map(Cow::Owned);
    request_token(headers).map(Cow::Borrowed).or_else(basic)
}

/// Returns the token of a request, from Consul's header or as a bearer token.
fn request_token(headers: &HeaderMap) -> Option<&[u8]> {
    let token = headers.get(CONSUL_TOKEN).map(HeaderValue::as_bytes);
    token.or_else(|| authorization(headers, "bearer").map(str::as_bytes))
}

/// Returns the password that a user has entered in the browser.
fn basic_password(headers: &HeaderMap) -> Option<Vec<u8>> {
    let pair = BASE64_STANDARD.decode(authorization(headers, "basic")?).ok()?;
    let end_of_name = pair.iter().position(|&byte| byte == b':')?;
    Some(pair[end_of_name + 1..].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|&(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn the_token_is_read_from_bearer_and_basic_authentication() {
        let token = Password::new(b"s3:cret");
        let check = |value, accepts_basic| {
            let headers = headers(&[("authorization", value)]);
            request_secret(&headers, accepts_basic).map(|secret| token.matches(&secret))
        };
        assert_eq!(check("Bearer s3:cret", false), Some(true));
        assert_eq!(check("bearer  s3:cret", false), Some(true));
        assert_eq!(check("Bearer s3", false), Some(false));
        // `me:s3:cret`
        assert_eq!(check("Basic bWU6czM6Y3JldA==", true), Some(true));
        assert_eq!(check("Basic bWU6czM6Y3JldA==", false), None);
        for other in ["s3:cret", "Digest s3:cret", "Basic s3:cret", "Basic"] {
            assert_eq!(check(other, true), None, "{other}");
        }
        assert!(request_secret(&HeaderMap::new(), true).is_none());
    }
}
