//! HTML pages for browsers, with a shared style sheet and script. The script refreshes pages and inserts untrusted text
//! safely.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::{Html, IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("shared.css");
const SCRIPT: &str = include_str!("shared.js");

/// Header for responses that depend on `Accept`: the same path serves pages to browsers and text to programs.
pub const VARY_ACCEPT: [(HeaderName, HeaderValue); 1] =
    [(header::VARY, HeaderValue::from_static("accept"))];

/// A page with its content security policy.
#[derive(Debug)]
pub struct Page {
    text: String,
    policy: HeaderValue,
}

impl Page {
    /// Creates a page. `own` is HTML with a `style` and a `script` element, to which the shared parts are added.
    ///
    /// # Panics
    ///
    /// Never: a hash in base64 is a valid header.
    #[must_use]
    pub fn new(own: &str) -> Self {
        let text = own.replacen("<style>\n", &format!("<style>\n{STYLE}"), 1);
        let text = text.replacen("<script>\n", &format!("<script>\n{SCRIPT}"), 1);
        // The page can run its own script, but none that a name or a key may inject, and can connect only to the same
        // server.
        let policy = format!(
            "default-src 'none'; script-src {}; style-src {}; connect-src 'self'; img-src data:; base-uri 'none'; \
             form-action 'none'; frame-ancestors 'none'",
            hash_of(&text, "script"),
            hash_of(&text, "style"),
        );
        let policy = HeaderValue::try_from(policy).expect("the words above and base64 are ASCII");
        Self { text, policy }
    }

    /// Returns the page as a response.
    #[must_use]
    pub fn response(&self) -> Response {
        let headers = [
            (header::CONTENT_SECURITY_POLICY, self.policy.clone()),
            (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
            (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
            // A later version of the program has another page.
            (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        ];
        (VARY_ACCEPT, headers, Html(self.text.clone())).into_response()
    }
}

/// Hash of an element's content, as used in the policy.
fn hash_of(page: &str, tag: &str) -> String {
    let text = page.split_once(&format!("<{tag}>")).map_or("", |(_, after)| after);
    let text = text.split_once(&format!("</{tag}>")).map_or("", |(text, _)| text);
    format!("'sha256-{}'", BASE64_STANDARD.encode(Sha256::digest(text)))
}

/// Returns whether the client accepts HTML. Browsers name it explicitly; curl and most libraries accept anything.
#[must_use]
pub fn accepts_html(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepted.into_iter().any(|accept| accept.to_ascii_lowercase().contains("text/html"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_others_are_never_markup() {
        // The script creates elements by name and sets their text. It must not use any other way.
        for way in ["innerHTML", "outerHTML", "insertAdjacent", "document.write", "srcdoc", "eval("]
        {
            assert!(!SCRIPT.contains(way), "{way}");
        }
    }
}
