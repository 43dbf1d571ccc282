//! Recognises a node or a cell's server that is too old for this program.
//!
//! The commands support servers of this release and of the previous one. They do not refuse an older server in advance,
//! because most requests still work there.

use kv_basics::refusal_code::RefusalCode;
use kv_config::SeedAddr;

use super::NodeClient;
use super::raw::RawResponse;
use crate::routing::LOOKUP_TIMEOUT;

const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");
/// The last release. The numbers alone do not show which release came before a new series, so `.ci/begin-release` sets this.
const PREVIOUS_RELEASE: &str = "0.2.0";

impl NodeClient {
    /// Explains a response by the server's age, if the server lacks the requested route and is too old.
    pub(super) fn explain_missing_route(&self, response: &RawResponse) -> Option<String> {
        if !response.is_refusal(RefusalCode::NoCellRoute)
            && !response.is_refusal(RefusalCode::NoNodeRoute)
        {
            return None;
        }
        let metrics =
            Self::with_timeout(self.addr.clone(), LOOKUP_TIMEOUT).get_raw("metrics").ok()?;
        explain_old_release(&self.addr, &metrics.text)
    }
}

/// Says that the server at `addr` is too old, if its metrics show a release before the previous one.
pub(crate) fn explain_old_release(addr: &SeedAddr, metrics: &str) -> Option<String> {
    let release = find_old_release(metrics, PREVIOUS_RELEASE)?;
    Some(format!(
        "the server at {addr} runs release {release}, which is too old for this command of release {OWN_VERSION}: use \
         the server's own program, or upgrade the server one release at a time"
    ))
}

/// Returns the release that the metrics show, if that release is older than `previous`.
fn find_old_release<'a>(metrics: &'a str, previous: &str) -> Option<&'a str> {
    let (_, labels) = metrics.split_once("rumormill_build_info{version=\"")?;
    let (version, _) = labels.split_once('"')?;
    (parse_version(version)? < parse_version(previous)?).then_some(version)
}

/// Parses a version such as `0.2.0` into its numbers.
fn parse_version(version: &str) -> Option<Vec<u32>> {
    version.split('.').map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    fn build_info(version: &str) -> String {
        format!("rumormill_build_info{{version=\"{version}\"}} 1\n")
    }

    /// Starts a server that has these metrics and no other route, and returns a client for it.
    fn serve_only_metrics(metrics: String) -> NodeClient {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = NodeClient::new(listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                let (status, body) = if head.starts_with("GET /metrics") {
                    ("200 OK", metrics.as_str())
                } else {
                    ("404 Not Found\r\nrumormill-refusal: no-cell-route", "this is not a route\n")
                };
                let _ = write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{body}");
            }
        });
        client
    }

    #[test]
    fn only_releases_before_the_previous_one_are_too_old() {
        assert_eq!(find_old_release(&build_info("0.1.9"), "0.1.10"), Some("0.1.9"));
        assert_eq!(find_old_release(&build_info("0.1.9"), "0.2.0"), Some("0.1.9"));
        for version in ["0.1.10", "0.1.11", "0.1.13", "0.2.0", "unknown"] {
            assert_eq!(find_old_release(&build_info(version), "0.1.10"), None, "{version}");
        }
        assert_eq!(find_old_release("permission denied\n", "0.1.11"), None);
    }

    #[test]
    fn commands_blame_a_missing_route_on_the_release_only_if_it_is_too_old() {
        for (metrics, expected) in [
            (build_info("0.1.5"), "0.1.5, which is too old"),
            (build_info(PREVIOUS_RELEASE), "is not a route"),
            (build_info(OWN_VERSION), "is not a route"),
        ] {
            let client = serve_only_metrics(metrics);
            let doctor =
                crate::doctor::run(&client, crate::members::MembersFormat::Table, &mut Vec::new());
            for error in [client.members().err(), client.keys().err(), doctor.err()] {
                let text = error.unwrap().to_string();
                assert!(text.contains(expected), "{text}");
            }
        }
    }
}
