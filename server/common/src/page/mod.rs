//! The status page, which nodes and the servers of a cell show to browsers at `/`.
//!
//! The page holds no data. Its script reads the same routes as other clients, so the access rules apply as usual.
//!
//! | file | content |
//! |---|---|
//! | `page.html`, `page.css` | structure and style |
//! | `text.js` | formatting, and the only code that inserts text |
//! | `bytes.js` | keys and values as text, without a loss of bytes |
//! | `data.js` | requests and their failures |
//! | `health.js` | the banner, which shows the server's findings |
//! | `cards.js` | failures, members, services, the cell, locks and Redis |
//! | `keys.js` | lookup of keys in both stores |
//! | `network.js` | a node's links and recent writes |
//! | `main.js` | the search box and the refresh loops |

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::{Html, IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use sha2::{Digest as _, Sha256};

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
    /// Creates the page of a node.
    #[must_use]
    pub fn of_node() -> Self {
        Self::new("node")
    }

    /// Creates the page of a server of a cell.
    #[must_use]
    pub fn of_cell() -> Self {
        Self::new("cell")
    }

    fn new(role: &str) -> Self {
        let style = include_str!("page.css");
        let script = concat!(
            include_str!("text.js"),
            include_str!("bytes.js"),
            include_str!("data.js"),
            include_str!("health.js"),
            include_str!("cards.js"),
            include_str!("keys.js"),
            include_str!("network.js"),
            include_str!("main.js")
        );
        let text = include_str!("page.html").replacen("{role}", role, 1);
        let text = text.replacen("{style}", style, 1).replacen("{script}", script, 1);
        // The page can run its own script, but none that a name or a key may inject, and can connect only to the same
        // server.
        let policy = format!(
            "default-src 'none'; script-src {}; style-src {}; connect-src 'self'; img-src data:; base-uri 'none'; \
             form-action 'none'; frame-ancestors 'none'",
            hash_of(script),
            hash_of(style),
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
fn hash_of(text: &str) -> String {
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
        let page = Page::of_node();
        for way in ["innerHTML", "outerHTML", "insertAdjacent", "document.write", "srcdoc", "eval("]
        {
            assert!(!page.text.contains(way), "{way}");
        }
    }
}
