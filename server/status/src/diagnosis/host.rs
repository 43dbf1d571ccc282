//! Findings about the machine on which a node or a cell's server runs.

use super::evidence::Evidence;
use super::{LACKS_REFUSED_KEYS, NEARLY_FULL_PERCENT, REFUSED_KEYS_FIX, enumerate, is_nearly_full};
use crate::answers::HostFault;
use crate::membership::problems::Problem;

/// Maximum clock skew against most other members, in milliseconds.
const CLOCK_OFF_MAX_MS: u64 = 500;

pub(super) fn findings(evidence: &Evidence) -> Vec<Problem> {
    let mut found = Vec::new();
    let fix = "correct the file, and it counts within seconds";
    found.extend(evidence.file_errors.iter().map(|error| Problem::new(error, fix)));
    let fault = evidence.unready.as_deref().and_then(HostFault::named);
    // Nodes and servers use these words when a restart would not find their writes. The fix follows after a colon.
    let words = ["been deleted or replaced", "been overwritten"];
    let loss = evidence.unready.as_deref().filter(|why| words.iter().any(|it| why.contains(it)));
    let fault = fault.or_else(|| loss?.split_once(": "));
    found.extend(fault.map(|(what, fix)| Problem::new(what, fix)));
    if evidence.figure("access_file_failing") > 0 {
        let what = "the access file was rejected, so the previous tokens stay in force, even revoked tokens";
        let fix = "correct the --access-file: the log names the mistake and its line";
        found.push(Problem::new(what, fix));
    }
    if evidence.figure("tls_certificates_expiring") > 0 {
        let has_expired =
            evidence.figure("tls_expiry_timestamp_seconds") <= evidence.now_ms / 1_000;
        let what = if has_expired {
            "a TLS certificate has expired"
        } else {
            "a TLS certificate expires soon"
        };
        found.push(Problem::new(what, "renew the file that the log names, which needs no restart"));
    }
    if evidence.figure("kv_refused_keys") > 0 {
        found.push(Problem::new(LACKS_REFUSED_KEYS, REFUSED_KEYS_FIX));
    }
    let off = evidence.figure("kv_clock_off_ms");
    if off > CLOCK_OFF_MAX_MS {
        let what = format!("clock skew: this clock differs by {off} ms from most others");
        found
            .push(Problem::new(what, "set it, and keep it right with chrony or systemd-timesyncd"));
    }
    found
}

pub(super) fn store_note(evidence: &Evidence) -> Option<Problem> {
    let what = format!("the nodes' store is above {NEARLY_FULL_PERCENT} % of its limit");
    is_nearly_full(evidence.store_bytes, evidence.store_bytes_max)
        .then(|| Problem::new(what, "delete keys before the store rejects writes"))
}

/// Notes the failed nodes whose return could undo deletes. A short covered time alone is no reason for a note.
pub(super) fn tombstone_note(evidence: &Evidence) -> Option<Problem> {
    let names: Vec<_> = evidence.absent_too_long.iter().map(String::as_str).collect();
    let has = match names.len() {
        0 => return None,
        1 => "has",
        _ => "have",
    };
    let what = format!(
        "{} {has} been absent for longer than the tombstones cover ({} s), so deleted keys may return",
        enumerate(&names),
        evidence.figure("kv_tombstones_cover_seconds")
    );
    let fix = "if deletes matter more than the writes of an absent node, start that node with an empty store; \
        to cover longer absences, raise --tombstone-time or --tombstone-memory";
    Some(Problem::new(what, fix))
}
