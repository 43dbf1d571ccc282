//! `kv-demo kv`.

use std::error::Error;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Read as _, StdoutLock, Write as _};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use kv_admin::client::NodeClient;
use kv_admin::connection::http_flag;
use kv_admin::kv::{OtherStore, Store, StoreKind, find_elsewhere, json};
use kv_admin::routing::{explain_isolation, needs_node};
use kv_common::escape::{shell_operand, shell_word};
use kv_config::SeedAddr;
use kv_config::names::readable;
use kv_status::port_diagnosis;
use kv_store::VALUE_LEN_MAX;
use kv_terminal::exit::{ChangeOutput, NegativeAnswer};
use kv_terminal::terminal::{escape, tell};

use super::client::{has_default_addr, is_json};
use super::node_addr::choose_node;
use super::{HTTP_DEFAULT, cell, cell_route, values};

#[derive(Debug, Args)]
pub(crate) struct KvArgs {
    /// HTTP addresses of nodes or of a cell's servers, separated by commas
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = values::http_addr, default_value = HTTP_DEFAULT, global = true)]
    http: Vec<SeedAddr>,
    /// Store to use. A node forwards requests for the cell's store [default: the store of the server that answers at
    /// --http]
    #[arg(long, global = true)]
    store: Option<StoreKind>,
    #[command(subcommand)]
    command: KvCommand,
}

#[derive(Debug, Subcommand)]
enum KvCommand {
    /// Print the value of a key; into a pipe or a file, its exact bytes. The exit code is 1 if there is none,
    /// and 69 if the store could not be asked
    Get {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
    /// Store a value
    Put {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Value, or `-` to read it from standard input
        #[arg(allow_negative_numbers = true)]
        value: OsString,
    },
    /// Delete a key, if it exists
    Delete {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Delete all keys that begin with KEY, which are those that `kv-demo kv list KEY` prints
        #[arg(long)]
        recurse: bool,
    },
    /// Print the keys in their order, one per line; at a node also those of hashes, sets and sorted sets
    List {
        /// Only keys that begin with this
        prefix: Option<String>,
    },
    /// Print the value of a key in a line, and again after each change; an empty line while there is none. Of
    /// quick changes, only the last may appear
    Watch {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
}

impl KvArgs {
    /// Returns whether the command only reads.
    pub(crate) const fn is_reading(&self) -> bool {
        !matches!(self.command, KvCommand::Put { .. } | KvCommand::Delete { .. })
    }

    pub(crate) fn run(&self) -> Result<(), Box<dyn Error>> {
        let (store, out) = (self.open_store()?, &mut io::stdout().lock());
        let kind = store.kind();
        match &self.command {
            KvCommand::Get { key } => {
                let value = store.get(key);
                if let Store::Node(node) = &store
                    && value.is_ok()
                    && let Some(why) = explain_isolation(node)
                {
                    // The hint for a missing key would give other advice.
                    if !matches!(value, Ok(Some(_))) {
                        return Err(format!("the key `{key}` cannot be read, because {why}").into());
                    }
                    tell(format!("kv-demo: {why}"));
                }
                let value =
                    value?.ok_or_else(|| NegativeAnswer(self.explain_missing(kind, key)))?;
                print_value(kind, key, &value, out)?;
            }
            KvCommand::Put { key, value } => {
                let input = (value == "-").then(read_input).transpose()?;
                store.put(key, input.as_deref().unwrap_or(value.as_encoded_bytes()))?;
                if is_json() {
                    json::print_change(kind, "stored", key, &mut ChangeOutput)?;
                }
                return Ok(ChangeOutput.flush()?);
            }
            KvCommand::Delete { key, recurse } => {
                if *recurse {
                    store.delete_prefix(key)?;
                } else {
                    store.delete(key.as_bytes())?;
                }
                let (change, verb) = if *recurse {
                    ("deleted_prefix", "delete --recurse")
                } else {
                    ("deleted", "delete")
                };
                for other in self.describe_others(kind, verb, key, *recurse) {
                    tell(format!(
                        "kv-demo: this command deletes only in {}, and {other}",
                        kind.title()
                    ));
                }
                if is_json() {
                    json::print_change(kind, change, key, &mut ChangeOutput)?;
                }
                return Ok(ChangeOutput.flush()?);
            }
            KvCommand::List { prefix } => {
                self.list(&store, prefix.as_deref().unwrap_or_default(), out)?;
            }
            KvCommand::Watch { key } => store.watch(key, |value| {
                if is_json() {
                    return json::print_value(kind, key, value, out);
                }
                if value.is_none() {
                    tell(format!("kv-demo: there is no key `{key}` now"));
                }
                print_line(value.unwrap_or_default(), out)
            })?,
        }
        Ok(out.flush()?)
    }

    fn list(
        &self,
        store: &Store,
        prefix: &str,
        out: &mut StdoutLock<'_>,
    ) -> Result<(), Box<dyn Error>> {
        let (kind, mut keys, mut is_empty) = (store.kind(), Vec::new(), true);
        store.list(prefix, |key| {
            is_empty = false;
            if is_json() {
                keys.push(readable(key));
                return Ok(());
            }
            Ok(print_line(key, out)?)
        })?;
        if is_empty {
            for other in self.describe_others(kind, "list", prefix, true) {
                tell(format!("kv-demo: {} has no such keys, but {other}", kind.title()));
            }
        }
        if is_json() {
            json::print_keys(kind, &keys, out)?;
        }
        Ok(())
    }

    /// Opens the store that `--store` selects, or else the store of the server that answers.
    fn open_store(&self) -> Result<Store, String> {
        let addrs = self.http.as_slice();
        let server = addrs.iter().find(|addr| port_diagnosis::is_cell(addr));
        let node_store = || Store::Node(NodeClient::new(choose_node(addrs)));
        match (self.store, server) {
            (None | Some(StoreKind::Cell), Some(_)) => Ok(Store::Cell(cell::client(addrs))),
            (Some(StoreKind::Cell), None) => {
                // On a machine that has only a cell's server, this error names the address of that server.
                if let [addr] = addrs
                    && addr.port != 8_500
                    && let Some(server) = port_diagnosis::other_default(addr)
                {
                    return Err(format!(
                        "no node answers at {addr}, but a server of a cell does at {server}: add {}",
                        http_flag(&server)
                    ));
                }
                cell_route::check(addrs).map_or_else(|| Ok(Store::Cell(cell::client(addrs))), Err)
            }
            (Some(StoreKind::Node), Some(server)) if !addrs.iter().any(port_diagnosis::is_node) => {
                Err(needs_node(server, "only nodes have the nodes' store"))
            }
            (Some(StoreKind::Node), _) => Ok(node_store()),
            // A silent address may be a cell's server. Its failure must not move the user's keys to the nodes' store.
            (None, None) if addrs.len() == 1 || addrs.iter().all(port_diagnosis::is_node) => {
                Ok(node_store())
            }
            (None, None) => {
                const NO_CELL: &str = "no server of a cell answers at these addresses";
                let is_node = addrs.iter().any(port_diagnosis::is_node);
                Err(match addrs.iter().find_map(port_diagnosis::diagnose_cell_port) {
                    _ if is_node => format!(
                        "{NO_CELL}, but a node does: choose with --store node or --store cell"
                    ),
                    Some(why) => format!("{NO_CELL}; {why}"),
                    None => format!("{NO_CELL}: start one, or name one node"),
                })
            }
        }
    }

    /// Returns the error for a key that is missing in the store `used`.
    fn explain_missing(&self, used: StoreKind, key: &str) -> String {
        let (others, title) = (self.describe_others(used, "get", key, false), used.title());
        if !others.is_empty() {
            return format!("there is no key `{key}` in {title}, but {}", others.join("; "));
        }
        let flag = self.store.map(|store| format!(" --store {}", store.name())).unwrap_or_default();
        let has_no_node = used == StoreKind::Cell && !self.http.iter().any(port_diagnosis::is_node);
        let unsearched = if has_no_node {
            ". The nodes' store was not searched, because --http names no node"
        } else {
            ""
        };
        format!(
            "there is no key `{key}`: `kv-demo kv list{flag}` shows the keys of {title}{unsearched}"
        )
    }

    /// Returns a clause for each other store that has the key, with the command that applies `verb` there.
    fn describe_others(
        &self,
        used: StoreKind,
        verb: &str,
        key: &str,
        is_prefix: bool,
    ) -> Vec<String> {
        let node = self.http.iter().find(|addr| port_diagnosis::is_node(addr));
        let Some(addr) =
            node.or_else(|| self.http.iter().find(|addr| port_diagnosis::is_cell(addr)))
        else {
            return Vec::new();
        };
        let found = if is_prefix { "keys with this prefix" } else { "this key" };
        let http = if has_default_addr() { String::new() } else { format!(" {}", http_flag(addr)) };
        let argument =
            if key.is_empty() { String::new() } else { format!(" {}", shell_operand(key)) };
        let describe = |other| match other {
            OtherStore::Keys(store) => {
                format!(
                    "{} has {found}: `kv-demo kv {verb} --store {}{http}{argument}`",
                    store.title(),
                    store.name()
                )
            }
            OtherStore::Redis(addr) => {
                let port = addr
                    .map(|it| format!(" -h {} -p {}", shell_word(&it.host), it.port))
                    .unwrap_or_default();
                // GET fails for a key that is not a string, so the message suggests TYPE.
                let verb = if verb == "get" { "type" } else { "del" };
                format!(
                    "the cell's Redis data has {found}: `redis-cli{port} {verb} {}`",
                    shell_word(key)
                )
            }
        };
        find_elsewhere(addr, node.is_some(), used, key, is_prefix)
            .into_iter()
            .map(describe)
            .collect()
    }
}

fn print_line(bytes: &[u8], out: &mut StdoutLock<'_>) -> io::Result<()> {
    writeln!(out, "{}", escape(&readable(bytes)))
}

/// Prints the result of `kv get`. Only a terminal gets escaped text, and a pipe or a file gets the exact bytes.
fn print_value(
    store: StoreKind,
    key: &str,
    value: &[u8],
    out: &mut StdoutLock<'_>,
) -> io::Result<()> {
    if is_json() {
        json::print_value(store, key, Some(value), out)
    } else if out.is_terminal() {
        let mut lines = value.strip_suffix(b"\n").unwrap_or(value).split(|it| *it == b'\n');
        lines.try_for_each(|line| print_line(line, out))
    } else {
        out.write_all(value)
    }
}

fn read_input() -> Result<Vec<u8>, Box<dyn Error>> {
    let mut value = Vec::new();
    io::stdin().take(VALUE_LEN_MAX as u64 + 1).read_to_end(&mut value)?;
    if value.len() > VALUE_LEN_MAX {
        return Err(format!("the value is too long: use {VALUE_LEN_MAX} bytes at most").into());
    }
    Ok(value)
}
