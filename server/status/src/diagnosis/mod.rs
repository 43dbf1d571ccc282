//! The judgement of a node or of a cell's server. `kv-demo doctor` and the status page both show this judgement.
//!
//! [`diagnose`] is a pure function of the [`Evidence`]. `doctor` collects the evidence through the HTTP API, so that it
//! can also examine the previous release. The page asks its server for `/status?findings`, and the server collects the
//! evidence from its own state.
//!
//! A finding must describe the present. A counter only says that something has happened since the start, and is no
//! reason for a finding.
//!
//! | module | job |
//! |---|---|
//! | `evidence` | the data on which all findings rest |
//! | `labels` | parses the labels of metrics |
//! | `servers` | parses a cell's list of servers |
//! | `host` | findings about the machine: disk, files and clock |
//! | `gossip` | findings about members, seeds and firewalls |
//! | `route` | the route of broadcasts, and neighbours that do not exist |
//! | `cell` | findings about a cell: leader, quorum and sick servers |
//! | `services` | notes about failing services and checks |

mod cell;
mod evidence;
mod gossip;
mod host;
mod labels;
mod route;
mod servers;
mod services;

pub use evidence::{CellEvidenceError, Evidence, is_loopback};
pub use route::RouteEvidence;
pub use servers::CellReport;
pub use services::FailingCheck;

use crate::membership::problems::{Problem, Problems};

/// The words after which a node names the members or seeds that it awaits. The fix follows after the last colon.
pub const WAITS_FOR: &str = "the node waits for ";
/// The reason why a node without seeds is not ready in its first seconds. That wait ends by itself.
pub const MAY_BE_KNOWN: &str = "the node is waiting for members that may know it";
/// The start of a warning in which a node names the nodes that it has lost. The fix follows after the last colon.
pub const ALONE_AFTER_LOSING: &str = "the node is alone after losing ";
/// The problem of a node that denies acknowledged keys, because they did not fit.
pub const LACKS_REFUSED_KEYS: &str =
    "the store lacks keys of other nodes, because it or the store that it has loaded was full";
/// The fix for [`LACKS_REFUSED_KEYS`].
pub const REFUSED_KEYS_FIX: &str = "delete keys, and the missing ones then arrive. If the nodes that had them are gone for good, \
    run `kv-demo forget NAME` for each dead node at every node with this warning, starting with the one that was full";
/// The words with which a node refuses to forward a request to a server in `--cell`.
pub const OTHER_CELL: &str = "it belongs to another cell than the one that this node uses. List the servers of only one \
     cell in --cell, and restart the node";

/// Maximum number of members named in a finding.
const NAMED_MAX: usize = 5;
/// Percentage of a memory limit above which a note warns. The alerts in `deploy/` use the same value.
const NEARLY_FULL_PERCENT: u64 = 90;

/// Returns the present faults, each with its fix. The notes come last.
#[must_use]
pub fn diagnose(evidence: &Evidence) -> Vec<Problem> {
    let mut found = host::findings(evidence);
    found.extend(wait_finding(evidence));
    let Problems { cell, election } = Problems::of(&evidence.view);
    found.extend(election);
    // Gossip and Raft both know of a sick disk.
    for finding in cell::findings(evidence, cell).into_iter().chain(gossip::findings(evidence)) {
        if !found.contains(&finding) {
            found.push(finding);
        }
    }
    found.extend(evidence.route.neighbor_finding());
    // Most faults also keep the server from being ready, and their findings say more.
    if found.is_empty()
        && let Some(why) = &evidence.unready
    {
        let is_note = why == MAY_BE_KNOWN;
        found.push(Problem { is_note, ..Problem::new(why, "wait a moment, then ask again") });
    }
    // Health checks rely on the exit code of `doctor`. They must not restart every node when one application fails or
    // stores too much.
    let notes = services::notes(evidence).into_iter();
    let notes = notes.chain(host::store_note(evidence)).chain(host::tombstone_note(evidence));
    let notes = notes.chain(cell::redis_notes(evidence)).chain(cell::tags_note(&evidence.view));
    let notes = notes.chain(gossip::route_notes(evidence)).chain(gossip::unmet_note(evidence));
    let notes = notes.chain(isolation_note(evidence)).chain(gossip::address_note(evidence));
    let notes = notes.chain(gossip::tunnel_note(evidence)).chain(gossip::no_seeds_note(evidence));
    // A cell of one server is healthy if its seed is its own public address.
    let notes =
        notes.chain(evidence.is_server.then(|| gossip::still_alone_finding(evidence)).flatten());
    found.extend(notes.map(|note| Problem { is_note: true, ..note }));
    found
}

/// Reports the members that the node awaits. Only the node knows them, so no other finding can stand in for this one.
fn wait_finding(evidence: &Evidence) -> Option<Problem> {
    let mut lines = evidence.unready.iter().chain(&evidence.warnings);
    let (awaited, fix) =
        lines.find_map(|line| Some(line.split_once(WAITS_FOR)?.1))?.rsplit_once(": ")?;
    Some(Problem::new(format!("the node waits for {awaited}"), fix))
}

/// Repeats the warning of a node that may be cut off. This is only a note, because the last survivor looks the same.
fn isolation_note(evidence: &Evidence) -> Option<Problem> {
    let rest = evidence.warnings.iter().find_map(|line| line.strip_prefix(ALONE_AFTER_LOSING))?;
    let (lost, fix) = rest.rsplit_once(": ")?;
    Some(Problem::new(format!("the node is alone after losing {lost}"), fix))
}

const fn is_nearly_full(bytes: u64, bytes_max: u64) -> bool {
    bytes_max > 0 && bytes > bytes_max / 100 * NEARLY_FULL_PERCENT
}

/// Joins names into a list for a sentence, and shortens a long list.
#[must_use]
pub fn enumerate(names: &[&str]) -> String {
    let mut shown: Vec<String> = names.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    if names.len() > NAMED_MAX {
        shown.push(format!("{} more", names.len() - NAMED_MAX));
    }
    match shown.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests;
