//! Paths of Consul's API. The guard and the handlers split them alike, so the name that is checked is the name that is
//! used.

use axum::http::StatusCode;
use percent_encoding::percent_decode_str;
use rumormill_host::http_error::HttpError;
use rumormill_host::refusal_code::RefusalCode;

/// Splits the path below `/v1` into its decoded segments. A name or ID at its end is one segment, even if it has slashes:
/// most clients do not escape them.
pub(super) fn segments(path: &str) -> Vec<String> {
    let (mut segments, mut rest) = (Vec::new(), path.strip_prefix("/v1").unwrap_or(path));
    while !rest.is_empty() {
        let (segment, after) = rest.split_once('/').unwrap_or((rest, ""));
        let (segment, after) = if is_id_next(&segments, segment) {
            (rest.trim_end_matches('/'), "")
        } else {
            (segment, after)
        };
        segments.extend(Some(segment).filter(|it| !it.is_empty()));
        rest = after;
    }
    segments.into_iter().map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned()).collect()
}

/// Whether `next` begins the name or ID of a route that starts with `before`.
fn is_id_next(before: &[&str], next: &str) -> bool {
    match before {
        ["agent", "service"] => !matches!(next, "register" | "deregister" | "maintenance"),
        ["catalog" | "health", _]
        | ["agent", "service" | "check", _]
        | ["agent", "health", "service", _] => true,
        _ => false,
    }
}

/// Returns the error for a path below `/v1` that is no route.
pub(super) fn not_found() -> HttpError {
    let why = "this node does not answer that: docs/how-to/services.md lists what it does, and the method of each request";
    HttpError::new(StatusCode::NOT_FOUND, why).with_refusal_code(RefusalCode::NoNodeRoute)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_may_have_slashes_in_every_route() {
        for route in [
            "agent/service",
            "agent/service/deregister",
            "agent/service/maintenance",
            "agent/check/deregister",
            "agent/check/pass",
            "agent/check/update",
            "agent/health/service/id",
            "agent/health/service/name",
            "catalog/service",
            "catalog/node",
            "catalog/node-services",
            "health/service",
            "health/checks",
            "health/node",
        ] {
            for (written, id) in
                [("a/b", "a/b"), ("a%2Fb%2F", "a/b/"), ("/a//b", "/a//b"), ("a/", "a")]
            {
                let expected: Vec<_> = route.split('/').chain([id]).collect();
                assert_eq!(segments(&format!("/v1/{route}/{written}")), expected);
            }
        }
        assert_eq!(segments("/v1//agent/service/register/"), ["agent", "service", "register"]);
    }
}
