//! Watches the members of a running node, prints their changes and runs a command for them.
//!
//! The node numbers its changes and stores the latest. If a command takes too long, some changes may be gone,
//! which shows as a gap in the numbers. The missing events are then derived from the current list of members.

mod handler;
mod tracker;

use std::io::{self, Write};

pub use handler::{Handler, TIME_LIMIT};
use kv_config::tag::Tag;
use kv_status::answers::{Change, ChangeKind, MembersView};
use kv_terminal::terminal::{escape_json, tell};

use crate::client::{NodeClient, RequestError};
use crate::members::{MembersFormat, format_change};
use tracker::{MemberEvent, MemberTracker};

/// Watches membership changes, and optionally runs a command for them.
#[derive(Debug, Default)]
pub struct Watch {
    /// Tags by which members are filtered. A member counts if it has all of them, or had when last seen.
    pub tags: Vec<Tag>,
    /// Format in which changes are printed.
    pub format: MembersFormat,
    /// Command that is run for changes.
    pub handler: Option<Handler>,
}

impl Watch {
    /// Prints each change from now on, until the node stops. The handler first gets an event for each current
    /// member.
    ///
    /// # Errors
    ///
    /// [`RequestError`]; also when the node stops.
    pub fn run(&self, client: &NodeClient, out: &mut impl Write) -> Result<(), RequestError> {
        self.follow(client, &client.members()?, out)
    }

    /// Like [`run`](Self::run), but continues from a list of members that was already fetched.
    pub(crate) fn follow(
        &self,
        client: &NodeClient,
        view: &MembersView,
        out: &mut impl Write,
    ) -> Result<(), RequestError> {
        let mut known = MemberTracker::new(&view.node, &self.tags);
        let mut after = view.last_change;
        let there = known.replace_all(view);
        self.handle(&known, &there);
        loop {
            let changes = client.changes(after)?;
            let mut happened = Vec::new();
            for change in &changes {
                if known.matches_filter(change) {
                    self.print(change, out)?;
                }
                happened.extend(known.apply(change));
            }
            match find_gap(after, &changes) {
                None => after = changes.last().map_or(after, |change| change.number),
                Some(why) => {
                    tell(format!("kv-demo: {why}: reading the list of members again"));
                    let view = client.members()?;
                    after = view.last_change;
                    happened.extend(known.replace_all(&view));
                }
            }
            self.handle(&known, &happened);
        }
    }

    fn print(&self, change: &Change, out: &mut impl Write) -> io::Result<()> {
        match self.format {
            MembersFormat::Table => writeln!(out, "{}", format_change(change))?,
            MembersFormat::Json => {
                writeln!(out, "{}", escape_json(&serde_json::to_string(change)?))?;
            }
        }
        out.flush()
    }

    /// Runs the handler once for consecutive events of the same kind.
    fn handle(&self, known: &MemberTracker, happened: &[MemberEvent]) {
        let Some(handler) = &self.handler else { return };
        for alike in happened.chunk_by(|one, next| one.event == next.event) {
            handler.run(known.watched_node(), alike);
        }
    }
}

/// Detects missing changes between number `after` and `changes`, and returns the reason.
fn find_gap(after: u64, changes: &[Change]) -> Option<String> {
    let first = changes.first()?.number;
    if first <= after {
        return Some("the node has restarted".to_owned());
    }
    if first > after + 1 {
        return Some(format!("{} changes were dropped", first - after - 1));
    }
    let resync = changes.iter().find(|change| change.what == ChangeKind::Resync)?;
    Some(format!("in the node, {}", resync.cause))
}

#[cfg(test)]
mod tests {
    use super::tracker::tests::change;
    use super::*;

    #[test]
    fn a_gap_in_the_numbers_is_detected() {
        let changes = |numbers: &[u64]| -> Vec<Change> {
            numbers.iter().map(|&number| change(number, ChangeKind::Joined, "b", "")).collect()
        };
        assert_eq!(find_gap(4, &[]), None);
        assert_eq!(find_gap(4, &changes(&[5, 6])), None);
        assert_eq!(find_gap(4, &changes(&[8])).unwrap(), "3 changes were dropped");
        assert_eq!(find_gap(4, &changes(&[1, 2])).unwrap(), "the node has restarted");
        let resync = [change(5, ChangeKind::Resync, "a", "")];
        assert!(find_gap(4, &resync).is_some());
    }
}
