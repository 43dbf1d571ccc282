//! `kv-demo members` and `kv-demo rtt`.

use std::io::{self, Write};

use clap::ValueEnum;
use kv_config::tag::{Tag, format_tags, has_tags};
use kv_status::answers::{
    BasisView, Change, LeaderView, MemberView, MembersBody, MembersView, RttView,
};
use kv_terminal::table::{Column, Sheet, width};
use kv_terminal::terminal::{escape, escape_json, notify_if_slow};

use crate::client::{NodeClient, RequestError};
use crate::watch::Watch;

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum MembersFormat {
    /// Text for people.
    #[default]
    #[value(alias = "text")]
    Table,
    /// JSON for programs: one object, or one per change.
    Json,
}

/// Prints JSON in one line.
pub(crate) fn print_json(value: &serde_json::Value, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "{}", escape_json(&value.to_string()))
}

/// Prints the members that have all of `tags`.
pub fn print(
    client: &NodeClient,
    tags: &[Tag],
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    let waits = notify_if_slow(format!("waiting for {} to answer", client.url("")));
    let body = client.members_body()?;
    drop(waits);
    Ok(print_view(body, tags, format, out)?)
}

fn print_view(
    mut body: MembersBody,
    tags: &[Tag],
    format: MembersFormat,
    out: &mut impl Write,
) -> io::Result<()> {
    let view = &mut body.view;
    let suspects = view.members.iter().filter(|member| member.state == "suspect").count();
    if format == MembersFormat::Table && elected_leader(view).is_none() {
        view.leader = None;
    }
    view.members.retain(|member| has_tags(&member.tags, tags));
    body.excluded.retain(|name, _| view.members.iter().any(|member| member.name == *name));
    match format {
        MembersFormat::Json => {
            writeln!(out, "{}", escape_json(&serde_json::to_string_pretty(&body)?))
        }
        MembersFormat::Table => {
            writeln!(out, "{}", table(&body.view, suspects, width()))?;
            for (name, exclusion) in &body.excluded {
                let (name, cause) = (escape(name), escape(&exclusion.cause));
                let since = format_duration(exclusion.since_ms);
                writeln!(
                    out,
                    "{name} has been excluded from the steady view for {since}: {cause}"
                )?;
            }
            Ok(())
        }
    }
}

/// Prints the round-trip time between two members. The first defaults to the queried node.
///
/// # Errors
///
/// [`RequestError`]; also if the coordinates of one of the members are unknown.
pub fn print_rtt(
    client: &NodeClient,
    (from, to): (Option<&str>, &str),
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    let view = client.rtt(from, to)?;
    match format {
        MembersFormat::Json => {
            let text = serde_json::to_string(&view).map_err(io::Error::from)?;
            writeln!(out, "{}", escape_json(&text))?;
        }
        MembersFormat::Table => writeln!(out, "{}", rtt_line(&view))?,
    }
    Ok(())
}

fn rtt_line(view: &RttView) -> String {
    let millis = |micros: u64| format!("{}.{:03} ms", micros / 1_000, micros % 1_000);
    let estimated = millis(view.estimated_us);
    let measured = view.measured_us.map(|micros| format!(", {} measured", millis(micros)));
    let (from, to) = (escape(&view.from), escape(&view.to));
    format!("{from} and {to}: {estimated} by their coordinates{}", measured.unwrap_or_default())
}

/// Prints the members that have all of `tags`, then each change with its cause, until the node stops.
///
/// # Errors
///
/// [`RequestError`]; also when the node stops.
pub fn watch(
    client: &NodeClient,
    tags: Vec<Tag>,
    format: MembersFormat,
    out: &mut impl Write,
) -> Result<(), RequestError> {
    let body = client.members_body()?;
    print_view(body.clone(), &tags, format, out)?;
    Watch { tags, format, handler: None }.follow(client, &body.view, out)
}

/// Columns of the table. A column with only normal values is left out.
const COLUMNS: [Column; 8] = [
    Column { blanks: 0, ..Column::words("member") },
    Column::words("state"),
    Column::new("for", 2),
    Column::words("address"),
    Column::words("reached by").unless("datagrams and streams"),
    Column::words("speaks").unless("rumormill"),
    Column::words("tags").unless(""),
    Column::new("incarnation", 2),
];

/// Returns the leader to show. A node reports the highest name as a hint even if nobody has started an election, and
/// that member would be mistaken for Raft's leader.
pub(crate) fn elected_leader(view: &MembersView) -> Option<&LeaderView> {
    let takes_part =
        view.members.iter().any(|it| it.name == view.node && it.tags.contains_key("election"));
    view.leader.as_ref().filter(|leader| takes_part || leader.epoch().is_some())
}

fn cells(member: &MemberView, view: &MembersView) -> Vec<String> {
    let own = if member.name == view.node { " (asked)" } else { "" };
    let lead = view.leader.as_ref().filter(|it| it.leader.as_ref() == Some(&member.name));
    let leads = match lead.and_then(|lead| lead.basis) {
        Some(BasisView::Quorum { .. }) => " (leads)",
        Some(BasisView::Hint { .. }) => " (may lead)",
        None => "",
    };
    let tags = kv_status::member_role::user_tags(&member.tags);
    vec![
        format!("{}{own}{leads}", escape(&member.name)),
        member.state.clone(),
        format_duration(member.since_ms),
        // Many members are named after their address.
        if member.addr == member.name { String::new() } else { member.addr.clone() },
        member.reach.clone(),
        if member.rumormill { "rumormill" } else { "memberlist" }.to_owned(),
        escape(&format_tags(&tags)).into_owned(),
        member.incarnation.to_string(),
    ]
}

fn table(view: &MembersView, suspects: usize, width: usize) -> String {
    let rows = view.members.iter().map(|member| cells(member, view)).collect();
    let mut sheet = Sheet::new(&COLUMNS, rows);
    sheet.drop_normal();
    if !sheet.fits(width) {
        // The incarnation only helps to examine contradicting reports of a failure, and is in the JSON output.
        sheet.drop_last();
    }
    let table = sheet.to_text(width);
    let seeds = match view.seeds_waiting {
        0 => String::new(),
        waiting => format!(", {waiting} seed(s) not reached yet"),
    };
    let health = view.health;
    let conflicts = view.conflicts.iter();
    let conflicts = conflicts.map(|(name, why)| (escape(name), escape(why)));
    let conflicts: String =
        conflicts.map(|(name, why)| format!("\ntwo nodes are called {name}: {why}")).collect();
    let live = view.live.saturating_sub(suspects);
    let suspects = if suspects == 0 { String::new() } else { format!(", {suspects} suspect") };
    format!("{table}\n{live} live{suspects}{seeds}; health {health} (0 is good){conflicts}")
}

pub(crate) fn format_change(change: &Change) -> String {
    let (time, what) = (format_time(change.at_ms), change.what.name());
    format!("{time}  {what:<12} {:<22} {}", escape(&change.member), escape(&change.cause))
}

/// Formats the time of day in UTC.
fn format_time(at_ms: u64) -> String {
    let (seconds, millis) = (at_ms / 1_000 % 86_400, at_ms % 1_000);
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    format!("{hours:02}:{minutes:02}:{:02}.{millis:03}Z", seconds % 60)
}

pub(crate) fn format_duration(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}

#[cfg(test)]
mod tests {
    use kv_config::SeedAddr;
    use kv_status::answers::ChangeKind;

    use super::*;

    fn member(name: &str, state: &str, rumormill: bool) -> MemberView {
        MemberView {
            name: name.to_owned(),
            addr: "127.0.0.1:1".to_owned(),
            state: state.to_owned(),
            since_ms: 61_000,
            incarnation: 7,
            versions: [1, 5, 2, 0, 0, 0],
            reach: rumormill::Reach::DatagramsOnly.to_string(),
            rtt_us: None,
            rumormill,
            tags: kv_config::tag::Tags::new(),
            meta: String::new(),
        }
    }

    fn view() -> MembersView {
        MembersView {
            node: "a".to_owned(),
            live: 2,
            health: 0,
            seeds_waiting: 1,
            last_change: 3,
            conflicts: [("b".to_owned(), "rename one".to_owned())].into(),
            leader: Some(LeaderView {
                node: "a".to_owned(),
                leader: Some("b".to_owned()),
                algorithm: rumormill_group::election::Algorithm::Votes,
                basis: Some(BasisView::Quorum { epoch: 1 }),
                since_ms: Some(1),
            }),
            members: vec![member("a", "alive", true), member("b", "suspect", false)],
        }
    }

    #[test]
    fn columns_with_only_normal_values_are_left_out() {
        let mut view = view();
        for member in &mut view.members {
            member.rumormill = true;
            member.reach = rumormill::Reach::Both.to_string();
            member.name.clone_from(&member.addr);
        }
        let start = "member       state     for  incarnation
───────────────────────────────────────
127.0.0.1:1  alive    61 s            7
127.0.0.1:1  suspect  61 s            7

1 live, 1 suspect";
        let wide = table(&view, 1, 39);
        assert!(wide.starts_with(start), "{wide}");
        assert!(!table(&view, 1, 38).contains("incarnation"));
    }

    #[test]
    fn the_table_marks_the_queried_node_and_the_leader() {
        let table = table(&view(), 0, 80);
        assert!(table.contains("a (asked)") && table.contains("61 s"), "{table}");
        assert!(table.contains("b (leads)"), "{table}");
        assert!(table.contains("suspect") && table.contains("memberlist"), "{table}");
        assert!(table.contains("datagrams only"), "{table}");
        assert!(table.contains("2 live, 1 seed(s) not reached yet"), "{table}");
        assert!(table.ends_with("\ntwo nodes are called b: rename one"), "{table}");
    }

    #[test]
    fn the_table_hides_only_the_tags_of_rumormill() {
        let tags =
            |keys: &[&str]| keys.iter().map(|&key| (key.to_owned(), "x".to_owned())).collect();
        let own = ["chat-room", "coord", "coord-x", "election-day"];
        let mut view = view();
        view.members[0].tags = tags(&own);
        view.members[1].tags = tags(&["chat", "chat-order", "coord", "coord-port", "election"]);
        let table = table(&view, 0, 200);
        assert!(own.iter().all(|key| table.contains(&format!("{key}=x"))), "{table}");
        assert_eq!(table.matches("=x").count(), own.len(), "{table}");
    }

    #[test]
    fn a_change_is_one_line_with_time_and_cause() {
        let change = Change {
            number: 1,
            at_ms: 86_400_000 + 3_723_004,
            what: ChangeKind::Failed,
            member: "b".to_owned(),
            cause: "nobody heard of it".to_owned(),
            addr: None,
            tags: kv_config::tag::Tags::new(),
        };
        let line = format_change(&change);
        assert!(line.starts_with("01:02:03.004Z  failed "), "{line}");
        assert!(line.ends_with("nobody heard of it"), "{line}");
    }

    #[test]
    fn a_round_trip_is_one_line() {
        let mut view = RttView {
            from: "a".to_owned(),
            to: "\u{1b}b".to_owned(),
            estimated_us: 12_034,
            measured_us: None,
        };
        assert_eq!(rtt_line(&view), r"a and \u{1b}b: 12.034 ms by their coordinates");
        view.measured_us = Some(999);
        assert!(rtt_line(&view).ends_with(" coordinates, 0.999 ms measured"));
    }

    #[test]
    fn an_unreachable_node_is_named_with_the_fix() {
        let addr: SeedAddr = "127.0.0.1:1".parse().unwrap();
        let error = NodeClient::new(addr).members().unwrap_err().to_string();
        assert!(error.contains("127.0.0.1:1") && error.contains("--http"), "{error}");
        assert_eq!(error.lines().count(), 1);
    }
}
