//! Selects the settings of one member from a file that all machines share.
//!
//! ```toml
//! [defaults]                  # every node and every server
//! join = ["10.0.0.1"]
//! dns = "127.0.0.1:8600"      # only nodes have this setting, so servers skip it
//!
//! [defaults.servers]          # every server; likewise [defaults.nodes]
//! bind = "0.0.0.0:7947"
//!
//! [servers.s1]                # the server with `--name s1`; likewise [nodes.NAME]
//! bind = "10.0.0.1:7947"
//! ```
//!
//! The server `s1` reads these three tables in this order, and a later table overrides an earlier one. A member does
//! not check the tables of other members. During an upgrade, those tables may have keys that it does not know yet.

use std::path::Path;

use rumormill_net::{AddressSelector, HostNames};

use super::from_toml::{Table, address, read_file, read_node};
use super::{
    ConfigError, DNS_PORT, FileFlag, Format, Mode, NodeFile, NodeOptions, Overrides, Place, Preset,
    Problem, from_ini, has_extension, in_file, is_toml, located, read_addr, read_text,
};
use crate::wire::WireOptions;

/// Keys of a node whose values depend on its `bind`, or have their own syntax.
const NODE_KEYS: [&str; 6] = ["bind", "advertise", "http", "join", "neighbors", "tags"];
/// Keys that stand for no flag. Every table may have them, and both kinds of members obey them.
const TUNING_KEYS: [&str; 3] = ["packet_size_max", "probe_interval_ms", "push_pull_interval_ms"];
/// Other names of `interval`, `retransmit` and `overlay`. Only `[defaults]` may have them.
const FORMER_KEYS: [&str; 3] = ["gossip_interval_ms", "retransmit_mult", "find_links"];

/// Kind of the member that reads a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberKind {
    /// A node, started by `kv-demo node`.
    Node,
    /// A server of a cell, started by `kv-demo cell`.
    Server,
}

impl MemberKind {
    /// Returns the name of the tables for members of this kind.
    const fn table(self) -> &'static str {
        match self {
            Self::Node => "nodes",
            Self::Server => "servers",
        }
    }
}

/// The member whose settings are to be read, and the flags for which keys may stand.
#[derive(Clone, Copy, Debug)]
pub struct MemberQuery<'a> {
    kind: MemberKind,
    name: Option<&'a str>,
    flags: &'a [&'a str],
    other_flags: &'a [&'a str],
}

impl<'a> MemberQuery<'a> {
    /// Creates a query. `flags` are the long names of this kind's flags, and `other_flags` those of the other kind.
    #[must_use]
    pub const fn new(
        kind: MemberKind,
        name: Option<&'a str>,
        flags: &'a [&'a str],
        other_flags: &'a [&'a str],
    ) -> Self {
        Self { kind, name, flags, other_flags }
    }
}

/// The settings that a file has for one member.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemberFile {
    /// The addresses, links and gossip settings of a node whose own table has `bind`. [`keys`](Self::keys) then has
    /// only the remaining settings.
    pub node: Option<NodeFile>,
    /// Whether the file is in the INI format of the original program.
    pub is_ini: bool,
    /// Keys that stand for flags.
    pub keys: Vec<FileFlag>,
    /// The flags among [`keys`](Self::keys) that come from `[defaults]`, and so may be meant for the other kind.
    pub shared_flags: Vec<String>,
    /// Gossip settings from keys that stand for no flag.
    pub overrides: Overrides,
    /// Warnings about keys without effect, to be logged.
    pub warnings: Vec<String>,
}

/// Reads the settings of one member from the file at `path`.
///
/// Returns `None` for a node if the file needs a name and the query has none. Returns `None` for a server if the
/// file is not TOML, so that the caller can read it as ChubbyGo's JSON.
///
/// # Errors
///
/// [`ConfigError`], one line with the file, the line if known, and the fix.
pub fn load_member(
    path: &Path,
    query: &MemberQuery<'_>,
) -> Result<Option<MemberFile>, ConfigError> {
    let Some(mut file) = read(path, query).map_err(|error| error.in_file(path))? else {
        return Ok(None);
    };
    file.node = file.node.map(|node| located(node, path)).transpose()?;
    file.keys = in_file(file.keys, path);
    for warning in &mut file.warnings {
        *warning = format!("{}:{warning}", path.display());
    }
    Ok(Some(file))
}

fn read(path: &Path, query: &MemberQuery<'_>) -> Result<Option<MemberFile>, ConfigError> {
    let is_server = query.kind == MemberKind::Server;
    // A pipe can be read only once, and the caller must still be able to read ChubbyGo's file from it.
    if is_server && !is_toml(path) && !path.is_file() {
        return Ok(None);
    }
    let text = read_text(path)?;
    if Format::of(path, &text) == Format::Toml {
        let lacks_name = !is_server && query.name.is_none();
        if lacks_name && read_file(&text)?.entries.contains_key("nodes") {
            return Ok(None);
        }
        return parse_toml(&text, query, false).map(Some);
    }
    let has_section = text.lines().any(|line| line.trim_start().starts_with('['));
    let is_ini = has_extension(path, "ini") || has_section;
    match query.name {
        _ if is_server && !has_extension(path, "yaml") && !has_extension(path, "yml") => Ok(None),
        _ if is_server || !is_ini => Err(malformed(
            "it has no table such as [defaults]: write it in TOML, not in YAML or JSON; `kv-demo node --help` shows an example",
        )),
        None => Ok(None),
        Some(name) => {
            let node = from_ini::parse(&text, name)?;
            Ok(Some(MemberFile { node: Some(node), is_ini: true, ..MemberFile::default() }))
        }
    }
}

fn malformed(reason: &str) -> ConfigError {
    Problem::MalformedToml { reason: reason.to_owned() }.nowhere()
}

/// Parses a node that must have a table of its own, with `bind`.
pub(super) fn parse_node(
    text: &str,
    name: &str,
    flags: &[&str],
) -> Result<(NodeFile, Vec<FileFlag>), ConfigError> {
    let file = parse_toml(text, &MemberQuery::new(MemberKind::Node, Some(name), flags, &[]), true)?;
    Ok((file.node.ok_or_else(|| Problem::no_such_node(name, []))?, file.keys))
}

/// Parses the tables that apply to a member. With `needs_bind`, a node's table without `bind` is an error.
pub(super) fn parse_toml(
    text: &str,
    query: &MemberQuery<'_>,
    needs_bind: bool,
) -> Result<MemberFile, ConfigError> {
    let mut tables = read_file(text)?;
    let mut defaults = tables.table("defaults")?.unwrap_or_default();
    let has_server_defaults = defaults.entries.contains_key("servers");
    let mut of_kind = take_kind_defaults(&mut defaults, query.kind)?;
    let own = take_own_table(&mut tables, query, has_server_defaults);
    // A `NodeFile` holds only IP addresses, so an interface, a subnet or a host name is left to the flag.
    let is_selector =
        |key| !needs_bind && matches!(&own, Ok(Some(table)) if has_selector(table, key));
    let has_bind = matches!(&own, Ok(Some(table)) if table.entries.contains_key("bind"))
        && !is_selector("bind");
    let mut node_keys = NODE_KEYS.to_vec();
    node_keys.retain(|&key| key != "advertise" || !is_selector(key));
    // The keys of a node with `bind` fill a `NodeFile`. In all other cases, a key stands for its flag.
    let is_node_file = query.kind == MemberKind::Node && (has_bind || needs_bind);
    let (default_keys, own_keys): (&[&[&str]], &[&[&str]]) = match is_node_file {
        true => (
            &[
                Overrides::KEYS,
                &["profile", "dns_server"],
                WireOptions::KEYS,
                &["nodes", "servers"],
            ],
            &[&TUNING_KEYS, &node_keys, NodeOptions::KEYS],
        ),
        false => (&[&TUNING_KEYS, &FORMER_KEYS, &["nodes", "servers"]], &[&TUNING_KEYS]),
    };
    let mut file = MemberFile::default();
    file.add_table(&mut defaults, &default_keys.concat(), query)?;
    file.shared_flags = file.keys.iter().map(|key| key.flag.clone()).collect();
    // `[defaults]` is meant to have the keys of both kinds.
    file.warnings.clear();
    file.add_table(&mut of_kind, &TUNING_KEYS, query)?;
    let Some((mut own, name)) = own?.zip(query.name) else { return Ok(file) };
    file.add_table(&mut own, &own_keys.concat(), query)?;
    if is_node_file {
        let dns_server = defaults.one("dns_server", address("dns_server", DNS_PORT))?;
        let (overrides, wire) = (file.overrides, defaults.settings()?);
        file.node = Some(NodeFile { overrides, wire, dns_server, ..read_node(name, &own)? });
    }
    Ok(file)
}

/// Returns whether the value of a key is an interface, a subnet or a host name.
fn has_selector(table: &Table<'_>, key: &str) -> bool {
    let text = table.entries.get(key).and_then(|value| value.get_ref().as_str());
    text.is_some_and(|text| {
        read_addr(text, 0).is_err() && AddressSelector::parse(text, HostNames::Any).is_some()
    })
}

impl MemberFile {
    /// Adds the settings of a table, which override those of earlier tables. The `kept` keys stay in the table.
    fn add_table(
        &mut self,
        table: &mut Table<'_>,
        kept: &[&str],
        query: &MemberQuery<'_>,
    ) -> Result<(), ConfigError> {
        for key in table.entries.keys() {
            let Some(flag) = FileFlag::named(key.get_ref(), query.flags) else { continue };
            self.keys.retain(|earlier| earlier.flag != flag);
            self.shared_flags.retain(|earlier| earlier != flag);
        }
        for key in table.take_flags(kept, &[query.flags, query.other_flags].concat())? {
            if query.flags.contains(&key.flag.as_str()) {
                self.keys.push(key);
            } else {
                let (line, name) = (key.place.line.unwrap_or_default(), key.flag.replace('-', "_"));
                let kind = query.kind.table();
                self.warnings
                    .push(format!("{line}: `{name}` is ignored: {kind} have no such setting"));
            }
        }
        // These keys are checked separately, because the errors then list the valid names.
        table.one("mode", |word| Ok(word.parse::<Mode>()?))?;
        for key in ["preset", "profile"] {
            table.one(key, |word| Ok(word.parse::<Preset>()?))?;
        }
        self.overrides = table.settings::<Overrides>()?.over(self.overrides);
        Ok(())
    }
}

/// Removes `[defaults.nodes]` and `[defaults.servers]` from `[defaults]`, and returns the table for `kind`.
fn take_kind_defaults<'a>(
    defaults: &mut Table<'a>,
    kind: MemberKind,
) -> Result<Table<'a>, ConfigError> {
    // `cell` is also a flag of nodes, so a server would otherwise skip this table silently.
    if let Some(table) = defaults.entries.get("cell").filter(|it| it.get_ref().is_table()) {
        let line = Some(Place::line_at(defaults.text, table.span().start));
        let error = malformed("unknown table [defaults.cell]: write [defaults.servers]");
        return Err(error.problem.on_line(line));
    }
    let (nodes, servers) = (defaults.table("nodes")?, defaults.table("servers")?);
    Ok(if kind == MemberKind::Node { nodes } else { servers }.unwrap_or_default())
}

/// Removes and returns the member's own table. Returns `None` if the file has no tables for members of its kind.
///
/// If there are such tables, the member must have one. Otherwise a misspelt name would silently get the defaults.
fn take_own_table<'a>(
    file: &mut Table<'a>,
    query: &MemberQuery<'_>,
    has_server_defaults: bool,
) -> Result<Option<Table<'a>>, ConfigError> {
    let (nodes, servers) = (file.table("nodes")?, file.table("servers")?);
    let (tables, others, other_kind) = match query.kind {
        MemberKind::Node => (nodes, servers, "server"),
        MemberKind::Server if servers.is_some() || has_server_defaults => (servers, nodes, "node"),
        // A file without tables for servers describes its servers in `[nodes.NAME]`.
        MemberKind::Server => (nodes, None, "node"),
    };
    let is_taken = |name: &&str| others.as_ref().is_some_and(|it| it.entries.contains_key(*name));
    if let Some(name) = query.name.filter(is_taken) {
        return Err(malformed(&format!(
            "[{other_kind}s.{name}] gives this name to a {other_kind}, and each member needs a name of its own: \
             choose another --name, or rename the table"
        )));
    }
    let Some(mut tables) = tables else { return Ok(None) };
    if let Some(own) = query.name.map(|name| tables.table(name)).transpose()?.flatten() {
        return Ok(Some(own));
    }
    let kind = query.kind.table();
    if let Some((key, _)) = tables.entries.iter().find(|(_, value)| !value.get_ref().is_table()) {
        let reason =
            format!("`{}` belongs to no member: put it below [defaults.{kind}]", key.get_ref());
        return Err(Problem::MalformedToml { reason }.at(tables.text, key.span()));
    }
    let Some(name) = query.name else {
        return Err(malformed("it describes several servers: choose one with --name"));
    };
    let mut names: Vec<_> = tables.entries.keys().collect();
    names.sort_unstable_by_key(|name| name.span().start);
    let mut error = Problem::no_such_node(name, names.iter().map(|name| name.get_ref().as_ref()));
    // Only a caller that knows the flags can start a member from an empty table.
    if let (Problem::NoSuchNode { there, .. }, [_, ..]) = (&mut error.problem, query.flags) {
        *there = format!("{there}, or add the table [{kind}.{name}], which may be empty");
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::MemberKind::{Node, Server};
    use super::*;

    const NODE_FLAGS: [&str; 5] = ["bind", "join", "data-dir", "dns", "cell"];
    const SERVER_FLAGS: [&str; 4] = ["bind", "join", "data-dir", "wan-bind"];

    fn parse(text: &str, kind: MemberKind, name: Option<&str>) -> Result<MemberFile, String> {
        let (own, other): (&[&str], &[&str]) =
            if kind == Node { (&NODE_FLAGS, &SERVER_FLAGS) } else { (&SERVER_FLAGS, &NODE_FLAGS) };
        let query = MemberQuery::new(kind, name, own, other);
        parse_toml(text, &query, false).map_err(|error| error.to_string())
    }

    fn keys(text: &str, kind: MemberKind, name: Option<&str>) -> String {
        let keys = parse(text, kind, name).unwrap().keys;
        let mut keys: Vec<_> =
            keys.iter().map(|key| format!("{}={}", key.flag, key.values[0])).collect();
        keys.sort();
        keys.join(" ")
    }

    #[test]
    fn each_member_reads_the_defaults_then_those_of_its_kind_then_its_own_table() {
        let text = "[defaults]\ndata_dir = 'all'\njoin = 'a'\ndns = 'd'\nwan_bind = 'w'\n\
                    [defaults.servers]\ndata-dir = 'cell'\n[servers.s1]\njoin = 'b'\n[servers.s2]\n";
        assert_eq!(keys(text, Node, None), "data-dir=all dns=d join=a");
        assert_eq!(keys(text, Node, Some("n1")), "data-dir=all dns=d join=a");
        assert_eq!(keys(text, Server, Some("s1")), "data-dir=cell join=b wan-bind=w");
        assert_eq!(keys(text, Server, Some("s2")), "data-dir=cell join=a wan-bind=w");
        let server = parse(text, Server, Some("s1")).unwrap();
        assert_eq!((server.shared_flags, server.warnings), (vec!["wan-bind".to_owned()], vec![]));
    }

    #[test]
    fn a_server_still_reads_its_table_among_the_nodes() {
        assert_eq!(keys("[nodes.s1]\nbind = 'b'", Server, Some("s1")), "bind=b");
    }

    #[test]
    fn tables_for_nodes_do_not_oblige_servers_to_have_tables() {
        assert_eq!(
            keys("[defaults.servers]\nbind = 'b'\n[nodes.n1]", Server, Some("s1")),
            "bind=b"
        );
    }

    #[test]
    fn keys_without_a_flag_work_in_every_table() {
        let text = "[defaults]\npacket_size_max = 1\nprobe_interval_ms = 1\npush_pull_interval_ms = 1\n\
                    [defaults.nodes]\npacket_size_max = 2\nprobe_interval_ms = 2\n\
                    [nodes.a]\nbind = '::1'\npacket_size_max = 3\n";
        let node = parse(text, Node, Some("a")).unwrap().node.unwrap().overrides;
        let found = [node.packet_size_max, node.probe_interval_ms, node.push_pull_interval_ms];
        assert_eq!(found, [3, 2, 1].map(Some));
    }

    #[test]
    fn a_key_of_the_other_kind_in_a_members_own_table_is_a_warning() {
        let server = parse("[servers.s]\ndns = 'd'", Server, Some("s")).unwrap();
        assert_eq!(server.warnings, ["2: `dns` is ignored: servers have no such setting"]);
    }

    #[test]
    fn mistakes_are_refused_with_their_fix() {
        for (text, kind, fix) in [
            ("[defaults]\nwan_bnd = 'w'", Node, "did you mean `wan_bind`?"),
            ("[defaults.server]", Server, "did you mean `servers`?"),
            ("[defaults.cell]\nbind = 'b'", Server, "write [defaults.servers]"),
            ("[servers]\nbind = 'b'", Server, "put it below [defaults.servers]"),
            ("[servers.b]", Server, "choose b, or add the table [servers.a]"),
            ("[nodes.b]", Node, "choose b, or add the table [nodes.a]"),
            ("[servers.a]", Node, "[servers.a] gives this name to a server"),
            ("[servers.a]\n[nodes.a]", Server, "[nodes.a] gives this name to a node"),
            ("[defaults.servers]\n[nodes.a]", Server, "[nodes.a] gives this name to a node"),
        ] {
            let refused = parse(text, kind, Some("a")).unwrap_err();
            assert!(refused.contains(fix), "{text}: {refused}");
        }
    }
}
