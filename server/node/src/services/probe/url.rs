//! URLs of HTTP checks. Every node shows the output of a check, so no output or error may contain more of a URL than its
//! host and port. Many services expect an API key in the query, and webhooks have their secret in the path.

use core::fmt;

use axum::http::{HeaderValue, Uri};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// Characters that servers write into `Location` although a URL cannot have them. They are escaped, as is all non-ASCII.
const UNSAFE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// An `http` or `https` URL.
#[derive(Clone, Debug)]
pub(in crate::services) struct Url {
    /// The URL without user and password.
    uri: Uri,
    /// Value of `Authorization`, if the URL had `user:password@`.
    pub(super) credentials: Option<HeaderValue>,
}

impl Url {
    pub(in crate::services) fn parse(text: &str) -> Result<Self, String> {
        let shown = Self::without_secrets(text);
        let wrong =
            || format!("`{shown}` is no address: write `http` as http://127.0.0.1:8080/health");
        let Some((scheme, rest)) = text.split_once("://") else {
            return Err(format!("`{shown}` lacks http:// in front"));
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (user, host) =
            authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
        let uri: Uri = format!("{scheme}://{host}{path}").parse().map_err(|_| wrong())?;
        let has_bad_port = uri.host().is_some_and(|name| name != host) && uri.port().is_none();
        let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
        if !is_http || uri.host().is_none_or(str::is_empty) || has_bad_port && path.contains('@') {
            return Err(wrong());
        }
        Ok(Self { uri, credentials: user.and_then(basic_credentials) })
    }

    /// Returns the part of an invalid URL that an error may quote.
    pub(super) fn without_secrets(text: &str) -> String {
        let (start, query) = text.split_at(text.find(['?', '#']).unwrap_or(text.len()));
        // Anything before an `@` may be part of a password, even a `?`.
        if query.contains('@') {
            return "…".to_owned();
        }
        let (before, rest) = match (start.rsplit_once('@'), start.split_once("://")) {
            (Some((_, rest)), _) => ("…@".to_owned(), rest),
            (None, Some((scheme, rest))) => (format!("{scheme}://"), rest),
            (None, None) => (String::new(), start),
        };
        rest.split_once('/')
            .map_or(format!("{before}{rest}"), |(host, _)| format!("{before}{host}/…"))
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }

    pub(super) fn query(&self) -> &str {
        self.uri.query().unwrap_or_default()
    }

    pub(super) fn is_https(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    /// Host name, or IP address without brackets.
    pub(super) fn host(&self) -> &str {
        self.uri.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    pub(super) fn port(&self) -> u16 {
        self.uri.port_u16().unwrap_or(if self.is_https() { 443 } else { 80 })
    }

    /// Host and port as they were written.
    pub(super) fn authority(&self) -> &str {
        self.uri.authority().map_or("", |authority| authority.as_str())
    }

    /// Path and query.
    pub(super) fn target(&self) -> String {
        let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        format!("{}{query}", self.uri.path())
    }

    /// Resolves the `Location` of a redirect (RFC 3986, section 5.2).
    pub(super) fn join(&self, location: &str) -> Result<Self, String> {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        let location = &*utf8_percent_encode(location, UNSAFE).to_string();
        let (path, rest) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
        if path.starts_with("//") {
            return Self::parse(&format!("{scheme}:{location}"));
        }
        if path.split('/').next().is_some_and(|first| first.contains(':')) {
            return Self::parse(location);
        }
        let path = match path {
            "" if rest.starts_with('?') => self.uri.path().to_owned(),
            "" => self.target(),
            _ if path.starts_with('/') => without_dots(path),
            _ => without_dots(&format!(
                "{}/{path}",
                self.uri.path().rsplit_once('/').unwrap_or_default().0
            )),
        };
        let joined = Self::parse(&format!("{scheme}://{}{path}{rest}", self.authority()))?;
        Ok(Self { credentials: self.credentials.clone(), ..joined })
    }
}

/// Writes the URL without its path and its query.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        write!(f, "{scheme}://{}", self.authority())
    }
}

fn basic_credentials(user: &str) -> Option<HeaderValue> {
    let (name, password) = user.split_once(':').unwrap_or((user, ""));
    let pair: Vec<u8> =
        percent_decode_str(name).chain(*b":").chain(percent_decode_str(password)).collect();
    let mut value = HeaderValue::from_str(&format!("Basic {}", STANDARD.encode(pair))).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Resolves the segments `.` and `..` of an absolute path.
fn without_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_becomes_a_header_and_is_never_shown() {
        let url = Url::parse("https://ada:p%40ss@word@[::1]/health?a=b@c").unwrap();
        assert_eq!(url.to_string(), "https://[::1]");
        assert_eq!((url.host(), url.port(), &*url.target()), ("::1", 443, "/health?a=b@c"));
        assert_eq!(url.credentials.unwrap(), format!("Basic {}", STANDARD.encode("ada:p@ss@word")));
        for wrong in [
            "ada:s3cret@host/",
            "ftp://ada:s3cret@host/",
            "http://ada:s3cret/x@host/",
            "http://ada:s3cret@/",
            "http://ada:s3cret?x@host/",
            "host/?key=s3cret",
            "ftp://host/?to=a@b&key=s3cret",
        ] {
            let why = Url::parse(wrong).unwrap_err();
            assert!(!why.contains("s3cret"), "{why}");
        }
    }

    #[test]
    fn locations_are_resolved_against_the_url() {
        let url = Url::parse("http://a:1/b/c?d").unwrap();
        for (location, expected) in [
            ("https://e/f", "https://e/f"),
            ("//e/f", "http://e/f"),
            ("/f?to=http://g/", "http://a:1/f?to=http://g/"),
            ("f/", "http://a:1/b/f/"),
            ("../../f", "http://a:1/f"),
            (".", "http://a:1/b/"),
            ("?e#top", "http://a:1/b/c?e"),
            ("#top", "http://a:1/b/c?d"),
            ("/f g?h=ü", "http://a:1/f%20g?h=%C3%BC"),
        ] {
            assert_eq!(url.join(location).unwrap().uri.to_string(), expected);
        }
        assert!(url.join("file:///etc/passwd").is_err());
    }
}
