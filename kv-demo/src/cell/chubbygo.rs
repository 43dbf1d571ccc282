//! Support for ChubbyGo's configuration files.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use kv_config::paths::{self, PathError};
use kv_config::{BadAddr, BadSeed, Seed, SeedAddr};
use kv_terminal::text_file::{self, TextError};
use rumormill_coord::disk::Fsync;
use serde::Deserialize;
use thiserror::Error;

/// Maximum size of a configuration file, in bytes.
const FILE_LEN_MAX: u64 = 1 << 20;

/// Offset of the HTTP port from the port in the file, which is used for gossip.
pub(crate) const HTTP_PORT_OFFSET: u16 = 1_000;

/// Error of a configuration file of ChubbyGo: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum ChubbyGoError {
    /// The file cannot be read as text.
    #[error("{}: {source}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of reading the file.
        source: TextError,
    },
    /// The file has another structure.
    #[error("{}: this is not a {what} of ChubbyGo: {source}", path.display())]
    Form {
        /// Path of the file.
        path: PathBuf,
        /// Expected kind of file.
        what: &'static str,
        /// Error of the JSON parser.
        source: serde_json::Error,
    },
    /// `myport` is not a valid port.
    #[error("{}: myport is a colon and a number up to 64535, as in \":8902\"", .0.display())]
    Port(PathBuf),
    /// An address of a server is invalid.
    #[error("{}: {addr:?}: {source}", path.display())]
    Address {
        /// Path of the file.
        path: PathBuf,
        /// Address as written in the file.
        addr: String,
        /// Error of parsing the address.
        source: BadSeed,
    },
    /// An address in the client's file is invalid.
    #[error("{}: {addr:?}: {source}", path.display())]
    Door {
        /// Path of the file.
        path: PathBuf,
        /// Address as written in the file.
        addr: String,
        /// Error of parsing the address.
        source: BadAddr,
    },
    /// The file disables persistence.
    #[error(
        "{}: \"persistencestrategy\": \"no\" would lose what was acknowledged: write \"always\" or \"everysec\"",
        .0.display()
    )]
    Forgetful(PathBuf),
    /// The `~` of the snapshot's path cannot be expanded.
    #[error(transparent)]
    Snapshot(#[from] PathError),
}

#[derive(Deserialize)]
struct ServerFile {
    servers_address: Vec<String>,
    myport: String,
    snapshotfilename: PathBuf,
    persistencestrategy: Strategy,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Strategy {
    Always,
    Everysec,
    No,
}

#[derive(Deserialize)]
struct ClientFile {
    client_address: Vec<String>,
}

/// Settings of a server, as read from `server_config.json`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerConfig {
    /// Gossip address to listen on.
    pub(crate) bind: SocketAddr,
    /// Address of the HTTP API.
    pub(crate) http: SocketAddr,
    /// Addresses of the other servers.
    pub(crate) seeds: Vec<Seed>,
    /// Number of servers, this one included.
    pub(crate) expect: usize,
    /// Data directory: the path of ChubbyGo's snapshot file without its extension.
    pub(crate) data_dir: PathBuf,
    /// When writes are synced to disk, relative to their acknowledgement.
    pub(crate) fsync: Fsync,
}

fn read<T: for<'a> Deserialize<'a>>(path: &Path, what: &'static str) -> Result<T, ChubbyGoError> {
    let text = text_file::read(path, FILE_LEN_MAX);
    let text = text.map_err(|source| ChubbyGoError::File { path: path.to_owned(), source })?;
    let form = |source| ChubbyGoError::Form { path: path.to_owned(), what, source };
    serde_json::from_str(&text).map_err(form)
}

/// Returns whether a seed is on this host.
fn is_local(seed: &Seed) -> bool {
    let Some(host) = seed.host() else { return false };
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Reads `server_config.json`. Timeouts and sizes in the file are ignored.
pub(crate) fn server(path: &Path) -> Result<ServerConfig, ChubbyGoError> {
    let file: ServerFile = read(path, "server_config.json")?;
    let port = file.myport.trim_start_matches(':').parse::<u16>().ok();
    let ports = port.and_then(|port| Some((port, port.checked_add(HTTP_PORT_OFFSET)?)));
    let (port, http) = ports.ok_or_else(|| ChubbyGoError::Port(path.to_owned()))?;
    let seed = |addr: &String| {
        let wrong =
            |source| ChubbyGoError::Address { path: path.to_owned(), addr: addr.clone(), source };
        addr.parse::<Seed>().map_err(wrong)
    };
    let seeds: Vec<_> = file.servers_address.iter().map(seed).collect::<Result<_, _>>()?;
    // Servers that know each other as localhost need no network address.
    let bind = if seeds.iter().all(is_local) { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    Ok(ServerConfig {
        bind: (bind, port).into(),
        http: (Ipv4Addr::LOCALHOST, http).into(),
        seeds,
        expect: file.servers_address.len() + 1,
        data_dir: paths::expand(&file.snapshotfilename.with_extension(""))?,
        fsync: match file.persistencestrategy {
            Strategy::Always => Fsync::Always,
            Strategy::Everysec => Fsync::Everysec,
            Strategy::No => return Err(ChubbyGoError::Forgetful(path.to_owned())),
        },
    })
}

/// Reads the HTTP addresses of the servers from `client_config.json`.
pub(crate) fn http_addrs(path: &Path) -> Result<Vec<String>, ChubbyGoError> {
    let file: ClientFile = read(path, "client_config.json")?;
    let http = |addr: &String| {
        let wrong =
            |source| ChubbyGoError::Door { path: path.to_owned(), addr: addr.clone(), source };
        let mut http: SeedAddr = addr.parse().map_err(wrong)?;
        http.port = http.port.saturating_add(HTTP_PORT_OFFSET);
        Ok(http.to_string())
    };
    file.client_address.iter().map(http).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A file as ChubbyGo's users have it.
    fn file(name: &str, text: &str) -> PathBuf {
        let path =
            std::env::temp_dir().join(format!("chubbygo-{name}-{}.json", std::process::id()));
        fs::write(&path, text).unwrap();
        path
    }

    fn server_file(name: &str, strategy: &str) -> PathBuf {
        let text = format!(
            r#"{{ "servers_address": ["localhost:8900", "localhost:8901"], "myport": ":8902", "maxreries": 13,
            "timeout_entry": 200, "maxraftstate": 1000000, "snapshotfilename": "Persister/snapshot1.hdb",
            "raftstatefilename": "Persister/raftstate1.hdb", "persistencestrategy": "{strategy}",
            "chubbygomapstrategy": "concurrentmap" }}"#
        );
        file(name, &text)
    }

    #[test]
    fn a_server_file_is_read_completely() {
        let path = server_file("server", "everysec");
        let config = server(&path).unwrap();
        assert_eq!(config.bind.to_string(), "127.0.0.1:8902");
        assert_eq!(config.http.to_string(), "127.0.0.1:9902");
        assert_eq!(
            config.seeds.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["localhost:8900", "localhost:8901"]
        );
        assert_eq!((config.expect, config.fsync), (3, Fsync::Everysec));
        assert_eq!(config.data_dir, Path::new("Persister/snapshot1"));
        // As Notepad saves it.
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("\u{feff}{text}")).unwrap();
        assert_eq!(server(&path).unwrap(), config);
        fs::write(&path, text.replace("localhost:8901", "10.0.0.1:8901")).unwrap();
        assert_eq!(server(&path).unwrap().bind.to_string(), "0.0.0.0:8902");
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn disabled_persistence_is_refused() {
        let path = server_file("forgetful", "no");
        let refused = server(&path).unwrap_err().to_string();
        assert!(refused.contains("everysec"), "{refused}");
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn the_client_file_gives_the_http_addresses() {
        let path = file(
            "client",
            r#"{ "client_address": ["localhost:8900", "10.0.0.1:8901"], "maxreries": 100 }"#,
        );
        assert_eq!(http_addrs(&path).unwrap(), ["localhost:9900", "10.0.0.1:9901"]);
        fs::remove_file(path).unwrap();
    }
}
