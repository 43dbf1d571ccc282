//! Consul's ways of sending a token, reduced to one before any route sees the request.

use axum::http::{HeaderValue, Request};

use crate::guard::CONSUL_TOKEN;
use crate::query::{QueryParams, replace_param};

/// Query parameter in which older clients of Consul send the token.
const PARAM: &str = "token";

/// Moves `?token=` of Consul's routes into Consul's header, and removes that header if it is empty.
///
/// The token thus appears in no URL that is forwarded or quoted. As in Consul, the parameter wins over the headers. Some
/// clients send an empty header when they have no token of their own, and that header must not hide a bearer token.
pub(super) fn normalize<B>(request: &mut Request<B>) {
    if request.headers().get(CONSUL_TOKEN).is_some_and(HeaderValue::is_empty) {
        request.headers_mut().remove(CONSUL_TOKEN);
    }
    let params = QueryParams::pick(request.uri().query(), &[PARAM]);
    if !params.has(PARAM) || !request.uri().path().starts_with("/v1/") {
        return;
    }
    let token = params.all(PARAM).find(|token| !token.is_empty());
    if let Some(token) = token.and_then(|token| HeaderValue::from_bytes(token).ok()) {
        request.headers_mut().insert(CONSUL_TOKEN, token);
    }
    *request.uri_mut() = replace_param(request.uri(), PARAM, None);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_leaves_the_url() {
        for (before, after, token) in [
            ("/v1/kv/a?raw&token=s%33&cas=1", "/v1/kv/a?raw&cas=1", Some("s3")),
            ("/v1/kv/a?t%6fken=s3&token=", "/v1/kv/a", Some("s3")),
            ("/v1/kv/a?token=&fencing-token=1", "/v1/kv/a?fencing-token=1", None),
            ("/kv/a?token=s3", "/kv/a?token=s3", None),
        ] {
            let mut request = Request::get(before).header(CONSUL_TOKEN, "").body(()).unwrap();
            normalize(&mut request);
            assert_eq!(request.uri(), after);
            assert_eq!(request.headers().get(CONSUL_TOKEN).map(|it| it.to_str().unwrap()), token);
        }
    }
}
