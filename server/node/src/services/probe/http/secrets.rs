//! Removes a check's secrets from the body of its response, which every node shows as the check's output.
//!
//! Servers repeat parts of a request: an error page quotes the URL, and the page of a redirect links to it.

use axum::http::{HeaderName, HeaderValue, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;

use super::HttpProbe;

/// Minimum length of a secret in bytes. Hiding values such as `1` or `true` would garble harmless text.
const SECRET_LEN_MIN: usize = 6;
/// Minimum length in bytes of a run of letters and digits that is hidden on its own.
const FRAGMENT_LEN_MIN: usize = 10;
/// Maximum number of texts that are hidden, because each costs a pass over the body at every check.
const SECRETS_MAX: usize = 64;
/// Headers whose values are no secrets.
const PUBLIC_HEADERS: [HeaderName; 4] =
    [header::ACCEPT, header::CONTENT_TYPE, header::HOST, header::USER_AGENT];

impl HttpProbe {
    /// Replaces the request's path, the values of its query, form and headers, and its password, wherever `body` has them.
    pub(super) fn hide_secrets(&self, body: &str) -> String {
        let headers = self.headers.iter().filter(|(name, _)| !PUBLIC_HEADERS.contains(name));
        let values = self.url.credentials.iter().chain(headers.map(|(_, value)| value));
        let parameters = query_secrets(self.url.query()).chain(query_secrets(&self.body));
        let secrets = parameters.chain(values.flat_map(header_secrets));
        let secrets = secrets.chain(path_secrets(self.url.path())).flat_map(with_fragments);
        let mut secrets: Vec<_> =
            secrets.filter(|secret| secret.len() >= SECRET_LEN_MIN).take(SECRETS_MAX).collect();
        // A short secret may be part of a long one, whose rest would otherwise stay visible.
        secrets.sort_unstable_by_key(|secret| core::cmp::Reverse(secret.len()));
        secrets.iter().fold(body.to_owned(), |body, secret| body.replace(secret, "…"))
    }
}

/// Returns a secret and its long runs of letters and digits, which survive any escaping of the signs between them.
fn with_fragments(secret: String) -> Vec<String> {
    let runs = secret.split(|letter: char| !letter.is_ascii_alphanumeric());
    let runs = runs.filter(|run| (FRAGMENT_LEN_MIN..secret.len()).contains(&run.len()));
    let fragments: Vec<_> = runs.map(str::to_owned).collect();
    [secret].into_iter().chain(fragments).collect()
}

/// Returns the path and its long segments, both as written and decoded. A short segment is usually a word such as `health`.
fn path_secrets(path: &str) -> impl Iterator<Item = String> {
    let segments = path.split('/').filter(|segment| segment.len() >= FRAGMENT_LEN_MIN);
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let texts = [path].into_iter().chain(segments);
    // Some encoders of JSON escape each slash.
    texts.flat_map(move |text| [text.to_owned(), decode(text)]).chain([path.replace('/', r"\/")])
}

/// Returns each parameter with its name, and its value both as written and decoded.
fn query_secrets(query: &str) -> impl Iterator<Item = String> {
    query.split('&').flat_map(|parameter| {
        let value = parameter.split_once('=').map_or(parameter, |(_, value)| value);
        [
            parameter.to_owned(),
            value.to_owned(),
            percent_decode_str(value).decode_utf8_lossy().into_owned(),
        ]
    })
}

/// Returns a header's value without a scheme such as `Bearer`, and the password if the scheme is `Basic`.
fn header_secrets(value: &HeaderValue) -> Vec<String> {
    let value = String::from_utf8_lossy(value.as_bytes());
    let pair = value
        .strip_prefix("Basic ")
        .and_then(|pair| STANDARD.decode(pair).ok())
        .unwrap_or_default();
    let pair = String::from_utf8_lossy(&pair);
    let password = pair.split_once(':').map(|(_, password)| password);
    let credentials = value.split_once(' ').map(|(_, rest)| rest);
    [Some(&*value), credentials, password].into_iter().flatten().map(str::to_owned).collect()
}
