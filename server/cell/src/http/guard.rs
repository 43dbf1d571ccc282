//! Authenticates requests to a cell's HTTP API.
//!
//! If the server is configured with a token or an access file, every request must carry a token. Otherwise the server
//! listens only on a loopback address. It then accepts requests from the programs of its own user, but rejects requests that a web
//! page makes through a local browser (cross-site request forgery and DNS rebinding).

use core::net::SocketAddr;

use axum::http::{HeaderMap, Method, StatusCode, header};
use kv_common::access::{Access, Caller};
use kv_common::forward::RULES_REQUIRED;
use kv_common::guard::{
    ASK_BY_ADDRESS, CHECK_NEEDS_TOKEN, CONSUL_TOKEN, OTHER_SITE_ASKS, Password, TEAM_CHECK,
    fits_header, is_asked_by_address, is_cross_site, is_forwarded_from_afar, request_secret,
};
use kv_common::http_error::HttpError;
use kv_common::refusal_code::RefusalCode;
use thiserror::Error;

/// Token that clients must send. Only its hash is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessToken(pub(super) Password);

/// Error for a token that cannot be sent in an HTTP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "a token is made of ASCII letters, digits and signs without blanks, such as `openssl rand -hex 32` prints"
)]
pub struct InvalidToken;

impl AccessToken {
    /// Checks and hashes a token.
    ///
    /// # Errors
    ///
    /// [`InvalidToken`]
    pub fn new(text: &str) -> Result<Self, InvalidToken> {
        fits_header(text).then(|| Self(Password::new(text.as_bytes()))).ok_or(InvalidToken)
    }
}

/// Reason why a request is denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AccessDenied {
    pub(super) why: &'static str,
    /// Set if the request carried a token, but the wrong one.
    pub(super) has_wrong_token: bool,
    code: Option<RefusalCode>,
}

impl From<&'static str> for AccessDenied {
    fn from(why: &'static str) -> Self {
        Self { why, has_wrong_token: false, code: None }
    }
}

impl From<AccessDenied> for HttpError {
    fn from(denied: AccessDenied) -> Self {
        Self::new(StatusCode::FORBIDDEN, denied.why).with_refusal_code(denied.code)
    }
}

/// Authenticates a request, and returns the client's identity. `addr` is the remote address of the TCP connection.
pub(super) fn check(
    access: &Access,
    token: Option<&AccessToken>,
    method: &Method,
    headers: &HeaderMap,
    addr: Option<SocketAddr>,
) -> Result<Caller, AccessDenied> {
    let refused = |why: &'static str| Err(why.into());
    if token.is_none() && !access.has_rules() {
        if headers.get(header::HOST).is_some_and(|host| host == RULES_REQUIRED) {
            let why = "Permission denied: the request was forwarded for a named token, but this cell has no rules and \
                       answers only local clients that ask by its address: start its servers with --access-file";
            return Err(AccessDenied {
                why,
                has_wrong_token: false,
                code: Some(RefusalCode::UnknownToken),
            });
        }
        if headers.contains_key(TEAM_CHECK) {
            return refused(CHECK_NEEDS_TOKEN);
        }
        if !is_asked_by_address(headers) {
            return refused(ASK_BY_ADDRESS);
        }
        if is_cross_site(headers) {
            return refused(OTHER_SITE_ASKS);
        }
        return Ok(access.admit_anonymous(addr));
    }
    // Once a user has entered the token as a Basic password, the browser also attaches it to requests that other sites
    // trigger. We therefore accept a Basic password only for `GET` requests that are not cross-site.
    let is_safe_read = method == Method::GET && !is_cross_site(headers);
    let Some(secret) = request_secret(headers, is_safe_read) else {
        return refused(
            "Permission denied: this server requires its token. Give kv-demo --token-file FILE or KV_DEMO_HTTP_TOKEN, and \
             Consul's clients CONSUL_HTTP_TOKEN. Other clients send X-Consul-Token or Authorization: Bearer",
        );
    };
    let why = if access.has_rules() {
        "Permission denied: this is not the token of this server, nor a token in its access file"
    } else {
        "Permission denied: this is not the token of this server"
    };
    let caller = access.authenticate(token.map(|token| &token.0), &secret, addr);
    caller.ok_or(AccessDenied { why, has_wrong_token: true, code: Some(RefusalCode::UnknownToken) })
}

/// Refuses a client without a token whose request a proxy or a node has forwarded from another machine.
///
/// Such a client may use the keys and locks of a server without a token, but must not operate that server.
pub(super) fn require_local(has_token: bool, headers: &HeaderMap) -> Result<(), AccessDenied> {
    if has_token || !is_forwarded_from_afar(headers) {
        return Ok(());
    }
    let why = "Permission denied: a server without a token accepts this request only from its own host, and not through \
               a proxy: run the command there, or start the server with --http-token-file";
    Err(why.into())
}

/// Returns the headers that identify the client, to be copied into a forwarded request.
pub(super) fn credentials(headers: &HeaderMap) -> HeaderMap {
    let kept = [CONSUL_TOKEN, header::AUTHORIZATION];
    kept.into_iter().filter_map(|name| Some((name.clone(), headers.get(name)?.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn check_get(token: Option<&str>, pairs: &[(&'static str, &str)]) -> Result<(), String> {
        check_request(&Method::GET, token, pairs)
    }

    fn check_request(
        method: &Method,
        token: Option<&str>,
        pairs: &[(&'static str, &str)],
    ) -> Result<(), String> {
        let token = token.map(|token| AccessToken::new(token).unwrap());
        let header = |&(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let headers = pairs.iter().map(header).collect();
        let checked = check(&Access::default(), token.as_ref(), method, &headers, None);
        checked.map(drop).map_err(|denied| denied.why.to_owned())
    }

    #[test]
    fn with_a_token_only_requests_that_carry_it_are_allowed() {
        let s3cret =
            |name, value| check_get(Some("s3cret"), &[(name, value), ("host", "any.example")]);
        assert_eq!(s3cret("x-consul-token", "s3cret"), Ok(()));
        assert_eq!(s3cret("authorization", "Bearer s3cret"), Ok(()));
        assert!(s3cret("x-consul-token", "s3cre").unwrap_err().contains("not the token"));
        assert!(s3cret("authorization", "Basic s3cret").unwrap_err().contains("X-Consul-Token"));
        // Basic credentials for `me:s3cret`. A browser would also attach them to cross-site requests.
        let reader = [("host", "192.0.2.1:8500"), ("authorization", "Basic bWU6czNjcmV0")];
        assert_eq!(check_get(Some("s3cret"), &reader), Ok(()));
        assert!(check_request(&Method::PUT, Some("s3cret"), &reader).is_err());
        assert!(
            check_get(
                Some("s3cret"),
                &[&reader[..], &[("origin", "http://evil.example")]].concat()
            )
            .is_err()
        );
        assert!(
            check_get(Some("s3cret"), &[("host", "localhost")]).is_err(),
            "also from this machine"
        );
    }

    #[test]
    fn without_a_token_local_programs_are_allowed_and_web_pages_are_not() {
        for host in ["127.0.0.1:8500", "localhost", "[::1]:8500", "LocalHost:1"] {
            assert_eq!(check_get(None, &[("host", host)]), Ok(()), "{host}");
            let reader = [("host", host), ("sec-fetch-site", "none")];
            assert_eq!(check_get(None, &reader), Ok(()));
            let page = [("host", host), ("sec-fetch-site", "cross-site")];
            assert!(check_get(None, &page).unwrap_err().contains("another site"));
        }
        for host in ["example.org:8500", "127.0.0.1.example.org", ""] {
            assert!(
                check_get(None, &[("host", host)]).unwrap_err().contains("localhost"),
                "{host}"
            );
        }
        assert_eq!(check_get(None, &[]), Ok(()), "HTTP/1.0 needs no host");
    }

    #[test]
    fn a_token_must_fit_in_a_header() {
        for invalid in ["", "two words", "geh\u{e9}im", "line\n"] {
            assert_eq!(AccessToken::new(invalid), Err(InvalidToken), "{invalid:?}");
        }
    }
}
