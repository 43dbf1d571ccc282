//! `kv-demo top`: the content of a node's status page, for a terminal.

use std::fmt::Write as _;

use kv_config::tag::format_tags;
use kv_status::answers::{KeyView, MemberView, StatusView, StoreView, WriteView};
use kv_terminal::table::{Column, NONE, Sheet};
use kv_terminal::terminal::escape;

use crate::members::format_duration;
use crate::services::{SERVICES, summary};

/// Maximum number of rows in the short tables.
const ROWS_MAX: usize = 8;
/// Number of rows in the short tables if the terminal has few lines.
const ROWS_MIN: usize = 3;
/// Maximum length of a name or key, in characters.
const NAME_MAX: usize = 32;
/// Number of lines outside of the tables' rows: the first lines, the headers of four tables and the lines
/// between them.
const LINES_AROUND: usize = 18;

const MEMBERS: [Column; 6] = [
    Column { blanks: 0, ..Column::words("member") },
    Column::words("state"),
    Column::new("for", 2),
    Column::new("round trip", 2),
    Column::words("address").unless(""),
    Column::words("tags").unless(""),
];
const WRITES: [Column; 3] = [
    Column { blanks: 0, ..Column::words("written here") },
    Column::new("ago", 2),
    Column::new("replicated in", 2),
];
const LATEST: [Column; 3] = [
    Column { blanks: 0, ..Column::words("latest key of all nodes") },
    Column::new("ago", 2),
    Column::words("value").unless(""),
];

/// Formats the node, its members, its last writes and the latest keys, fitted to `width` columns and, if
/// given, `height` rows.
#[must_use]
pub fn render(view: &StatusView, width: usize, height: Option<usize>) -> String {
    let mut text = headline(view);
    let short = height.map_or(ROWS_MAX, |height| {
        (height.saturating_sub(LINES_AROUND) / 5).clamp(ROWS_MIN, ROWS_MAX)
    });
    let store = view.store.as_ref().map(|store| format_store(store, view.now_ms, short, width));
    let store = services(view, short, width) + &store.unwrap_or_default();
    let room = height.map_or(usize::MAX, |height| {
        // Reserved: the header of the members' table, the line about omitted members, and an empty line.
        height.saturating_sub(text.lines().count() + store.lines().count() + 5).max(1)
    });
    text.push('\n');
    text.push_str(&members(view, room, width));
    text.push_str(&store);
    text
}

fn headline(view: &StatusView) -> String {
    let cluster = &view.cluster;
    let suspects = cluster.members.iter().filter(|member| member.state == "suspect").count();
    let mut text =
        format!("{}: {} live", name(&cluster.node), cluster.live.saturating_sub(suspects));
    if suspects > 0 {
        let _ = write!(text, ", {suspects} suspect");
    }
    if let Some(StoreView { keys, bytes, .. }) = &view.store {
        let _ = write!(text, ", {keys} keys in {} KiB", bytes.div_ceil(1024));
    }
    let _ = writeln!(text, "; health {} (0 is good)", cluster.health);
    if let Some(found) = crate::members::elected_leader(cluster)
        && let Some(leader) = &found.leader
    {
        let leads = if found.epoch().is_some() { "leads" } else { "may lead" };
        let _ = writeln!(text, "{} {leads}", name(leader));
    }
    if let Some(why) = &view.unready {
        let _ = writeln!(text, "not ready: {}", escape(why));
    }
    for (claimed, why) in &cluster.conflicts {
        let _ = writeln!(text, "two nodes are called {}: {}", name(claimed), escape(why));
    }
    text
}

fn members(view: &StatusView, room: usize, width: usize) -> String {
    let mut members: Vec<&MemberView> = view.cluster.members.iter().collect();
    // Members with trouble come first, so that they are never cut off.
    members.sort_by_key(|member| member.state == "alive");
    let row = |member: &&MemberView| {
        let own = if member.name == view.cluster.node { " (asked)" } else { "" };
        let is_named = member.addr == member.name;
        vec![
            format!("{}{own}", name(&member.name)),
            member.state.clone(),
            format_duration(member.since_ms),
            member.rtt_us.map_or(NONE.to_owned(), brief),
            if is_named { String::new() } else { member.addr.clone() },
            name(&format_tags(&member.tags)),
        ]
    };
    let shown = members.iter().take(room).map(row).collect();
    let left_out = members.len().saturating_sub(room) + view.members_left_out;
    table(&MEMBERS, shown, width) + &more(left_out, "members")
}

fn services(view: &StatusView, rows: usize, width: usize) -> String {
    if view.services.is_empty() {
        return String::new();
    }
    let shown: Vec<_> = view.services.iter().take(rows).map(summary).collect();
    let left_out = view.services.len() - shown.len() + view.services_left_out;
    format!("\n{}{}", table(&SERVICES, shown, width), more(left_out, "services"))
}

fn format_store(store: &StoreView, now_ms: u64, rows: usize, width: usize) -> String {
    let ago = |at_ms: u64| format_duration(now_ms.saturating_sub(at_ms));
    let writes = store.writes.iter().take(rows);
    let writes = writes
        .map(|write| vec![name(&write.key), ago(write.at_ms), format_replication_time(write)]);
    let latest = store.latest.iter().take(rows);
    let value = |key: &KeyView| key.value.as_deref().map(name).unwrap_or_default();
    let latest: Vec<_> =
        latest.map(|key| vec![name(&key.key), ago(key.at_ms), value(key)]).collect();
    let left_out = store.keys.saturating_sub(latest.len());
    let mut text = String::new();
    if !store.writes.is_empty() {
        text = format!("\n{}", table(&WRITES, writes.collect(), width));
    }
    if !latest.is_empty() {
        let _ = write!(text, "\n{}{}", table(&LATEST, latest, width), more(left_out, "keys"));
    }
    text
}

fn format_replication_time(write: &WriteView) -> String {
    match (write.members, write.took_us) {
        (0, _) => "no other members".to_owned(),
        (_, Some(took_us)) => brief(took_us),
        (members, None) => format!("{} of {members} have it", write.heard_by),
    }
}

fn table(columns: &[Column], rows: Vec<Vec<String>>, width: usize) -> String {
    let mut sheet = Sheet::new(columns, rows);
    sheet.drop_normal();
    // The last column is the least important, and a second table below would need more rows.
    while !sheet.fits(width) && sheet.columns.len() > 1 {
        sheet.drop_last();
    }
    sheet.to_text(width)
}

fn more(count: usize, what: &str) -> String {
    if count == 0 { String::new() } else { format!("and {count} more {what}\n") }
}

/// Formats a duration that is usually a few milliseconds.
fn brief(us: u64) -> String {
    match us {
        0..10_000 => format!("{}.{} ms", us / 1_000, us / 100 % 10),
        _ => format_duration(us / 1_000),
    }
}

/// Escapes an untrusted name for a terminal, and truncates the result.
fn name(text: &str) -> String {
    let text = escape(text);
    if text.chars().count() <= NAME_MAX {
        return text.into_owned();
    }
    text.chars().take(NAME_MAX - 1).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use kv_status::answers::{LeaderView, MembersView};

    use super::*;

    fn view(members: usize) -> StatusView {
        let member = |number| MemberView {
            name: format!("n{number}\u{1b}[31m"),
            addr: "127.0.0.1:1".to_owned(),
            state: if number == 7 { "suspect" } else { "alive" }.to_owned(),
            since_ms: 61_000,
            incarnation: 1,
            versions: [1, 5, 2, 0, 0, 0],
            reach: rumormill::Reach::Both.to_string(),
            rtt_us: Some(340),
            rumormill: true,
            tags: kv_config::tag::Tags::new(),
            meta: String::new(),
        };
        let write = |took_us| WriteView {
            key: "color\n".to_owned(),
            at_ms: 1_000,
            heard_by: 1,
            members: 2,
            took_us,
        };
        StatusView {
            now_ms: 4_000,
            unready: None,
            cluster: MembersView {
                node: "n0\u{1b}[31m".to_owned(),
                live: members,
                health: 0,
                seeds_waiting: 0,
                last_change: 0,
                conflicts: [].into(),
                leader: None,
                members: (0..members).map(member).collect(),
            },
            members_left_out: 50,
            links: Vec::new(),
            behind: Vec::new(),
            store: Some(StoreView {
                keys: 1_000,
                bytes: 2_000,
                bytes_max: 1 << 30,
                latest: vec![
                    KeyView {
                        key: "k".repeat(99),
                        value: Some("green".to_owned()),
                        at_ms: 3_999
                    };
                    32
                ],
                writes: vec![write(Some(12_345)), write(None)],
            }),
            services: Vec::new(),
            services_left_out: 0,
            file_errors: Vec::new(),
        }
    }

    #[test]
    fn the_view_fits_the_terminal_and_counts_omitted_rows() {
        for height in [24, 50] {
            let text = render(&view(200), 80, Some(height));
            assert!(text.lines().count() <= height, "{height}: {text}");
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
            assert!(text.contains("more members") && text.contains("more keys"), "{text}");
        }
        let whole = render(&view(200), 80, None);
        assert!(whole.contains("and 50 more members") && whole.contains("n199"), "{whole}");
    }

    #[test]
    fn names_are_escaped_and_failed_members_come_first() {
        let text = render(&view(9), 80, None);
        assert!(!text.contains('\u{1b}') && text.contains(r"n0\u{1b}[31m (asked)"), "{text}");
        let at = |what: &str| text.find(what).unwrap_or_else(|| panic!("{what}: {text}"));
        assert!(at("suspect") < at("n0\\u{1b}[31m (asked)"));
        assert!(at("12 ms") < at("1 of 2 have it") && text.contains(r"color\n"), "{text}");
        assert!(text.contains("0.3 ms") && text.contains("green"), "{text}");
    }

    #[test]
    fn a_suspect_does_not_count_as_live_and_the_leader_is_named() {
        let mut view = view(9);
        view.cluster.members[1].tags.insert("role".to_owned(), "web".to_owned());
        let leader = r#"{"node":"a","leader":"b","algorithm":"bully","basis":{"quorum":{"epoch":3}},"since_ms":7}"#;
        view.cluster.leader = Some(serde_json::from_str::<LeaderView>(leader).unwrap());
        let text = render(&view, 100, None);
        assert!(text.starts_with(r"n0\u{1b}[31m: 8 live, 1 suspect, 1000 keys"), "{text}");
        assert!(text.contains("\nb leads\n") && text.contains("role=web"), "{text}");
    }
}
