//! Access control of HTTP and Redis ports: passwords, tokens, and requests that foreign web pages cause.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::sync::{Mutex, PoisonError};

use axum::extract::ConnectInfo;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
pub use kv_basics::password::{CONSUL_TOKEN, Password, fits_header, request_secret};
use tokio::time::Instant;

use crate::http_error::HttpError;
use crate::local_user::UserRefusal;
use crate::throttle::Throttle;

/// Time within which a client must authenticate at a port with a password. No request or command extends it.
pub const PASSWORD_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay of the response to a wrong password, against guessing.
pub const WRONG_PASSWORD_DELAY: Duration = Duration::from_secs(1);

/// Header with which the HTTP server marks requests that have arrived over TLS. The server removes it from all other
/// requests, so that a client cannot forge it.
pub(crate) const OVER_TLS: &str = "rumormill-over-tls";

/// Header that marks the HTTP check of a named token. Such a request comes from the node's machine, but a team has
/// written it, so no port may admit it without a secret.
pub const TEAM_CHECK: &str = "rumormill-check";

/// Error for a request with the header [`TEAM_CHECK`] that has no valid token.
pub const CHECK_NEEDS_TOKEN: &str = "Permission denied: the check of a named token does not count as a local client: \
     check /healthz or /readyz, or give the check a token in its `header`";

/// Header to which each proxy appends the address of its client.
pub const FORWARDED_FOR: &str = "x-forwarded-for";
/// Further headers that proxies add. Many configurations of nginx set only one of them.
const OTHER_PROXY_HEADERS: [&str; 5] =
    ["forwarded", "via", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];
/// Maximum number of addresses that are taken from [`FORWARDED_FOR`].
const FORWARDED_HOPS_MAX: usize = 4;

/// Returns the last addresses in [`FORWARDED_FOR`], in the header's order. Only a proxy vouches for its own entry, and
/// the first client can forge all entries before that.
#[must_use]
pub fn forwarded_for(headers: &HeaderMap) -> Vec<IpAddr> {
    let lines = headers.get_all(FORWARDED_FOR).iter().filter_map(|line| line.to_str().ok());
    let latest_first = lines.flat_map(|line| line.split(',')).rev();
    let mut hops: Vec<IpAddr> =
        latest_first.map_while(|hop| hop.trim().parse().ok()).take(FORWARDED_HOPS_MAX).collect();
    hops.reverse();
    hops
}

/// Logs a failed authentication. Returns the delay for the response.
#[must_use]
pub fn on_wrong_password(from: Option<SocketAddr>) -> Duration {
    static THROTTLE: Mutex<Throttle> = Mutex::new(Throttle::new());
    let passed = THROTTLE.lock().unwrap_or_else(PoisonError::into_inner).pass(Instant::now());
    if let Some(suppressed) = passed {
        let from = from.map(tracing::field::display);
        tracing::warn!(from, suppressed, "somebody gave a wrong password or token");
    }
    WRONG_PASSWORD_DELAY
}

/// Returns the address of an HTTP client.
#[must_use]
pub fn client_addr(head: &Parts) -> Option<SocketAddr> {
    head.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0)
}

/// Returns whether an HTTP client is on this machine. A proxy on this machine connects from loopback too, but its
/// clients may be anywhere, so a request that is marked as forwarded is not local.
#[must_use]
pub fn is_local(head: &Parts) -> bool {
    client_addr(head).is_some_and(|addr| is_loopback(addr.ip()))
        && !head.headers.contains_key(FORWARDED_FOR)
        && !is_forwarded_from_afar(&head.headers)
}

/// Returns whether a proxy has forwarded a request for a client that may be on another machine.
///
/// A node is a proxy too, and appends its client's address to [`FORWARDED_FOR`] when it forwards to a cell. The request
/// of a node's local client has only loopback addresses there.
#[must_use]
pub fn is_forwarded_from_afar(headers: &HeaderMap) -> bool {
    let has_only_loopback = |line: &HeaderValue| {
        let is_local = |hop: &str| hop.trim().parse().is_ok_and(is_loopback);
        line.to_str().is_ok_and(|line| line.split(',').all(is_local))
    };
    OTHER_PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
        || !headers.get_all(FORWARDED_FOR).iter().all(has_only_loopback)
}

const fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// Refuses a client without a token if the port does not admit that client's user. Monitoring may run as any user.
///
/// # Errors
///
/// The text for the client.
pub fn check_user(head: &Parts) -> Result<(), &'static str> {
    match head.extensions.get::<UserRefusal>() {
        Some(refusal) if head.uri.path() != "/metrics" => {
            refusal.log(client_addr(head));
            Err(refusal.text())
        }
        _ => Ok(()),
    }
}

/// Error for a request without a token that is not [asked by address](is_asked_by_address).
pub const ASK_BY_ADDRESS: &str =
    "ask for this member by its address or as localhost, or start it with a token and send that";

/// Error for a request without a token that [is cross-site](is_cross_site).
pub const OTHER_SITE_ASKS: &str =
    "a page of another site asks: open the address by hand, or use a program";

/// Responds with status 401, which makes a browser ask for the token. The user name is ignored.
pub fn ask_for_token(why: impl Into<String>) -> Response {
    let challenge = "Basic realm=\"kv-demo: any name, the token as password\"";
    ([(header::WWW_AUTHENTICATE, challenge)], HttpError::new(StatusCode::UNAUTHORIZED, why))
        .into_response()
}

/// Returns whether a page of another site caused this request (cross-site request forgery), as far as browsers reveal
/// it.
#[must_use]
pub fn is_cross_site(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return !matches!(site.as_bytes(), b"none" | b"same-origin");
    }
    // Browsers omit this header without TLS, except on loopback.
    let host = host(headers).filter(|host| is_ip_or_localhost(host));
    let pages = [header::ORIGIN, header::REFERER].map(|name| headers.get(name));
    pages.into_iter().flatten().any(|page| host.is_none() || host_in_url(page) != host)
}

/// Returns whether a browser does not reveal the page that caused the request. Pages can ask for that.
#[must_use]
pub fn hides_origin(headers: &HeaderMap) -> bool {
    let reveals_origin =
        ["sec-fetch-site", "origin", "referer"].iter().any(|name| headers.contains_key(*name));
    let agent = headers.get(header::USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes);
    // Some programs also call themselves Mozilla, but send no language.
    !reveals_origin
        && agent.starts_with(b"Mozilla/")
        && headers.contains_key(header::ACCEPT_LANGUAGE)
}

/// Returns whether a request names the server by an IP address or as `localhost`. Any other name may be that of a web
/// page, which lets its own name resolve to this server (DNS rebinding). Over TLS other names are accepted too,
/// because a browser has found the name in this server's certificate.
///
/// A request without `Host` is accepted, because no browser omits that header. HTTP/1.0 does not require it, and the
/// health checks of `HAProxy` leave it out.
///
/// Names under `.invalid` are never accepted. A node forwards under such a name the requests that only a server with
/// tokens may answer.
#[must_use]
pub fn is_asked_by_address(headers: &HeaderMap) -> bool {
    let is_verified = |host: &str| headers.contains_key(OVER_TLS) && !host.ends_with(".invalid");
    !headers.contains_key(header::HOST)
        || host(headers).is_some_and(|host| is_ip_or_localhost(host) || is_verified(host))
}

/// Returns whether a browser addresses the server by a domain name, which may be DNS rebinding.
///
/// Browsers are recognized by `Accept-Language`: a page can change its value, and `User-Agent`, but cannot remove it.
/// Node.js sends it too, but with only `sec-fetch-mode`, which a page cannot add. A browser that also sends
/// `sec-fetch-site` has verified the name by TLS.
#[must_use]
pub fn is_browser_by_name(headers: &HeaderMap) -> bool {
    host(headers).is_some_and(|host| !is_ip_or_localhost(host))
        && headers.contains_key(header::ACCEPT_LANGUAGE)
        && !headers.contains_key("sec-fetch-site")
        && !headers.contains_key("sec-fetch-mode")
}

fn host(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::HOST)?.to_str().ok()
}

/// Host and port in the URL of a page.
fn host_in_url(page: &HeaderValue) -> Option<&str> {
    let (_, rest) = page.to_str().ok()?.split_once("://")?;
    rest.split(['/', '?', '#']).next()
}

/// Returns whether the `Host` header contains an IP address or `localhost`, not a host name.
fn is_ip_or_localhost(host: &str) -> bool {
    let bare = match host.rsplit_once(':') {
        Some((bare, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => bare,
        _ => host,
    };
    let bare = bare.strip_prefix('[').and_then(|bare| bare.strip_suffix(']')).unwrap_or(bare);
    bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|&(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn requests_of_other_sites_are_found_by_their_headers() {
        let is_cross = |host, page| is_cross_site(&headers(&[("host", host), page]));
        let node = "192.0.2.1:30500";
        for page in [
            ("origin", "http://evil.example"),
            ("origin", "null"),
            ("origin", "http://192.0.2.1"),
            ("origin", "http://192.0.2.1:30501"),
            ("referer", "http://evil.example/192.0.2.1:30500/"),
            ("referer", "http://192.0.2.1:30500@evil.example/"),
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
        ] {
            assert!(is_cross(node, page), "{page:?}");
        }
        for page in [
            ("origin", "http://192.0.2.1:30500"),
            ("referer", "http://192.0.2.1:30500/?a#b"),
            ("sec-fetch-site", "same-origin"),
            ("sec-fetch-site", "none"),
            ("user-agent", "curl/8"),
        ] {
            assert!(!is_cross(node, page), "{page:?}");
        }
        // DNS rebinding.
        assert!(is_cross("evil.example:30500", ("referer", "http://evil.example:30500/")));
        assert!(!is_cross("node-1:30500", ("user-agent", "curl/8")));
        // A proxy may change the host, but the browser has found that the page has the same origin.
        let proxied =
            [("host", node), ("origin", "https://a.example"), ("sec-fetch-site", "same-origin")];
        assert!(!is_cross_site(&headers(&proxied)));
    }

    #[test]
    fn browsers_using_a_domain_name_are_distinguished_from_programs() {
        let is_browser = |host: &str, pairs: &[(&'static str, &'static str)]| {
            is_browser_by_name(&headers(&[&[("host", host), ("accept", "*/*")], pairs].concat()))
        };
        // A page can choose these values, but cannot omit the header.
        for language in ["en-US,en;q=0.5", "*", ""] {
            let page = [("accept-language", language), ("user-agent", "curl/8.5.0")];
            assert!(is_browser("evil.example:30500", &page), "{language}");
            assert!(!is_browser("192.0.2.1:30500", &page) && !is_browser("localhost", &page));
        }
        let proxied = [("accept-language", "en"), ("sec-fetch-site", "same-origin")];
        assert!(!is_browser("kv.example", &proxied), "the browser has seen its certificate");
        let node_js =
            [("accept-language", "*"), ("sec-fetch-mode", "cors"), ("user-agent", "node")];
        for program in [&node_js[..], &[("user-agent", "python-requests/2.32")], &[]] {
            assert!(!is_browser("node-1:30500", program), "{program:?}");
        }
    }

    #[test]
    fn only_a_chain_of_loopback_addresses_is_not_from_afar() {
        assert!(!is_forwarded_from_afar(&headers(&[])));
        assert!(!is_forwarded_from_afar(&headers(&[(FORWARDED_FOR, "127.0.0.1, ::1")])));
        for hops in ["192.0.2.1", "192.0.2.1, 127.0.0.1", "127.0.0.1, 192.0.2.1", "unknown", ""] {
            assert!(is_forwarded_from_afar(&headers(&[(FORWARDED_FOR, hops)])), "{hops}");
        }
        for name in OTHER_PROXY_HEADERS {
            assert!(is_forwarded_from_afar(&headers(&[(name, "127.0.0.1")])), "{name}");
        }
    }

    #[test]
    fn browsers_without_an_origin_differ_from_programs() {
        let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101");
        let spoken = ("accept-language", "en-US,en;q=0.5");
        assert!(hides_origin(&headers(&[browser, spoken])));
        assert!(!hides_origin(&headers(&[browser, spoken, ("sec-fetch-site", "none")])));
        assert!(!hides_origin(&headers(&[browser])), "PowerShell");
        assert!(!hides_origin(&headers(&[("user-agent", "node"), ("accept-language", "*")])));
    }
}
