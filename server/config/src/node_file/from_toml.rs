//! Tables and values of configuration files in TOML. The module `member` decides which tables apply to a member.

use core::net::SocketAddr;
use core::ops::Range;
use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, IntoDeserializer as _};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::names::nearest;
use crate::tag::Tag;

use super::lenient::{Lenient, StringList};
use super::nesting::too_deep;
use super::seed::split_seeds;
use super::{
    ConfigError, FileFlag, NodeFile, Place, Problem, SEED_PORT, advertise_of, own_port, read_addr,
    read_http_bind,
};

pub(super) fn read_file(text: &str) -> Result<Table<'_>, ConfigError> {
    if let Some(place) = too_deep(text) {
        let reason = "too many brackets lie within each other here".to_owned();
        return Err(Problem::MalformedToml { reason }.at(text, place..place));
    }
    let file = DeTable::parse(text).map_err(|error| malformed(text, &error))?;
    let file = Table { text, span: file.span(), entries: file.into_inner() };
    file.check_keys(&["defaults", "nodes", "servers"], &[])?;
    Ok(file)
}

pub(super) fn parse_all(text: &str) -> Result<Vec<NodeFile>, ConfigError> {
    let mut nodes = read_file(text)?.table("nodes")?.unwrap_or_default();
    let mut names: Vec<_> = nodes.entries.keys().cloned().collect();
    names.sort_unstable_by_key(|name| name.span().start);
    let mut node = |name: &str| {
        let node = nodes.table(name)?.unwrap_or_default();
        // The flags are not known here, so other keys pass. Only misspelt links would be missed silently.
        let keys = node.entries.keys().map(|key| key.get_ref().as_ref());
        let others: Vec<_> = keys.filter(|key| !key.starts_with("neigh")).collect();
        node.check_keys(&["neighbors"], &others)?;
        read_node(name, &node)
    };
    names.iter().map(|name| node(name.get_ref())).collect()
}

pub(super) fn read_node(name: &str, node: &Table<'_>) -> Result<NodeFile, ConfigError> {
    let seed =
        |given: &str| given.parse().map_err(|_| Problem::BadJoin { given: given.to_owned() });
    let lists =
        node.all("join", |list| split_seeds(list).map(seed).collect::<Result<Vec<_>, _>>())?;
    let seeds = lists.into_iter().flatten().collect();
    let Some(bind) = node.one("bind", address("bind", SEED_PORT))? else {
        let (name, example) = (name.to_owned(), " = \"IP:PORT\"");
        return Err(
            Problem::MissingKey { name, key: "bind", example }.at(node.text, node.span.clone())
        );
    };
    let advertise = node.one("advertise", address("advertise", bind.port()))?;
    let http = |given: &str| read_http_bind(given).map_err(|_| bad_address("http", given));
    let tags: BTreeMap<String, Lenient<String>> = node.value("tags")?.unwrap_or_default();
    Ok(NodeFile {
        advertise: advertise.or_else(|| advertise_of(bind)),
        http: node.one("http", http)?,
        seeds,
        neighbors: node.all("neighbors", address("neighbors", own_port(bind)))?,
        own: node.settings()?,
        tags: tags.into_iter().map(|(key, Lenient(value))| Tag { key, value }).collect(),
        ..NodeFile::new(name, bind)
    })
}

/// Converts an error of the parser, with its line.
fn malformed(text: &str, error: &toml::de::Error) -> ConfigError {
    let line = error.span().map(|span| Place::line_at(text, span.start));
    Problem::MalformedToml { reason: error.message().replace('\n', " ") }.on_line(line)
}

/// Returns a parser for addresses whose default port is `port`.
pub(super) fn address(
    key: &'static str,
    port: u16,
) -> impl Fn(&str) -> Result<SocketAddr, Problem> {
    move |given| read_addr(given, port).map_err(|_| bad_address(key, given))
}

fn bad_address(key: &'static str, given: &str) -> Problem {
    Problem::BadAddress { key, given: given.to_owned() }
}

/// A TOML table.
#[derive(Default)]
pub(super) struct Table<'a> {
    /// Text of the whole file, for line numbers.
    pub(super) text: &'a str,
    span: Range<usize>,
    pub(super) entries: DeTable<'a>,
}

impl<'a> Table<'a> {
    /// Removes and returns the subtable `key`.
    pub(super) fn table(&mut self, key: &str) -> Result<Option<Self>, ConfigError> {
        let Some(value) = self.entries.remove(key) else { return Ok(None) };
        let (text, span) = (self.text, value.span());
        match value.into_inner() {
            DeValue::Table(entries) => Ok(Some(Table { text, span, entries })),
            _ => {
                let reason =
                    format!("`{key}` is a table: write its name in brackets above its keys");
                Err(Problem::MalformedToml { reason }.at(text, span))
            }
        }
    }

    /// Refuses keys that are neither `own` nor stand for one of `flags`.
    fn check_keys(&self, own: &[&str], flags: &[&str]) -> Result<(), ConfigError> {
        let is_known = |key: &str| {
            own.contains(&key) || flags.contains(&key) || FileFlag::named(key, flags).is_some()
        };
        let unknown = self.entries.keys().filter(|key| !is_known(key.get_ref()));
        let Some(key) = unknown.min_by_key(|key| key.span().start) else { return Ok(()) };
        let fix = match nearest(&key.get_ref().to_lowercase(), [flags, own].concat()) {
            Some(near) => format!("did you mean `{}`?", near.replace('-', "_")),
            None if flags.is_empty() => format!("use one of `{}`", own.join("`, `")),
            None => "use the name of a flag, as --help shows them".to_owned(),
        };
        // A key above all tables is rather in the wrong place than misspelt.
        let is_misplaced = own.contains(&"defaults") && !self.entries[key].get_ref().is_table();
        let fix = if is_misplaced { "put it below [defaults] or [nodes.NAME]" } else { &fix };
        let reason = format!("unknown key `{}`: {fix}", key.get_ref());
        Err(Problem::MalformedToml { reason }.at(self.text, key.span()))
    }

    /// Checks the keys, and removes and returns all but the `own` ones.
    pub(super) fn take_flags(
        &mut self,
        own: &[&str],
        flags: &[&str],
    ) -> Result<Vec<FileFlag>, ConfigError> {
        self.check_keys(own, flags)?;
        let mut taken: Vec<FileFlag> = Vec::new();
        for key in self.entries.keys().cloned().collect::<Vec<_>>() {
            let name = key.get_ref().as_ref();
            let flag = FileFlag::named(name, flags).filter(|_| !own.contains(&name));
            let Some((flag, value)) = flag.and_then(|it| Some((it, self.entries.remove(name)?)))
            else {
                continue;
            };
            let refuse = |fix: &str| {
                let reason = format!("`{name}` {fix}");
                Problem::MalformedToml { reason }.at(self.text, key.span())
            };
            if taken.iter().any(|other| other.flag == flag) {
                return Err(refuse("stands here twice, in two spellings: keep one"));
            }
            let values = FileFlag::read_values(value.get_ref());
            let values =
                values.ok_or_else(|| refuse("takes a text in quotes, or a list of them"))?;
            let line = Some(Place::line_at(self.text, key.span().start));
            taken.push(FileFlag {
                flag: flag.to_owned(),
                values,
                place: Place { file: None, line },
            });
        }
        Ok(taken)
    }

    /// Reads a group of settings from the table.
    pub(super) fn settings<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        let table = Spanned::new(self.span.clone(), self.entries.clone());
        T::deserialize(table.into_deserializer()).map_err(|error| malformed(self.text, &error))
    }

    fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, ConfigError> {
        let Some(value) = self.entries.get(key) else { return Ok(None) };
        let value = T::deserialize(value.clone().into_deserializer());
        value.map(Some).map_err(|error| malformed(self.text, &error))
    }

    /// Parses the string value of a key.
    pub(super) fn one<T>(
        &self,
        key: &str,
        read: impl Fn(&str) -> Result<T, Problem>,
    ) -> Result<Option<T>, ConfigError> {
        self.value(key)?.map(|text| self.read(&text, &read)).transpose()
    }

    /// Parses each string in the list of a key. A single string is a list with commas, as for a flag.
    fn all<T>(
        &self,
        key: &str,
        read: impl Fn(&str) -> Result<T, Problem>,
    ) -> Result<Vec<T>, ConfigError> {
        let entry = self.entries.get(key);
        let texts = match entry.and_then(|value| Some((value.span(), value.get_ref().as_str()?))) {
            Some((span, text)) => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                items.map(|item| Spanned::new(span.clone(), item.to_owned())).collect()
            }
            None => self.value::<StringList>(key)?.unwrap_or_default().0,
        };
        texts.iter().map(|text| self.read(text, &read)).collect()
    }

    fn read<T>(
        &self,
        text: &Spanned<String>,
        read: &impl Fn(&str) -> Result<T, Problem>,
    ) -> Result<T, ConfigError> {
        read(text.get_ref()).map_err(|problem| problem.at(self.text, text.span()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::super::{Format, Mode, Overrides, Preset, parse as parse_config};
    use super::*;
    use crate::wire::WireOptions;

    const COMPLETE: &str = r#"
[defaults]
mode = "thesis-matching"
preset = "wan"
gossip_interval_ms = 500
fanout = 3
retransmit_mult = 10
piggyback = false
packet_size_max = 3500
probe_interval_ms = 10_000
push_pull_interval_ms = 0
dedup = false
immediate = true
prune = false
repair = true
floor = false
find_links = true

[nodes.Node2]
bind = "0.0.0.0:30001"
advertise = "10.0.0.1:30001"
http = "127.0.0.1:30501"
join = ["10.0.0.1:30000", "seed.example.org:30000", "10.0.0.1:30001"]
neighbors = ["10.0.0.1:30000", "[::1]:30000", "10.0.0.1:30000"]

[nodes.Node10]
bind = "127.0.0.1:0"

[nodes.Node1]
bind = "0.0.0.0:1"
"#;

    #[test]
    fn a_complete_file_is_read_completely() {
        let node = parse(COMPLETE, "Node2").unwrap();
        assert_eq!(node.bind, address("0.0.0.0:30001"));
        assert_eq!(node.advertise, Some(address("10.0.0.1:30001")));
        assert_eq!(node.http, Some(address("127.0.0.1:30501")));
        assert_eq!(node.neighbors, [address("10.0.0.1:30000"), address("[::1]:30000")]);
        assert_eq!(
            node.overrides,
            Overrides {
                mode: Some(Mode::ThesisMatching),
                preset: Some(Preset::Wan),
                gossip_interval_ms: Some(500),
                fanout: Some(3),
                retransmit_mult: Some(10),
                piggyback: Some(false),
                packet_size_max: Some(3_500),
                probe_interval_ms: Some(10_000),
                push_pull_interval_ms: Some(0),
                phase: None,
                dedup: Some(false),
                immediate: Some(true),
                prune: Some(false),
                repair: Some(true),
                floor: Some(false),
                find_links: Some(true),
            }
        );
    }

    #[test]
    fn a_network_is_read_from_a_file_with_flags() {
        let node = "[nodes.N]\nbind = '::1'\ndata_dir = 'a'\nneighbors = '::2, ::3'\n";
        assert_eq!(
            parse_all(node).unwrap()[0].neighbors,
            ["[::2]:7946", "[::3]:7946"].map(address)
        );
        let refused = parse_all(&node.replace("bors", "bours")).unwrap_err().to_string();
        assert!(refused.ends_with("did you mean `neighbors`?"), "{refused}");
    }

    #[test]
    fn the_node_itself_is_no_seed() {
        let seeds: Vec<String> =
            parse(COMPLETE, "Node2").unwrap().seeds.iter().map(ToString::to_string).collect();
        assert_eq!(seeds, ["10.0.0.1:30000", "seed.example.org:30000"]);
    }

    #[test]
    fn label_and_encryption_are_set_once_for_all_nodes() {
        let text = "[defaults]\nprofile = \"serf\"\nlabel = \"blue\"\n\
                    label_incoming = false\nlabel_outgoing = true\nencrypt_key_file = \"keys\"\n\
                    verify_incoming = false\nverify_outgoing = true\ncompression = true\n\
                    dns_server = \"[::1]:53\"\n[nodes.N]\nbind = \"[::1]:9\"\n";
        let node = parse(text, "N").unwrap();
        let wire = WireOptions {
            label: Some("blue".to_owned()),
            label_incoming: Some(false),
            label_outgoing: Some(true),
            encrypt_key_file: Some(PathBuf::from("keys")),
            verify_incoming: Some(false),
            verify_outgoing: Some(true),
            compression: Some(true),
        };
        assert_eq!((node.wire, node.overrides.preset), (wire, Some(Preset::Serf)));
        assert_eq!(node.dns_server, Some(address("[::1]:53")));
    }

    #[test]
    fn only_bind_is_required() {
        let node = parse(COMPLETE, "Node10").unwrap();
        assert_eq!(node.advertise, Some(address("127.0.0.1:0")));
        assert_eq!(node.http, None);
        assert_eq!(parse(COMPLETE, "Node1").unwrap().advertise, None);
        let bare = parse("[nodes.N]\nbind = \"[::1]:9\"\n", "N").unwrap();
        assert_eq!(bare.overrides, Overrides::default());
    }

    #[test]
    fn addresses_may_lack_the_usual_ports_and_have_brackets_and_blanks() {
        let text = "[defaults]\ndns_server = \"192.0.2.53\"\n[nodes.N]\nbind = \"[10.0.0.1]:9\"\n\
                    http = \"http://127.0.0.1:8/\"\nadvertise = \"192.0.2.1\"\n\
                    neighbors = [\" 10.0.0.2 \", \"::1\"]\n[nodes.M]\nbind = \"10.0.0.1\"";
        let node = parse(text, "N").unwrap();
        assert_eq!(node.dns_server, Some(address("192.0.2.53:53")));
        assert_eq!((node.bind, node.http), (address("10.0.0.1:9"), Some(address("127.0.0.1:8"))));
        assert_eq!(node.advertise, Some(address("192.0.2.1:9")));
        assert_eq!(node.neighbors, [address("10.0.0.2:9"), address("[::1]:9")]);
        assert_eq!(parse(text, "M").unwrap().bind, address("10.0.0.1:7946"));
    }

    #[test]
    fn numbers_and_switches_may_be_written_as_for_flags() {
        let text = "[defaults]\nfanout = \" 3\"\ncompression = \"on\"\nprune = \"False\"\n\
                    mode = \"MATCHING\"\n[nodes.N]\nbind = \"::1\"";
        let node = parse(text, "N").unwrap();
        assert_eq!((node.overrides.fanout, node.wire.compression), (Some(3), Some(true)));
        assert_eq!(
            (node.overrides.prune, node.overrides.mode),
            (Some(false), Some(Mode::Matching))
        );
    }

    #[test]
    fn tags_are_a_table_of_texts() {
        let text =
            "[nodes.N]\nbind = \"::1\"\ntags = { role = \"web\", port = 8080, spare = true }";
        let tags: Vec<String> = parse(text, "N").unwrap().tags.iter().map(Tag::to_string).collect();
        assert_eq!(tags, ["port=8080", "role=web", "spare=true"]);
        let refused = parse("[nodes.N]\nbind = \"::1\"\ntags = { a = 1.10 }", "N").unwrap_err();
        assert!(refused.to_string().contains("expected a text in quotes"), "{refused}");
    }

    #[test]
    fn names_are_listed_in_the_order_of_the_file() {
        assert_eq!(
            parse(COMPLETE, "Node3").unwrap_err().to_string(),
            "no node `Node3` here: choose Node2, Node10, Node1"
        );
    }

    #[test]
    fn every_mistake_is_one_line_with_its_place_and_fix() {
        let cases = [
            ("[nodes.N]\nhttp = \"[::1]:1\"", "line 1: [N] lacks `bind`: add bind = \"IP:PORT\""),
            (
                "[nodes.N]\nbind = \"127.0.1\"",
                "line 2: `bind` has `127.0.1`: an IP address has four numbers from 0 to 255, such as \
                 192.168.0.1: write all of them",
            ),
            (
                "[nodes.N]\nbind = \"[::1]:1\"\nhttp = \"[::1]:99999\"",
                "line 3: `http` has `[::1]:99999`: \
                 write ip:port, such as 10.0.0.1:30000 or [::1]:30000",
            ),
            (
                "[nodes.N]\nbind = \"[::1]:1\"\njoin = [\n  \"db1:1\",\n  \"db2:\",\n]",
                "line 5: `join` has `db2:`: \
                 write it as host, host:port, [IPv6]:port or _service._udp.domain",
            ),
            (
                "[nodes.N]\nbind = \"[::1]:1\"\nneighbors = [\"db1:1\"]",
                "line 3: `neighbors` has `db1:1`: \
                 write ip:port, such as 10.0.0.1:30000 or [::1]:30000",
            ),
            (
                "[defaults]\nmode = \"epidemic\"\n[nodes.N]\nbind = \"[::1]:1\"",
                "line 2: `epidemic` is not a mode: \
                 use thesis-classic, thesis-matching, classic or matching",
            ),
            (
                "[defaults]\npreset = \"moon\"\n[nodes.N]\nbind = \"[::1]:1\"",
                "line 2: `moon` is not a profile: use lan, wan, local, serf, thesis or seed",
            ),
            ("", "no node `N` here: choose another file, this one has no nodes"),
        ];
        for (text, message) in cases {
            assert_eq!(parse(text, "N").unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn errors_of_the_parser_keep_line_and_text() {
        let cases = [
            ("[nodes.N]\nbind = ", "line 2: not a usable TOML file: "),
            (
                "[nodes.N]\nbnd = \"[::1]:1\"",
                "line 2: not a usable TOML file: unknown key `bnd`: did you mean `bind`?",
            ),
            (
                "[defaults]\nfan_out = 3",
                "line 2: not a usable TOML file: unknown key `fan_out`: did you mean `fanout`?",
            ),
            (
                "[node.N]",
                "line 1: not a usable TOML file: unknown key `node`: did you mean `nodes`?",
            ),
            (
                "bind = '::1'",
                "line 1: not a usable TOML file: unknown key `bind`: put it below [defaults]",
            ),
            ("[defaults]\nfanout = -1", "line 2: not a usable TOML file: invalid value"),
            ("[defaults]\nfanout = \"few\"", "line 2: not a usable TOML file: invalid type"),
            ("```toml\n[nodes.N]", "line 1: not a usable TOML file"),
            ("[nodes.N]\nbind =\u{a0}\"[::1]:1\"", "line 2: not a usable TOML file"),
            ("[nodes.N]\nbind = \u{201c}[::1]:1\u{201d}", "line 2: not a usable TOML file"),
            ("[nodes.N]\njoin = [\u{a0}\n\"a:1\"]", "line 3: not a usable TOML file"),
            ("# a\u{a0}b\nbind = ", "line 2: not a usable TOML file: string values must"),
            (
                "[nodes.N]\njoin = 1",
                "line 2: not a usable TOML file: invalid type: integer `1`, expected a list, such as [\"",
            ),
            ("[nodes.N]\n[nodes.N]", "line 2: not a usable TOML file: duplicate key"),
        ];
        for (text, start) in cases {
            let message = parse(text, "N").unwrap_err().to_string();
            assert!(message.starts_with(start), "{message}");
            assert_eq!(message.lines().count(), 1, "{message}");
        }
    }

    fn parse(text: &str, name: &str) -> Result<NodeFile, ConfigError> {
        parse_config(text, Format::Toml, name)
    }

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }
}
