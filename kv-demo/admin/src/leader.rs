//! `kv-demo leader`: asks a running node for the leader.

use std::io::{self, Write};

use kv_status::answers::{BasisView, KnownLeader, LeaderQuery, LeaderView};
use kv_terminal::terminal::{escape, escape_json};

use crate::client::{NodeClient, RequestError};
use crate::members::{MembersFormat, format_duration};

/// Prints the leader.
///
/// # Errors
///
/// [`RequestError`]; also if the node takes no part in the requested election.
pub fn print(
    client: &NodeClient,
    query: &LeaderQuery,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    Ok(print_view(&client.leader(query, None)?, format, out)?)
}

/// Prints the leader, and again after each change, until the node stops.
///
/// # Errors
///
/// [`RequestError`]; also when the node stops.
pub fn watch(
    client: &NodeClient,
    query: &LeaderQuery,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    let mut view = client.leader(query, None)?;
    loop {
        print_view(&view, format, out)?;
        out.flush()?;
        let known = KnownLeader::from(&view);
        while !view.is_other_than(&known) {
            view = client.leader(query, Some(&known))?;
        }
    }
}

fn print_view(view: &LeaderView, format: MembersFormat, out: &mut impl Write) -> io::Result<()> {
    match format {
        MembersFormat::Json => writeln!(out, "{}", escape_json(&serde_json::to_string(view)?)),
        MembersFormat::Table => writeln!(out, "{}", sentence(view)),
    }
}

fn sentence(view: &LeaderView) -> String {
    let by = view.algorithm.name();
    let Some(leader) = &view.leader else {
        return format!("no leader, by {by}: an election is in progress, or there is no quorum");
    };
    let (leader, time) = (escape(leader), format_duration(view.since_ms.unwrap_or_default()));
    let worth = match view.basis {
        Some(BasisView::Quorum { epoch }) => format!("a majority agreed on epoch {epoch}"),
        _ => "a hint, others may see another leader".to_owned(),
    };
    format!("{leader} has led for {time}, by {by}: {worth}")
}

#[cfg(test)]
mod tests {
    use rumormill_group::election::Algorithm;

    use super::*;

    #[test]
    fn the_leader_is_printed_with_its_guarantee() {
        let mut view = LeaderView {
            node: "a".to_owned(),
            leader: Some("\u{1b}b".to_owned()),
            algorithm: Algorithm::Votes,
            basis: Some(BasisView::Quorum { epoch: 7 }),
            since_ms: Some(61_000),
        };
        let agreed = r"\u{1b}b has led for 61 s, by votes: a majority agreed on epoch 7";
        assert_eq!(sentence(&view), agreed);
        (view.algorithm, view.basis) = (Algorithm::Highest, Some(BasisView::Hint { view: 3 }));
        assert!(sentence(&view).ends_with("by highest: a hint, others may see another leader"));
        view.leader = None;
        assert!(sentence(&view).starts_with("no leader, by highest: "));
    }

    #[test]
    fn json_names_the_basis() {
        let text = serde_json::to_string(&BasisView::Quorum { epoch: 7 }).unwrap();
        assert_eq!(text, r#"{"quorum":{"epoch":7}}"#);
    }
}
