//! A node's configuration file: one file describes many nodes, and `--name` chooses one of them.
//!
//! There are two formats. **INI** is that of the original, parsed by the same rules:
//!
//! ```ini
//! [Node2]
//! bindAddr=0.0.0.0
//! advertiseAddr=10.0.0.1
//! bindPort=30001
//! memberlistAddr=10.0.0.1
//! memberlistPort=30000
//! neighbors="10.0.0.1:30000,10.0.0.2:30000"
//! port=30501
//! ```
//!
//! `advertiseAddr` defaults to `bindAddr`. Without `memberlistAddr` the node joins no cluster. `port` is the
//! port of the HTTP API, on loopback. **TOML** is this project's own format, with more settings:
//!
//! ```toml
//! [defaults]                  # optional, and so is each key in it: see Overrides
//! mode = "matching"
//! gossip_interval_ms = 200
//! profile = "wan"             # or, as ever, preset
//! label = "production"        # label_incoming, label_outgoing = true
//! encrypt_key_file = "keys"   # beside this file; verify_incoming, verify_outgoing = true
//! compression = false
//! dns_server = "10.0.0.53:53"
//!
//! [nodes.Node2]
//! bind = "0.0.0.0:30001"
//! advertise = "10.0.0.1:30001"
//! http = "127.0.0.1:30501"
//! join = ["10.0.0.1:30000", "seed.example.org", "_rumormill._udp.example.org"]
//! neighbors = ["10.0.0.1:30000", "10.0.0.2:30000"]
//! tags = { role = "web", port = "8080" }
//! ```
//!
//! Any other key stands for the flag of its name, in either table: see [`FileFlag`]. A TOML file can also describe
//! the servers of a cell, and can leave out the tables of single members: see [`load_member`].
//!
//! [`load`] and [`parse`] require a table with `bind` for the node. In both formats, seeds that are the node itself are dropped, and so are repeated
//! neighbours. Mistakes in another node's section do not matter, as long as the file is valid INI or TOML.

mod address;
mod choice;
mod declare;
mod error;
mod flag;
mod from_ini;
mod from_toml;
mod http_ip;
mod ini;
mod lenient;
mod member;
mod nesting;
mod overrides;
mod seed;
mod values;

use core::net::SocketAddr;
use std::collections::HashSet;
use std::io;
use std::path::Path;

use clap::ValueEnum;
use clap::builder::NonEmptyStringValueParser;
use kv_terminal::text_file::{self, TextError};

use crate::tag::Tag;
use crate::wire::WireOptions;

pub use address::{
    AddrFix, DNS_PORT, HTTP_PORT, NODE_DNS_PORT, RESP_PORT, everywhere, is_partial_ip, read_addr,
    read_http_addr, read_http_bind,
};
pub use choice::{Mode, Phase, Preset, UnknownMode, UnknownPreset, core_mode};
pub(crate) use declare::option_group;
pub use error::{ConfigError, Place, Problem};
pub use flag::FileFlag;
pub use http_ip::http_ip;
pub(crate) use lenient::read_setting;
pub use member::{MemberFile, MemberKind, MemberQuery, load_member};
pub use overrides::Overrides;
pub use seed::LAN_OPEN;
pub use seed::{BadAddr, BadSeed, SEED_PORT, Seed, SeedAddr, SeedPlace, split_seeds};
pub use values::{millis, pause, read_switch, retention, switch};

/// Maximum size of a configuration file, in bytes: 65 536 nodes with 64 links each take some 120 MB.
const FILE_LEN_MAX: u64 = 128 << 20;

/// Environment variable with the bearer token of the HTTP API.
pub const HTTP_TOKEN: &str = "KV_DEMO_HTTP_TOKEN";

/// Environment variable with the password for clients of Redis.
pub const RESP_PASSWORD: &str = "KV_DEMO_RESP_PASSWORD";

/// Configuration of a node, as read from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFile {
    /// Name of the node's section.
    pub name: String,
    /// Name of the node in the cluster. The original names nodes by their advertised address; TOML files use
    /// the name of the section.
    pub wire_name: String,
    /// Address on which to listen for gossip, by UDP and TCP.
    pub bind: SocketAddr,
    /// Gossip address announced to other members. `None` if the file has none and `bind` is the unspecified
    /// address: the node must then determine the address itself or get one by a flag.
    pub advertise: Option<SocketAddr>,
    /// Address of the HTTP API. `None` disables it.
    pub http: Option<SocketAddr>,
    /// Members to join, in the file's order, without the node itself.
    pub seeds: Vec<Seed>,
    /// Links of the static overlay, in the file's order, without duplicates.
    pub neighbors: Vec<SocketAddr>,
    /// Tags that the node announces; empty for INI.
    pub tags: Vec<Tag>,
    /// Further settings of this node; all `None` for INI.
    pub own: NodeOptions,
    /// Settings in `[defaults]`; all `None` for INI.
    pub overrides: Overrides,
    /// Label, encryption and compression from `[defaults]`; all `None` for INI.
    pub wire: WireOptions,
    /// DNS server from `[defaults]`; `None` for INI.
    pub dns_server: Option<SocketAddr>,
}

option_group! {
    /// Settings of a single node, from a command line or a file.
    pub struct NodeOptions {
        /// Zone of this member, such as a rack. Members form their regions, or choose their links, within their zone where
        /// they can, which reduces the traffic between zones. Without zones, only round-trip times count. For mode matching
        #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        pub zone: Option<String>,
    }
}

impl NodeFile {
    /// Creates a configuration with defaults for everything but the name and the gossip address.
    #[must_use]
    pub fn new(name: &str, bind: SocketAddr) -> Self {
        Self {
            name: name.to_owned(),
            wire_name: name.to_owned(),
            bind,
            advertise: None,
            http: None,
            seeds: Vec::new(),
            neighbors: Vec::new(),
            tags: Vec::new(),
            own: NodeOptions::default(),
            overrides: Overrides::default(),
            wire: WireOptions::default(),
            dns_server: None,
        }
    }
}

/// Format of a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// The original's topology files.
    Ini,
    /// This project's own format.
    Toml,
}

impl Format {
    /// Detects the format by the extension of `path` (`.ini` or `.toml`, in any case), otherwise by the text:
    /// only TOML files have a table `[nodes.…]`, `[servers.…]` or `[defaults]`.
    #[must_use]
    pub fn of(path: &Path, text: &str) -> Self {
        if is_toml(path) {
            return Self::Toml;
        }
        let is_ours = |line: &str| {
            let line = line.trim_start();
            ["[nodes", "[servers.", "[defaults]", "[defaults."]
                .iter()
                .any(|start| line.starts_with(start))
        };
        if !has_extension(path, "ini") && text.lines().any(is_ours) {
            Self::Toml
        } else {
            Self::Ini
        }
    }
}

fn has_extension(path: &Path, name: &str) -> bool {
    path.extension().is_some_and(|it| it.eq_ignore_ascii_case(name))
}

/// Whether the name of a file ends with `.toml`.
#[must_use]
pub fn is_toml(path: &Path) -> bool {
    has_extension(path, "toml")
}

/// Whether a [`NodeFile`] holds the setting of a flag. `id` is the name of the flag's field.
#[must_use]
pub fn has_own_key(id: &str) -> bool {
    let own = ["bind", "advertise", "http", "join", "neighbor", "tag", "dns_server", "profile"];
    [&own, Overrides::KEYS, WireOptions::KEYS, NodeOptions::KEYS].concat().contains(&id)
}

/// Reads the configuration of the node `name` from the file at `path`, with the keys that stand for one of `flags`.
///
/// # Errors
///
/// [`ConfigError`], one line with the file, the line if known, and the fix.
pub fn load(
    path: &Path,
    name: &str,
    flags: &[&str],
) -> Result<(NodeFile, Vec<FileFlag>), ConfigError> {
    let read = read_text(path).and_then(|text| match Format::of(path, &text) {
        Format::Ini => Ok((from_ini::parse(&text, name)?, Vec::new())),
        Format::Toml => member::parse_node(&text, name, flags),
    });
    let (node, keys) = read.map_err(|error| error.in_file(path))?;
    Ok((located(node, path)?, in_file(keys, path)))
}

/// Completes a node that was read from the file at `path`.
fn located(mut node: NodeFile, path: &Path) -> Result<NodeFile, ConfigError> {
    // Relative paths in a file are relative to the file's folder, not to the working directory.
    if let (Some(keys), Some(folder)) = (&mut node.wire.encrypt_key_file, path.parent()) {
        let refuse = |error| ConfigError { place: Place::default(), problem: Problem::Path(error) };
        *keys =
            crate::paths::find_secret(folder, keys).map_err(|error| refuse(error).in_file(path))?;
    }
    Ok(tidy(node))
}

fn read_text(path: &Path) -> Result<String, ConfigError> {
    text_file::read(path, FILE_LEN_MAX).map_err(|error| match error {
        TextError::Unreadable(reason) if reason.kind() == io::ErrorKind::NotFound => {
            Problem::Missing.nowhere()
        }
        TextError::Unreadable(reason) => Problem::Unreadable { reason }.nowhere(),
        error => Problem::NoText(error).nowhere(),
    })
}

fn in_file(mut keys: Vec<FileFlag>, path: &Path) -> Vec<FileFlag> {
    keys.iter_mut().for_each(|key| key.place.file = Some(path.to_owned()));
    keys
}

/// Parses the configuration of the node `name` from `text`.
///
/// # Errors
///
/// [`ConfigError`] without a file name.
pub fn parse(text: &str, format: Format, name: &str) -> Result<NodeFile, ConfigError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let node = match format {
        Format::Ini => from_ini::parse(text, name),
        Format::Toml => member::parse_node(text, name, &[]).map(|(node, _)| node),
    }?;
    Ok(tidy(node))
}

/// Parses the configurations of all nodes in `text`, in order, without `[defaults]`.
///
/// # Errors
///
/// [`ConfigError`] without a file name.
pub fn parse_all(text: &str, format: Format) -> Result<Vec<NodeFile>, ConfigError> {
    let nodes = match format {
        Format::Ini => from_ini::parse_all(text),
        Format::Toml => from_toml::parse_all(text),
    }?;
    Ok(nodes.into_iter().map(tidy).collect())
}

fn tidy(mut node: NodeFile) -> NodeFile {
    let own = [Some(node.bind), node.advertise];
    node.seeds.retain(|seed| !own.contains(&seed.socket_addr()));
    node.neighbors = without_repeats(&node.neighbors);
    node
}

/// Returns `bind`, unless that is the unspecified address.
fn advertise_of(bind: SocketAddr) -> Option<SocketAddr> {
    (!bind.ip().is_unspecified()).then_some(bind)
}

/// Default port of a node's neighbours: the port of the node itself, unless the system chooses that.
#[must_use]
pub fn own_port(bind: SocketAddr) -> u16 {
    if bind.port() == 0 { SEED_PORT } else { bind.port() }
}

fn without_repeats(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut seen = HashSet::new();
    addresses.iter().copied().filter(|&address| seen.insert(address)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_decides_the_format_before_the_text_does() {
        let format = |path: &str, text| Format::of(Path::new(path), text);
        assert_eq!(format("ring.ini", "[nodes.Node1]"), Format::Ini);
        assert_eq!(format("ring.TOML", "[Node1]"), Format::Toml);
        assert_eq!(format("ring.conf", "# ours\n[nodes.Node1]\n"), Format::Toml);
        assert_eq!(format("ring.conf", "  [defaults]\n"), Format::Toml);
        assert_eq!(format("ring", "; bus\n[Node1]\nbindAddr=::1\n"), Format::Ini);
    }

    #[test]
    fn a_missing_file_says_where_to_get_one() {
        let error = load(Path::new("/nonexistent/ring.toml"), "Node1", &[]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "/nonexistent/ring.toml: no such file: name an existing one; \
             `kv-demo node --help` shows an example"
        );
    }

    #[test]
    fn an_unreadable_file_says_why() {
        let directory = std::env::temp_dir();
        let message = load(&directory, "Node1", &[]).unwrap_err().to_string();
        assert!(message.contains(": cannot be read ("), "{message}");
        assert_eq!(message.lines().count(), 1);
    }

    #[test]
    fn errors_of_a_loaded_file_name_file_and_line() {
        let path =
            std::env::temp_dir().join(format!("rumormill-config-{}.ini", std::process::id()));
        std::fs::write(&path, "[Node1]\nbindAddr=::1\nbindPort=0\n").unwrap();
        let message = load(&path, "Node1", &[]).unwrap_err().to_string();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(
            message,
            format!("{}:3: `bindPort` is `0`: write a port from 1 to 65535", path.display())
        );
    }

    #[test]
    fn a_byte_order_mark_is_accepted() {
        let ini = "\u{feff}[Node1]\nbindAddr=::1\nbindPort=1\n";
        assert!(parse(ini, Format::Ini, "Node1").is_ok());
        let toml = "\u{feff}[nodes.Node1]\nbind = \"[::1]:1\"\n";
        assert!(parse(toml, Format::Toml, "Node1").is_ok());
    }

    #[test]
    fn the_docs_name_each_key_that_is_no_flag() {
        let docs = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
        let docs = std::fs::read_to_string(docs).unwrap();
        let flags = <Overrides as clap::Args>::augment_args(clap::Command::new("node"));
        let is_flag = |key: &str| flags.get_arguments().any(|flag| flag.get_id() == key);
        for key in Overrides::KEYS.iter().filter(|key| !is_flag(key)) {
            assert!(docs.contains(key), "add `{key}` to kv-demo/src/cli/reference/settings.rs");
        }
    }

    proptest::proptest! {
        /// Fragments of both formats in any order.
        #[test]
        fn any_input_is_read_or_refused_without_a_panic(
            pieces in proptest::collection::vec(
                proptest::sample::select(&[
                    "[", "]", "[N]", "[nodes.N]", "[defaults]", "=", ":", "\"", "'", "`", "\"\"\"", "#", ";",
                    ",", "\n", "\r", " ", "\t", "\u{a0}", "\u{feff}", "é", "\0", "bind", "bindAddr", "bindPort",
                    "neighbors", "fanout", "::1", "127.0.0.1", "10.0.0.010:1", "0x", ".", "1", "-1", "\\", "{",
                ][..]),
                0..24,
            ),
        ) {
            let text = pieces.concat();
            for format in [Format::Ini, Format::Toml] {
                if let Ok(node) = parse(&text, format, "N") {
                    proptest::prop_assert_eq!(node.name, "N");
                }
            }
            let _ = crate::keys::parse(&text);
        }
    }
}
